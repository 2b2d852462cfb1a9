"""Requests to the server on this machine that need no credentials."""

import ssl
import time
from pathlib import Path
from typing import Any, override

from ..cli.errors import CommandError
from ..cli.http.client import APIError, Client, ClientError
from ..cli.http.settings import Settings
from ..cli.http.transport import TLS, Headers, Response, TransportError, parse_address
from ..common.host.paths import exists, is_file
from .external_certificate import certified_names
from .service import Service
from .site import Site, load_config

_START_TIMEOUT_SECONDS = 180.0  # long enough for the first start on a slow machine
_POLL_SECONDS = 0.2
_RENEWAL_ATTEMPTS = 50


class PinnedClient(Client):
    """A client that trusts only the server's certificate file, and waits while the server replaces it.

    The server writes a new certificate before it serves it, which it does after a restore or a change of its address.
    A failed handshake has sent nothing, so any request is safe to repeat.
    """

    @override
    def _send(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        for _ in range(_RENEWAL_ATTEMPTS):
            try:
                return super()._send(method, url, headers, content)
            except TransportError as error:
                if not isinstance(error.__cause__, ssl.SSLCertVerificationError):
                    raise
            self._sleep(_POLL_SECONDS)
        return super()._send(method, url, headers, content)


class LocalServer:
    """A client for the server on this machine, configured from the site's current configuration file.

    Another process can take the server's port, so this client sends no credentials: see ``AdminClient``. Raises
    CommandError if the file is invalid.
    """

    def __init__(self, site: Site) -> None:
        config = load_config(site)
        listener = config.listeners[0]
        self.local = f"{listener.scheme}://127.0.0.1:{listener.address.rpartition(':')[2]}"
        self.has_own_certificate = bool(listener.tls_acme_domains) and "://" not in listener.tls_acme_ca_directory
        # A restored server may have no CA, whereas a new one can respond before it has created its own.
        self._may_lack_ca = self.has_own_certificate and (exists(site.ca_file) or not exists(site.password_file))
        self.address = config.api_addr
        """The public address, once ``fetch_address`` has been called."""
        self.has_public_address = False
        self._certificate = listener.tls_cert_file if listener.tls_acme_domains else ""
        self._directory = listener.tls_acme_ca_directory
        name = ""
        if not self.has_own_certificate and is_file(Path(listener.tls_cert_file)):  # public CAs omit 127.0.0.1
            name = next(iter(certified_names(Path(listener.tls_cert_file).read_bytes())), "").replace("*", "caveau")
        self._client: Client = PinnedClient(
            Settings(parse_address(self.local), TLS(ca_cert=listener.tls_cert_file, server_name=name))
        )

    @property
    def client(self) -> Client:
        """The underlying client, with the current token if there is one."""
        return self._client

    def fetch_address(self) -> bool:
        """Update ``address``, and return whether the server reports a stored one."""
        try:
            stored = self._request("GET", "sys/internal/ui/address")["address"]
        except ClientError:  # stopped, or an older version
            return False
        self.address, self.has_public_address = stored or self.address, bool(stored)
        return self.has_public_address

    def wait_until_ready(self, service: Service, ca_file: Path | None = None, name: str = "") -> None:
        """Wait until the server is unsealed, self-initialized and has its final certificate, if a CA can issue one.

        With ``ca_file``, also wait until that CA verifies the certificate, and with ``name``, until the certificate
        has that name. Raises CommandError if the service stops or the timeout expires.
        """
        from ..server.process.certificates.pair import CertificatePair

        client = self._client
        if ca_file and ca_file.read_bytes():
            client = Client(client.settings._replace(tls=TLS(ca_cert=str(ca_file))))
        deadline = time.monotonic() + _START_TIMEOUT_SECONDS
        while True:
            pair = CertificatePair.read(self._certificate) if self._certificate else None
            problem = "it has no certificate yet"
            if pair and name and not pair.renewal_time([name], self._directory):
                problem = f"it has no certificate for {name} yet"
            elif not (pair and pair.is_temporary) or self._may_lack_ca:
                try:
                    client.request("GET", "sys/health")
                    if not (pair and pair.is_temporary and self.fetch_ca_certificate()):
                        return
                except ClientError as error:
                    problem = str(error)
            if not service.is_running() or time.monotonic() > deadline:
                raise CommandError(f"The server did not become ready: {problem}\n{service.diagnostics()}")
            time.sleep(_POLL_SECONDS)

    def version(self) -> str:
        """Return the version of the running server, or "" if it is too old to report one."""
        return str(self._request("GET", "sys/health").get("caveau_version", ""))

    def is_held(self) -> bool:
        """Return whether the server is a restored copy whose original is running."""
        try:
            return bool(self._request("GET", "sys/health").get("restore_hold"))
        except ClientError:
            return False

    def cluster_id(self) -> str:
        return str(self._request("GET", "sys/health").get("cluster_id", ""))

    def fetch_ca_certificate(self) -> bytes | None:
        """Return the PEM certificate of the CA that issues the server's certificate, empty bytes if there is none, or
        None if damaged storage makes it unreadable.
        """
        try:
            return self._client.request("GET", "pki/listener/ca/pem").body
        except APIError as error:
            return None if error.status == 500 else b""

    def _request(self, method: str, path: str, body: Any = None) -> dict[str, Any]:
        return self._client.request_data(method, path, body=body)
