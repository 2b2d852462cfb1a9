"""A client for the new server, with which setup logs in once and creates the recovery key."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from ...framework.host.paths import is_file
from ..client import APIError, Client, ClientError
from ..client_settings import Settings
from ..errors import CommandError
from ..transport import TLS, Headers, Response, TransportError, parse_address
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

    Raises CommandError if that file is invalid.
    """

    def __init__(self, site: Site) -> None:
        config = load_config(site)
        listener = config.listeners[0]
        self.local = f"{listener.scheme}://127.0.0.1:{listener.address.rpartition(':')[2]}"
        self.has_own_certificate = bool(listener.tls_acme_domains) and "://" not in listener.tls_acme_ca_directory
        self.address = config.api_addr
        """The public address, once ``fetch_address`` has been called."""
        self._certificate = listener.tls_cert_file if listener.tls_acme_domains else ""
        self._directory = listener.tls_acme_ca_directory
        name = ""
        if not self.has_own_certificate and is_file(Path(listener.tls_cert_file)):  # public CAs omit 127.0.0.1
            name = next(iter(certified_names(Path(listener.tls_cert_file).read_bytes())), "").replace("*", "caveau")
        # The file includes the chain, so another process needs a certificate from the same CA to pose as the server.
        self._client: Client = PinnedClient(
            Settings(parse_address(self.local), TLS(ca_cert=listener.tls_cert_file, server_name=name))
        )

    @property
    def client(self) -> Client:
        """The client with the current token."""
        return self._client

    def fetch_address(self) -> bool:
        """Update ``address``, and return whether the server reports a stored one."""
        try:
            stored = self._request("GET", "sys/internal/ui/address")["address"]
        except ClientError:  # stopped, or an older version
            return False
        self.address = stored or self.address
        return bool(stored)

    def wait_until_ready(self, service: Service, ca_file: Path | None = None, name: str = "") -> None:
        """Wait until the server is unsealed, self-initialized and has its final certificate.

        With ``ca_file``, also wait until that CA verifies the certificate, and with ``name``, until the certificate
        has that name. Raises CommandError if the service stops or the timeout expires.
        """
        from ...server.process.certificates.pair import CertificatePair

        client = self._client
        if ca_file and ca_file.read_bytes():
            client = Client(client.settings._replace(tls=TLS(ca_cert=str(ca_file))))
        deadline = time.monotonic() + _START_TIMEOUT_SECONDS
        while True:
            pair = CertificatePair.read(self._certificate) if self._certificate else None
            problem = "it has no certificate yet"
            if pair and name and not pair.renewal_time([name], self._directory):
                problem = f"it has no certificate for {name} yet"
            elif not (pair and pair.is_temporary):
                try:
                    client.request("GET", "sys/health")
                    return
                except ClientError as error:
                    problem = str(error)
            if not service.is_running() or time.monotonic() > deadline:
                raise CommandError(f"The server did not become ready: {problem}\n{service.diagnostics()}")
            time.sleep(_POLL_SECONDS)

    def version(self) -> str:
        """Return the version of the running server, or "" if it is too old to report one."""
        return str(self._request("GET", "sys/health").get("caveau_version", ""))

    def log_in(self, password: str) -> bool:
        """Log in as ``admin``. Returns False if the password is wrong, MFA is required, or the login needs damaged
        data."""
        try:
            response = self._client.write("auth/userpass/login/admin", {"password": password}) or {}
        except APIError as error:
            if error.status in (400, 403, 500):
                return False
            raise
        self._client = self._client.with_settings(token=response["auth"]["client_token"])
        return bool(response["auth"]["client_token"])

    def check_login(self, password: str) -> None:
        """Log in as ``admin``, up to the MFA prompt if there is one, and log out again. Raises APIError."""
        if self._request("GET", "auth/userpass/users/admin")["token_bound_cidrs"]:
            return  # the user may be meant to log in only from other machines
        response = self._client.with_settings(token="").write("auth/userpass/login/admin", {"password": password}) or {}
        if token := response["auth"]["client_token"]:
            try:
                self._client.with_settings(token=token).request("GET", "sys/auth/userpass")
            finally:
                if response["auth"]["token_type"] != "batch":  # those cannot be revoked
                    self._client.write("auth/token/revoke", {"token": token})

    def enable_userpass(self) -> None:
        if "userpass/" not in self._request("GET", "sys/auth"):
            self._client.write("sys/auth/userpass", {"type": "userpass", "config": {"listing_visibility": "unauth"}})

    def set_password(self, password: str) -> None:
        """Create or update ``admin`` as the ``initialize`` block does."""
        user = {"password": password, "token_policies": ["admin"], "token_no_default_policy": True}
        self._client.write("auth/userpass/users/admin", user)

    @contextmanager
    def use_token(self, token: str) -> Iterator[None]:
        """Send the requests of the block with ``token``, and revoke it afterwards."""
        self._client = self._client.with_settings(token=token)
        try:
            yield
        except BaseException:
            with suppress(ClientError):  # the first error is the one to report, and the token expires soon
                self.log_out()
            raise
        self.log_out()

    def reset_mfa(self) -> list[str]:
        """Enable the administrator, remove their TOTP keys and revoke their sessions. Returns the URLs of new keys, if
        a login enforcement requires them."""
        entity = self._look_up_entity(self._accessor())
        if not entity:  # admin has never logged in
            return []
        if entity["data"]["disabled"]:
            self._client.write(f"identity/entity/id/{entity['data']['id']}", {"disabled": False})
        reset = self._request("POST", f"identity/entity/id/{entity['data']['id']}/lost-phone", {})
        return [key["url"] for key in reset["new_keys"]]

    def link_to_damaged_entity(self) -> str:
        """Return the storage key that leads from ``admin`` to its entity if that entity is unreadable, or else ""."""
        from ...server.identity.records import name_key

        accessor = self._accessor()
        try:
            self._look_up_entity(accessor)
        except APIError as error:
            if error.status != 500:
                raise
            return f"namespaces/root/identity/alias-name/{accessor}/{name_key('admin')}"
        return ""

    def revoke_logins(self) -> None:
        """Revoke the tokens from the password logins of ``admin``, without reading its entity."""
        self._client.write("sys/leases/revoke-prefix/auth/userpass/login/admin", {})

    def _accessor(self) -> str:
        return str(self._request("GET", "sys/auth/userpass")["accessor"])

    def _look_up_entity(self, accessor: str) -> dict[str, Any] | None:
        return self._client.write("identity/lookup/entity", {"alias_name": "admin", "alias_mount_accessor": accessor})

    def create_root_token(self) -> str:
        """Return a root token that is valid for an hour, and outlives the current token."""
        body = {"policies": ["root"], "explicit_max_ttl": "1h", "display_name": "setup"}
        return str((self._client.write("auth/token/create-orphan", body) or {})["auth"]["client_token"])

    def admin_policy_works(self) -> bool:
        """Return whether the ``admin`` policy still grants administrative access, by testing it with a child token."""
        body = {"policies": ["admin"], "no_default_policy": True, "ttl": "1m"}  # revoked with its parent
        try:
            token = (self._client.write("auth/token/create", body) or {})["auth"]["client_token"]
            self._client.with_settings(token=token).request("GET", "sys/rotate/recovery/init")
        except APIError as error:
            if error.status in (403, 500):  # the latter: the policy is damaged
                return False
            raise
        return True

    def log_out(self) -> None:
        self._client.write("auth/token/revoke-self", {})

    def fetch_ca_certificate(self) -> bytes | None:
        """Return the PEM certificate of the CA that issues the server's certificate, empty bytes if there is none, or
        None if damaged storage makes it unreadable.
        """
        try:
            return self._client.request("GET", "pki/ca/pem").body
        except APIError as error:
            return None if error.status == 500 else b""

    def create_recovery_key(self, show: Callable[[str], None]) -> None:
        """Create the recovery key and pass it to ``show``, or pass "" if one already exists.

        The key is activated only after ``show`` returns, so the server never has a key that the user has not seen.
        """
        path = "sys/rotate/recovery"
        status = self._request("GET", f"{path}/init")
        if status["started"]:
            self._client.delete(f"{path}/init")
        if status["required"]:
            show("")
            return
        body = {"secret_shares": 1, "secret_threshold": 1, "require_verification": True}
        rotation = self._request("POST", f"{path}/init", body)
        (key,) = rotation["keys_base64"]
        show(key)
        self._request("POST", f"{path}/verify", {"key": key, "nonce": rotation["verification_nonce"]})

    def _request(self, method: str, path: str, body: Any = None) -> dict[str, Any]:
        return self._client.request_data(method, path, body=body)
