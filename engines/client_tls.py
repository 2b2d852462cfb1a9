"""TLS contexts for outgoing connections, built from the certificates in a mount's settings."""

import ssl

from ..common.errors import InvalidRequest
from ..common.trust import client_context, load_certificate_chain


def tls_context(trusted: str, setting: str, *, insecure: bool = False, client: str = "") -> ssl.SSLContext:
    """Return a client TLS context that trusts the PEM certificates in ``trusted``, or the system's CAs if it is empty.

    ``insecure`` disables certificate verification. ``client`` is a client certificate and its key, in PEM. Raises
    InvalidRequest if the PEM is invalid; the message names ``setting`` as its source.
    """
    try:
        context = client_context(trusted, insecure=insecure)
    except ssl.SSLError:
        raise InvalidRequest(f"{setting} must contain certificates in PEM") from None
    if client:
        load_client_certificate(context, client, setting)
    return context


def load_client_certificate(context: ssl.SSLContext, client: str, setting: str) -> None:
    """Load a client certificate and its key (``client``, in PEM) into ``context``.

    Raises InvalidRequest if they are invalid; the message names ``setting`` as their source.
    """
    try:
        load_certificate_chain(context, client.encode())
    except ssl.SSLError, ValueError:
        raise InvalidRequest(f"{setting} must contain the client's certificate and its key in PEM") from None
