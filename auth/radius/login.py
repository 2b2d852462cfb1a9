"""RADIUS login, and the policy mappings of users (``users/NAME``)."""

from collections.abc import Collection, Mapping, Sequence
from typing import Annotated, Any, override

from ...common.errors import InvalidCredentials, InvalidRequest, PermissionDenied, ServiceUnreachable
from ...framework import Auth, Field, Params, Request, Response, update
from ...framework.storage import ReadView
from ...framework.vault_types import line_end_problem
from ...framework.wire import LINE, name_wire
from ..members import PolicyParams, Users, is_safe_to_forward, normalize_username
from .config import Config, ConfigRoutes, reject_root_policy

_DENIED_MESSAGE = "access denied by the authentication server"
_MAX_CHALLENGE_LENGTH = 253


class LoginParams(Params):
    username: Annotated[str, Field("Name of the user.", name_wire(normalize_username))] = ""
    password: Annotated[str, Field("Password of the user.", LINE, sensitive=True, vault_check=line_end_problem)] = ""


class RadiusLogins(Users, ConfigRoutes):
    """Log in with a username and password that a RADIUS server checks."""

    @update("users/{name:some}", exists="user_exists")
    async def write_user(self, req: Request, p: PolicyParams) -> None:
        """Set the policies of a user. The user need not exist yet."""
        reject_root_policy(p.policies)
        await self.store_member(req, "user", p)

    async def user_exists(self, req: Request, p: PolicyParams) -> bool:
        return await self.get_member(req.storage, "user", p.name) is not None

    @update("login[/{username:some}]", auth=False, login="username", login_listener=True)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with a RADIUS username and password."""
        for name, value in (("username", p.username), ("password", p.password)):
            if not value:
                raise InvalidRequest(f"{name} cannot be empty")
        config = await self._require_config(req.storage)
        if not config.settings.allows(req.remote_address):
            raise PermissionDenied
        username = p.username
        await req.once(lambda: self._authenticate(config, username, p.password))
        policies = await self._user_policies(req.storage, config, username)
        auth = config.settings.auth(
            req.remote_address,
            display_name=username,
            meta={"username": username, "policies": ",".join(policies)},
            alias_name=username,
            internal={"username": username, "password": p.password},
        )
        auth.policies += policies
        return Response(auth=auth)

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Renew a token by authenticating again with the stored password.

        Renewal fails if the password or the policies have changed, or if it was a one-time password.
        """
        config = await self._require_config(req.storage)
        username = auth.internal["username"]
        await req.once(lambda: self._authenticate(config, username, auth.internal["password"]))
        return config.settings.renewed(auth, await self._user_policies(req.storage, config, username))

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        config = await self.config(storage)
        if config is None:
            return None
        return [*config.settings.token_policies, *await self._user_policies(storage, config, account[0])]

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        return {"username": meta.get("username", ""), "password": internal.get("password", "")}

    async def _require_config(self, storage: ReadView) -> Config:
        """Return the mount's configuration. Raises InvalidRequest if it has not been configured."""
        config = await self.config(storage)
        if config is None:
            raise InvalidRequest("radius backend not configured")
        return config

    async def _user_policies(self, storage: ReadView, config: Config, username: str) -> list[str]:
        """Return a user's mapped policies, or ``unregistered_user_policies`` if there is no mapping."""
        user = await self.get_member(storage, "user", username)
        return list(config.unregistered_user_policies if user is None else user["policies"])

    async def _authenticate(self, config: Config, username: str, password: str) -> None:
        """Verify a password with the RADIUS server.

        Raises InvalidCredentials if it is wrong, ServiceUnreachable if there is no response, and InvalidRequest if the
        server sends a challenge.
        """
        from .client import MAX_NAME_BYTES, MAX_PASSWORD_BYTES, ChallengeRequired, NoResponse, verify_password

        if (
            not is_safe_to_forward(username, password)
            or len(username.encode()) > MAX_NAME_BYTES
            or len(password.encode()) > MAX_PASSWORD_BYTES
            or "\x00" in password  # RADIUS ignores trailing NUL bytes in a password.
        ):
            raise InvalidCredentials(_DENIED_MESSAGE, known=False)
        try:
            if await verify_password(config, username, password):
                return
        except NoResponse as error:
            raise ServiceUnreachable("the RADIUS server", str(error)) from None
        except ChallengeRequired as challenge:  # Not counted as a failed login, since the password may be correct.
            raise InvalidRequest(
                "the RADIUS server requires an additional challenge response: "
                f"{str(challenge)[:_MAX_CHALLENGE_LENGTH]!r}. Many servers accept a code together with "
                "the password"
            ) from None
        raise InvalidCredentials(_DENIED_MESSAGE, known=True)
