"""Existing service accounts for which the server requests access tokens, without keys: ``impersonated-account``."""

from typing import Annotated, Any, override

from ...clouds.gcp.api import account_path
from ...common.clock import parse_rfc3339
from ...common.errors import InvalidRequest, NotFound
from ...common.records import record_class
from ...framework import Field, Request, Response, delete, list_, read, update
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ...framework.wire import SECONDS
from .accounts import Name, Scopes
from .config import ConfigRoutes
from .secrets import token_response
from .static_accounts import require_service_account

_TOKEN_TTL_SECONDS = 3600  # the limit, unless the organization raises it


@record_class(frozen=True, slots=True)
class ImpersonatedAccount(Settings):
    """A stored impersonated account. ``project`` is the service account's project."""

    service_account_email: Annotated[str, Field("E-mail address of the service account.", form_required=True)] = ""
    token_scopes: Scopes = ()
    ttl: Annotated[int, Field("TTL of access tokens. 0 uses the TTL in config, up to one hour.", SECONDS)] = 0
    project: str = ""

    @override
    def check(self) -> None:
        if not self.token_scopes:
            raise InvalidRequest("non-empty token_scopes must be provided for generating secrets")


class ImpersonatedAccountParams(Name, fields_of=ImpersonatedAccount):
    pass


class ImpersonatedAccountRoutes(ConfigRoutes):
    async def impersonated(self, storage: ReadView, name: str) -> ImpersonatedAccount | None:
        """Return the stored impersonated account ``name``, or None if it does not exist."""
        raw = await storage.get(f"impersonated-account/{name}")
        return None if raw is None else ImpersonatedAccount.load(raw)

    @list_("impersonated-accounts", "impersonated-account")
    async def list_impersonated_accounts(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the impersonated accounts."""
        return await list_response(req, "impersonated-account/", p)

    @read("impersonated-account/{name}")
    async def read_impersonated_account(self, req: Request, p: Name) -> dict[str, Any]:
        """Read an impersonated account."""
        account = await self.impersonated(req.storage, p.name)
        if account is None:
            raise NotFound
        return {**account.wire(), "service_account_project": account.project}

    async def impersonated_account_exists(self, req: Request, p: Name) -> bool:
        return await req.storage.get(f"impersonated-account/{p.name}") is not None

    @update("impersonated-account/{name}", exists="impersonated_account_exists")
    async def write_impersonated_account(self, req: Request, p: ImpersonatedAccountParams) -> None:
        """Create or update an impersonated account. The service account must exist."""
        old = await self.impersonated(req.storage, p.name)
        account = (old or ImpersonatedAccount()).changed(p)
        if old is not None and account.service_account_email != old.service_account_email:
            raise InvalidRequest(f'cannot update email - currently "{old.service_account_email}"')
        service_account = await require_service_account(await self.google(req.storage), account.service_account_email)
        stored = ImpersonatedAccount(service_account.email, account.token_scopes, account.ttl, service_account.project)
        req.storage.put(f"impersonated-account/{p.name}", stored.dump())
        req.notify(f"gcp/impersonated-account-{req.op}", lambda: {"name": p.name})

    @delete("impersonated-account/{name}", loses="nothing")
    async def delete_impersonated_account(self, req: Request, p: Name) -> None:
        """Delete an impersonated account. The service account remains."""
        if await self.impersonated_account_exists(req, p):
            req.storage.delete(f"impersonated-account/{p.name}")
            req.notify("gcp/impersonated-account-delete", lambda: {"name": p.name})

    @read("impersonated-account/{name}/token")
    @update("impersonated-account/{name}/token", writes=False)
    async def impersonated_account_token(self, req: Request, p: Name) -> Response:
        """Create an access token of a service account. It cannot be revoked."""
        account = await self.impersonated(req.storage, p.name)
        if account is None:
            raise InvalidRequest(f'impersonated account "{p.name}" does not exist')
        google, config, warnings = await self.google(req.storage), await self.config_or_default(req.storage), []
        seconds = account.ttl or min(config.ttl or _TOKEN_TTL_SECONDS, _TOKEN_TTL_SECONDS)
        for limit, max_seconds in (
            ("max_ttl in config", config.max_ttl),
            ("max_lease_ttl of the mount", self.system.max_ttl()),
        ):
            if 0 < max_seconds < seconds:
                seconds = max_seconds
                warnings.append(f"the token is valid for {seconds} seconds only, because of {limit}")
        path = f"{account_path(account.service_account_email)}:generateAccessToken"
        body = {"scope": account.token_scopes, "lifetime": f"{seconds}s"}
        response, now = await google.request("POST", "iamcredentials", path, body=body), self.clock.time()
        token = token_response(
            str(response.get("accessToken")), round(parse_rfc3339(str(response["expireTime"])) - now), now
        )
        return Response(token, warnings=warnings)
