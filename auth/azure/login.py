"""Login with an access token from the Microsoft identity platform."""

from dataclasses import replace
from typing import override

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Context, Request, Response, update
from ...framework.storage import ReadView
from ..jwt.config import Config as Issuer
from ..jwt.keysets import KeySet
from .config import Config
from .machines import is_any_allowed, verify_machine
from .params import LoginParams
from .resources import Resources
from .roles import Role, Roles
from .tokens import Identity, identify


class AzureLogins(Roles):
    """Log in as a managed identity or service principal of Azure."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._cached: tuple[Config, KeySet, Resources] | None = None

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with an Azure access token."""
        for name in ("jwt", "role"):
            if not getattr(p, name):
                raise InvalidRequest(f"{name} is required")
        role = await self.get_role(req.storage, p.role)
        if role is None:
            raise InvalidRequest(f'invalid role name "{p.role}"')
        if not role.settings.allows(req.remote_address):
            raise PermissionDenied
        config, keys, resources = await self.get_clients(req.storage)
        identity = await identify(config, keys, self.clock, p.jwt.strip())
        _check_identity(role, identity)
        meta = await verify_machine(resources, role, p, identity) if role.has_machine_bindings else {}
        auth = role.settings.auth(
            req.remote_address,
            display_name=identity.principal,
            meta={**meta, "role": p.role},
            alias_name=identity.principal,
            alias_meta=meta,
            internal={"role": p.role},
        )
        return Response(auth=replace(auth, group_aliases=identity.groups))

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        return p.role

    @override
    async def cleanup(self) -> None:
        """Release the mount's resources, including the cached keys that verify access tokens."""
        await super().cleanup()
        await self._close_keys()

    async def _close_keys(self) -> None:
        if self._cached is not None:
            await self._cached[1].close()

    async def get_clients(self, storage: ReadView) -> tuple[Config, KeySet, Resources]:
        """Return the configuration, the tenant's signing keys and a Resource Manager client.

        They are cached until the configuration changes.
        """
        config = (await self.config(storage) or Config()).with_defaults()
        if self._cached is None or self._cached[0] != config:
            await self._close_keys()
            issuer = Issuer(
                oidc_discovery_url=f"{config.login_endpoint}/{config.tenant_id}", jwt_supported_algs=("RS256",)
            )
            keys = KeySet(issuer, self.clock, match_issuer=False, job=self.context.job("keys", "login_data"))
            self._cached = config, keys, Resources(self.create_azure_client(config, explains=False))
        return self._cached


def _check_identity(role: Role, identity: Identity) -> None:
    """Raise InvalidRequest unless the role allows the identity."""
    for allowed, values, message in (
        (
            role.bound_service_principal_ids, [identity.principal],
            f"service principal not authorized: {identity.principal}",
        ),
        (role.bound_group_ids, identity.groups, "groups not authorized"),
    ):  # fmt: skip
        if allowed and allowed != ("*",) and not is_any_allowed(allowed, *values):
            raise InvalidRequest(message)
