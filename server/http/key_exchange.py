"""Enforces ``tls_key_exchange_preferences``.

Python's ``ssl`` can restrict a context to a single curve only. Listeners with this setting therefore use pyOpenSSL,
which takes a list of groups, unless they verify client certificates. Their ``ssl`` context is restricted in any case.
"""

import logging
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from ..config import ListenerConfig

if TYPE_CHECKING:
    from OpenSSL import SSL

_log = logging.getLogger("caveau.server.tls")

_P256: Final = "prime256v1"
_GROUPS: Final = {
    "x25519": "X25519",
    "p256": _P256,
    "p384": "secp384r1",
    "p521": "secp521r1",
    "x25519mlkem768": "X25519MLKEM768",
    "secp256r1mlkem768": "SecP256r1MLKEM768",
    "secp384r1mlkem1024": "SecP384r1MLKEM1024",
}
"""OpenSSL's group names, keyed by Go's names in lower case and without the ``Curve`` prefix."""


def restrict(context: ssl.SSLContext, listener: ListenerConfig) -> tuple[str, ...]:
    """Restrict ``context`` to one of the listener's key exchange groups, and return all those that pyOpenSSL can offer.

    Groups that cannot be offered or enforced only cause a warning, so that a configuration from Vault still starts.
    """
    from OpenSSL import SSL  # slow to import

    def warn(text: str) -> None:
        _log.warning("%stls_key_exchange_preferences%s", f"{listener.origin}: " if listener.origin else "", text)

    groups = []
    for name in listener.tls_key_exchange_preferences:
        group = _GROUPS.get(name.lower().removeprefix("curve").replace("-", ""))
        if group is None or not set_groups(SSL.Context(SSL.TLS_SERVER_METHOD), [group]):
            warn(f": {name[:64]} is not supported, and is not offered")
        elif group not in groups:
            groups.append(group)
    single = _restrict_to_one(context, groups)
    if not groups or (listener.tls_require_and_verify_client_cert and single is None):
        warn(" cannot be enforced on this platform, so OpenSSL's defaults apply. Add CurveP256")
    elif listener.tls_require_and_verify_client_cert and len(groups) > 1:
        warn(f": with tls_require_and_verify_client_cert, only {single} is offered")
    return tuple(groups)


def _restrict_to_one(context: ssl.SSLContext, groups: Sequence[str]) -> str | None:
    """Restrict ``context`` to the first usable group and return it, or return None if there is none.

    P-256 is preferred, because every client supports it (RFC 8446, section 9.1).
    """
    for group in sorted(groups, key=lambda name: name != _P256):
        with suppress(ValueError, ssl.SSLError):  # older versions of Python only know the NIST curves
            context.set_ecdh_curve(group)
            return group
    return None


def set_groups(context: SSL.Context, groups: Sequence[str]) -> bool:
    """Make ``context`` offer exactly these groups, in this order. Returns whether OpenSSL supports them."""
    from cryptography.hazmat.bindings.openssl.binding import Binding

    lib: Any = Binding().lib  # pyOpenSSL has no method for this
    supported = bool(lib.SSL_CTX_set1_curves_list(context._context, ":".join(groups).encode()))  # noqa: SLF001
    lib.ERR_clear_error()
    return supported
