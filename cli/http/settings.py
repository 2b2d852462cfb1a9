"""The settings of the HTTP client, from flags and the environment."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from ...common import durations
from .. import environment, token_store
from ..errors import SetupError
from ..flags import Flags
from . import transport
from .reverse_proxy import proxy_headers
from .transport import Headers, TransportError

if TYPE_CHECKING:
    from .connections import ConnectionPool

DEFAULT_TIMEOUT_SECONDS = 60.0
_ADVICE_SECONDS = 15.0  # well above the time for which the server tries a setting


class Settings(NamedTuple):
    """The settings of a client, which apply to all of its requests."""

    address: transport.Address
    tls: transport.TLS = transport.TLS()
    token: str = ""
    namespace: str = ""
    headers: Headers = MappingProxyType({})
    follow_redirects: bool = True
    timeout: float = DEFAULT_TIMEOUT_SECONDS
    retries: int = 0
    dry_run_format: str = ""  # "curl" or "policy": print the request instead of sending it
    connections: ConnectionPool | None = None  # connection pool for reuse across requests
    wants_advice: bool = False  # whether writes ask for warnings about settings that are unlikely to work
    is_composed: bool = False  # whether the command composes its requests, instead of passing on the user's
    uses_proxy: bool = True  # whether the environment may select an HTTP proxy
    returns_held: bool = False  # whether a request that waits for approval returns its wrapping token, or raises

    @property
    def proxy_headers(self) -> Headers:
        """The headers that are meant for a reverse proxy, and not for the server."""
        return {name: value for name, value in self.headers.items() if not name.startswith("X-Vault-")}

    @classmethod
    def from_flags(cls, flags: Flags) -> Settings:
        """Read the settings from the command's flags and the environment. Raises SetupError."""
        try:
            address_text = flags.get_string("agent-address") or flags.get_string("address")
            address = transport.parse_address(address_text or transport.DEFAULT_ADDRESS)
            token = token_store.current_token()
            headers = proxy_headers(address, flags.get_pairs("header"))
        except (TransportError, token_store.TokenStoreError) as e:
            raise SetupError(f"failed to create client: {e}") from e
        for name in headers:
            if name.lower().startswith("x-vault-"):
                raise SetupError(f"failed to setup Headers[{name}]: names that start with X-Vault- are reserved")
        flag_headers = {
            "X-Vault-Wrap-TTL": durations.format_go(flags.get_int("wrap-ttl")) if flags.get_int("wrap-ttl") else "",
            "X-Vault-MFA": flags.get_strings("mfa"),
            "X-Vault-Policy-Override": "true" if flags.get_bool("policy-override") else "",
        }
        namespace = flags.get_string("namespace").strip("/")
        timeout = _env_seconds("CLIENT_TIMEOUT", DEFAULT_TIMEOUT_SECONDS)
        # Advice turns an empty response into one with warnings, which would change what a script reads.
        is_for_a_reader = flags.get_string("format").lower() in ("", "table") and not (
            flags.get_string("field") or flags.get_int("wrap-ttl")
        )
        return cls(
            address=address,
            tls=transport.TLS(
                flags.get_string("ca-cert"),
                environment.lookup("CACERT_BYTES"),
                flags.get_string("ca-path"),
                flags.get_string("client-cert"),
                flags.get_string("client-key"),
                flags.get_string("tls-server-name"),
                flags.get_bool("tls-skip-verify"),
            ),
            token=token,
            namespace=f"{namespace}/" if namespace else "",
            headers=headers | {name: value for name, value in flag_headers.items() if value},
            follow_redirects=not flags.get_bool("disable-redirects"),
            timeout=timeout,
            retries=_env_int("MAX_RETRIES"),
            wants_advice=is_for_a_reader and not 0 < timeout < _ADVICE_SECONDS,
            dry_run_format="curl"
            if flags.get_bool("output-curl-string")
            else "policy"
            if flags.get_bool("output-policy")
            else "",
        )


def _env_seconds(name: str, default: float) -> float:
    """Return a duration from the environment in seconds, or ``default`` if it is unset. Raises SetupError if
    invalid.
    """
    text = environment.lookup(name)
    try:
        return durations.parse_nanoseconds(text) / durations.SECOND if text else default
    except ValueError as e:
        raise SetupError(f'failed to read environment: could not parse "{environment.variable_name(name)}"') from e


def _env_int(name: str) -> int:
    """Return a non-negative integer from the environment, or 0 if it is unset. Raises SetupError if invalid."""
    text = environment.lookup(name)
    if text and not text.isdigit():
        raise SetupError(f'failed to read environment: could not parse "{environment.variable_name(name)}"')
    return int(text or "0")
