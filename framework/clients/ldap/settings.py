"""LDAP connection settings. Stored records declare them with these types:

@dataclass(frozen=True, slots=True)
class Config(Settings, DirectorySettings):
    url: Url = DEFAULT_URL
    starttls: StartTls = False
    ...
"""

import ssl
from collections.abc import Iterable
from functools import lru_cache
from typing import Annotated
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest
from ....common.trust import client_context, load_certificate_chain
from ...params import Field
from ...wire import LINE, SECONDS

DEFAULT_URL = "ldap://127.0.0.1"
CONNECTION_SECONDS, REQUEST_SECONDS = 30, 90
_STANDARD_PORTS = (None, 389, 636, 3268, 3269)
_MIN_TLS_VERSION = ssl.TLSVersion.TLSv1_2
_VERSIONS = {
    "tls10": _MIN_TLS_VERSION,
    "tls11": _MIN_TLS_VERSION,
    "tls12": _MIN_TLS_VERSION,
    "tls13": ssl.TLSVersion.TLSv1_3,
}
"""The accepted names. Versions before 1.2 are insecure, so TLS 1.2 is used instead."""

Url = Annotated[str, Field("URLs of the directory, separated by commas. The first that can be reached is used.")]
BindPassword = Annotated[str, Field("Password of the bind account.", LINE, sensitive=True)]
StartTls = Annotated[bool, Field("Encrypt connections to ldap:// URLs with StartTLS.")]
InsecureTls = Annotated[bool, Field("Do not verify the certificate of the directory. Unsafe.")]
LowestTls = Annotated[str, Field("Minimum TLS version. Versions below tls12 are never used.", choices=tuple(_VERSIONS))]
HighestTls = Annotated[str, Field("Maximum TLS version.", choices=tuple(_VERSIONS))]
Certificate = Annotated[str, Field("CA certificates of the directory, in PEM, instead of the system's.")]
ClientCertificate = Annotated[str, Field("Client certificate for the directory, in PEM.")]
ClientKey = Annotated[str, Field("Key of the client certificate, in PEM.", sensitive=True)]
RequestTimeout = Annotated[int, Field("Timeout for requests to the directory. 0 means 90 seconds.", SECONDS)]
ConnectionTimeout = Annotated[
    int, Field("Connection timeout, after which the next URL is tried. 0 means 30 seconds.", SECONDS)
]


class DirectorySettings:
    __slots__ = ()

    url: str
    binddn: str
    bindpass: str
    starttls: bool
    insecure_tls: bool
    tls_min_version: str
    tls_max_version: str
    certificate: str
    client_tls_cert: str
    client_tls_key: str
    request_timeout: int
    connection_timeout: int

    @property
    def urls(self) -> list[str]:
        return split_urls(self.url)

    @property
    def all_urls(self) -> list[str]:
        """The URLs of all servers that receive ``bindpass``."""
        return self.urls

    @property
    def encrypted(self) -> bool:
        return self.starttls or all(url.lower().startswith("ldaps:") for url in self.urls)

    @property
    def total_timeout(self) -> int:
        """The maximum duration of a request in seconds, including a connection attempt to each URL."""
        connecting = len(self.urls) * (self.connection_timeout or CONNECTION_SECONDS)
        return connecting + (self.request_timeout or REQUEST_SECONDS)

    def has_only_recipients_of(self, old: DirectorySettings) -> bool:
        """Return whether ``bindpass`` goes only to servers that received it under ``old``. An upgrade to TLS is
        allowed.
        """
        previous = _recipients(old.all_urls)
        return all(
            previous & {(host, port, scheme), (host, port, "ldap")} for host, port, scheme in _recipients(self.all_urls)
        )

    def check_directory(self) -> None:
        """Raise InvalidRequest if a URL or a TLS setting is invalid."""
        for url in self.all_urls or ("",):
            _check_url(url)
        self.tls()

    def tls(self) -> ssl.SSLContext:
        """Return the TLS context for connections. Raises InvalidRequest if the settings are invalid."""
        lowest, highest = _VERSIONS[self.tls_min_version], _VERSIONS[self.tls_max_version]
        if lowest > highest:
            raise InvalidRequest("'tls_max_version' must be greater than or equal to 'tls_min_version'")
        if bool(self.client_tls_cert) != bool(self.client_tls_key):
            raise InvalidRequest("both client_tls_cert and client_tls_key must be set")
        return _context(lowest, highest, self.certificate, self.client_tls_cert, self.client_tls_key, self.insecure_tls)


def split_urls(text: str) -> list[str]:
    return [url.strip() for url in text.split(",") if url.strip()]


def _recipients(urls: Iterable[str]) -> set[tuple[str, int, str]]:
    """Return the host, port and scheme of each URL. The standard LDAP ports are normalized to 0."""
    parsed_urls = map(urlsplit, urls)
    return {(str(url.hostname), 0 if url.port in _STANDARD_PORTS else url.port or 0, url.scheme) for url in parsed_urls}


def _check_url(url: str) -> None:
    """Raise InvalidRequest unless ``url`` is an LDAP URL with a host. As in Vault, what follows the port is ignored."""
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("ldap", "ldaps") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or parts.username is not None:
        raise InvalidRequest("url must have the form ldap://HOST:PORT or ldaps://HOST:PORT")


@lru_cache(16)  # reading the system's certificates takes longer than a login
def _context(
    lowest: ssl.TLSVersion, highest: ssl.TLSVersion, trusted: str, certificate: str, key: str, insecure: bool
) -> ssl.SSLContext:
    """Return a cached TLS client context.

    ``lowest`` and ``highest`` are protocol versions, and ``trusted`` holds the CA certificates in PEM. Raises
    InvalidRequest if a certificate or the key is invalid.
    """
    try:
        context = client_context(trusted, insecure=insecure)
    except ssl.SSLError, ValueError:
        raise InvalidRequest("certificate has no certificates in PEM") from None
    context.minimum_version, context.maximum_version = lowest, highest
    if certificate:
        try:
            load_certificate_chain(context, f"{certificate}\n{key}\n".encode())
        except ssl.SSLError, ValueError:
            raise InvalidRequest("client_tls_cert and client_tls_key are not a certificate and its key") from None
    return context
