"""Logs in to the new server once, and creates what people have to keep."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from ..client import APIError, Client, ClientError, Settings
from ..errors import CommandError
from ..transport import TLS, parse_address
from .service import Service
from .site import Site

_PATIENCE = 180.0  # seconds: the first start on a slow machine


class Server:
    """The server with the configuration of ``site``, which may have been changed. Raises CommandError."""

    def __init__(self, site: Site) -> None:
        from ...server.config import ConfigError, check, load

        try:
            config = check(load([str(site.file)]))
        except ConfigError as error:
            raise CommandError(str(error), 1) from None
        listener = config.listeners[0]
        scheme = "http" if listener.tls_disable else "https"
        local = f"{scheme}://127.0.0.1:{listener.address.rpartition(':')[2]}"
        # root may read the server's own certificate: nobody else can answer in its place
        self._client = Client(Settings(parse_address(local), TLS(ca_cert=listener.tls_cert_file)))
        self.local, self.address = local, config.api_addr
        self._certificate = listener.tls_cert_file if listener.tls_acme_domains else ""

    def wait(self, service: Service, authority: Path | None = None) -> None:
        """Wait until the server is unsealed, and has its first contents and its certificate; with ``authority``, until
        clients that trust this certificate accept it."""
        from ...server.certificates.pair import Pair

        client = self._client
        if authority and authority.read_bytes():
            client = client.with_(tls=TLS(ca_cert=str(authority)))
        ends = time.monotonic() + _PATIENCE
        while True:
            pair = Pair.read(self._certificate) if self._certificate else None
            problem = "it has no certificate yet"
            if not (pair and pair.is_temporary):
                try:
                    client.request("GET", "sys/health")
                    return
                except ClientError as error:
                    problem = str(error)
            if not service.runs() or time.monotonic() > ends:
                raise CommandError(f"The server does not work: {problem}\n{service.problem()}")
            time.sleep(0.2)

    def version(self) -> str:
        """The version of Caveau that runs; empty if it is too old to tell."""
        return str(self._ask("GET", "sys/health").get("caveau_version", ""))

    def log_in(self, password: str) -> bool:
        """Log in as the first administrator. Returns False if the password is wrong, or is not enough."""
        try:
            answer = self._client.write("auth/userpass/login/admin", {"password": password}) or {}
        except APIError as error:
            if error.status in (400, 403):
                return False
            raise
        self._client = self._client.with_(token=answer["auth"]["client_token"])
        return bool(answer["auth"]["client_token"])

    @contextmanager
    def using(self, token: str) -> Iterator[None]:
        """Send the requests of the block with ``token``, and revoke it afterwards."""
        self._client = self._client.with_(token=token)
        try:
            yield
        except BaseException:
            with suppress(ClientError):  # the first error is the one to report, and the token expires soon
                self.log_out()
            raise
        self.log_out()

    def has(self, path: str) -> bool:
        return self._client.read(path) is not None

    def reset_second_factor(self) -> list[str]:
        """Remove the administrator's TOTP keys and revoke their sessions. Returns the URLs of new keys, if a login
        enforcement requires them."""
        alias = {"alias_name": "admin", "alias_mount_accessor": self._ask("GET", "sys/auth/userpass")["accessor"]}
        entity = self._client.write("identity/lookup/entity", alias)
        if not entity:  # admin has never logged in
            return []
        reset = self._ask("POST", f"identity/entity/id/{entity['data']['id']}/lost-phone", {})
        return [key["url"] for key in reset["new_keys"]]

    def admin_policy_works(self) -> bool:
        """Whether the policy ``admin`` still allows administration."""
        wanted = {"policies": ["admin"], "no_default_policy": True, "ttl": "1m"}  # revoked with its parent
        token = (self._client.write("auth/token/create", wanted) or {})["auth"]["client_token"]
        try:
            self._client.with_(token=token).request("GET", "sys/rotate/recovery/init")
        except APIError as error:
            if error.status == 403:
                return False
            raise
        return True

    def log_out(self) -> None:
        self._client.write("auth/token/revoke-self", {})

    def restore(self, snapshot: Path) -> None:
        with snapshot.open("rb") as content:
            self._client.upload("sys/storage/raft/snapshot-force", content)

    def authority(self) -> bytes:
        """The certificate of the authority that issues the server's, in PEM; empty if there is none."""
        ends = time.monotonic() + _PATIENCE
        while True:
            try:
                return self._client.request("GET", "pki/ca/pem").body
            except APIError:
                return b""
            except ClientError:  # after a restore, the server may be changing its certificate just now
                if time.monotonic() > ends:
                    raise
            time.sleep(0.2)

    def recovery_key(self, show: Callable[[str], None]) -> None:
        """Create the recovery key, and ``show`` it; ``""`` if there is one already. It is valid only after that, so
        that nobody ends without it."""
        path = "sys/rotate/recovery"
        status = self._ask("GET", f"{path}/init")
        if status["started"]:
            self._client.delete(f"{path}/init")
        if status["required"]:
            show("")
            return
        wanted = {"secret_shares": 1, "secret_threshold": 1, "require_verification": True}
        made = self._ask("POST", f"{path}/init", wanted)
        (key,) = made["keys_base64"]
        show(key)
        self._ask("POST", f"{path}/verify", {"key": key, "nonce": made["verification_nonce"]})

    def _ask(self, method: str, path: str, body: Any = None) -> dict[str, Any]:
        return self._client.answer(method, path, body=body)
