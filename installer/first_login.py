"""The requests with which the setup logs in, creates the recovery key, and resets the administrator."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from ..cli.http.client import APIError, Client, ClientError
from ..cli.http.settings import Settings
from ..cli.http.transport import parse_address
from .local_server import LocalServer
from .site import Site

_MOUNT = "auth/userpass/"


class MfaReset(NamedTuple):
    """``still_needed`` has the steps without which the new password cannot log in."""

    entity_name: str
    totp_urls: list[str]
    still_needed: list[str]
    other_logins: list[str]
    disabled_webhooks: list[str]
    bound_cidrs: list[str]


class AdminClient(LocalServer):
    """A client that sends credentials, and therefore connects only to the Unix socket of a ``PrivateServer``."""

    def __init__(self, site: Site, socket: Path) -> None:
        super().__init__(site)
        self._client = Client(Settings(parse_address(f"unix://{quote(str(socket))}")))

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
        if self._bound_cidrs():
            return  # the user may be meant to log in only from other machines
        response = self._client.with_settings(token="").write("auth/userpass/login/admin", {"password": password}) or {}
        if token := response["auth"]["client_token"]:
            try:
                self._check_access(token, "sys/auth/userpass")
            finally:
                if response["auth"]["token_type"] != "batch":  # those cannot be revoked
                    self._client.write("auth/token/revoke", {"token": token})

    def _bound_cidrs(self) -> list[str]:
        return list(self._request("GET", "auth/userpass/users/admin")["token_bound_cidrs"] or ())

    def _check_access(self, token: str, path: str) -> None:
        """Raise APIError unless a token may read a path. A request that is held for approval was allowed too."""
        self._client.with_settings(token=token, returns_held=True).request("GET", path)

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

    def replace_token(self, token: str) -> None:
        """Continue a ``use_token`` block with ``token``, because the previous one was revoked."""
        self._client = self._client.with_settings(token=token)

    def reset_mfa(self) -> MfaReset:
        """Enable the administrator, remove their second factors and revoke their sessions."""
        accessor = self._accessor()
        if entity := self._look_up_entity(accessor):
            entity_id = entity["data"]["id"]
            if entity["data"]["disabled"]:
                self._client.write(f"identity/entity/id/{entity_id}", {"disabled": False})
        else:  # A new alias leads the revocation to the sessions of one that was deleted or renamed.
            alias = {"name": "admin", "mount_accessor": accessor}
            entity_id = self._request("POST", "identity/entity-alias", alias)["canonical_id"]
        reset = self._request("POST", f"identity/entity/id/{entity_id}/lost-phone", {})
        return MfaReset(
            self._request("GET", f"identity/entity/id/{entity_id}")["name"],
            [key["url"] for key in reset["new_keys"]],
            [step["message"] for step in reset.get("still_needed", ()) if step["mount"] == _MOUNT],
            [name for name in reset.get("remaining_logins", ()) if name.lower() != f"admin at {_MOUNT}"],
            reset.get("disabled_webhooks", []),
            self._bound_cidrs(),
        )

    def link_to_damaged_entity(self) -> str:
        """Return the storage key that leads from ``admin`` to its entity if that entity is unreadable, or else ""."""
        from ..server.identity.store.records import name_key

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
            self._check_access(token, "sys/rotate/recovery/init")
        except APIError as error:
            if error.status in (403, 500):  # the latter: the policy is damaged
                return False
            raise
        return True

    def log_out(self) -> None:
        self._client.write("auth/token/revoke-self", {})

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
