"""Login with a JWT sent by the client."""

from collections.abc import Mapping
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...framework import Field, Params, Request, Response, update
from ...framework.wire import LOWER_NAME
from . import claims, states
from .cel import CelLogins
from .oidc import CallbackParams, PollParams


class LoginParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)] = ""
    jwt: Annotated[str, Field("The signed JWT.", sensitive=True)] = ""
    distributed_claim_access_token: Annotated[
        str, Field("The user's access token, used to fetch groups that are not in the JWT.", sensitive=True)
    ] = ""


class JwtLogins(CelLogins):
    """Authenticate with a JSON Web Token (JWT) from an external issuer, or through an OIDC provider."""

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with a JWT."""
        config, name, role = await self.resolve_role(req.storage, p.role)
        if role.role_type == "oidc":
            raise InvalidRequest("role with oidc role_type is not allowed")
        payload = await self.verify_jwt(
            config, p.jwt, role.clock_skew_leeway, role.expiration_leeway, role.not_before_leeway
        )
        claims.check_login_time(payload, self.clock.time(), role.max_age)
        claims.check_audience(payload, role.bound_audiences)
        tokens = {"access_token": p.distributed_claim_access_token}
        return await self.complete_login(req, name, role, payload, tokens, await self.key_set(config))

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the data needed to renew a token migrated from Vault or OpenBao: the name of its role or CEL role."""
        if internal.get("role_type") == "cel":
            return {"cel_role": internal["role"]}
        return {"role": internal.get("role", "")}

    @override
    async def login_role(self, req: Request, p: LoginParams | CallbackParams | PollParams) -> str:
        """Return the name of the role that a login requests. OIDC callbacks and polls carry it in the encrypted
        ``state``; JWT logins use ``role``, or else the configured default role.
        """
        if isinstance(p, CallbackParams | PollParams):
            return (await states.decrypt(req.storage, p.state, self.clock.time())).role
        config = None if p.role else await self.config(req.storage)
        return p.role or (config.default_role if config else "")
