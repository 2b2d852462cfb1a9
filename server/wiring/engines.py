"""The engines that are part of the server: ``sys/``, ``identity/`` and ``auth/token/``."""

from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, override

from ...common.errors import InvalidRequest, UnsupportedOperation, UnsupportedPath
from ...framework import Context, Engine
from ...framework.routes import Declaration, Route
from ..mounts.route_groups import GroupedEngine
from . import route_index
from .scope import Scope
from .services import services_of

if TYPE_CHECKING:
    from ..access.logins.logins import Logins
    from ..access.tokens.entry import TokenEntry
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.tenant import Tenant
    from .components import Components


class WiredEngine(GroupedEngine):
    def __init__(self, context: Context, scope: Scope) -> None:
        super().__init__(context, partial(services_of, scope))
        self._scope = scope


class IdentityEngine(WiredEngine):
    help = "Manages entities, their aliases in auth methods, and groups."
    groups = route_index.IDENTITY
    storage_keys = MappingProxyType({"OidcRoutes": ("oidc/",)})
    path_fields = frozenset({"method_id"})


class System(WiredEngine):
    help = "System endpoints for managing the server's seal, mounts, policies and state."
    groups = route_index.SYSTEM + route_index.SYSTEM_AT_START
    path_fields = frozenset({"path"})

    @override
    def needs_token(self, route: Route) -> bool:
        """For routes that key shares can authorize, this depends on the configuration. Canceling a lockdown, or
        restarting its verification, always needs a token."""
        if route.auth or not route.by_shares:
            return route.auth
        core = self._scope.core
        is_lockdown = route.by_shares == "rekey" and (core.rekey.is_lockdown or core.rekey_recovery.is_lockdown)
        return core.config.needs_token(route.by_shares) or (is_lockdown and route.op == "delete")


class NamespaceSystem(System):
    """``sys/`` outside the root namespace, which has only the routes that are declared with ``in_namespaces``."""

    help = "System endpoints for managing the namespace's mounts, policies and state."

    @classmethod
    @override
    def offers(cls, declaration: Declaration) -> bool:
        return declaration.in_namespaces

    @classmethod
    @override
    def match(cls, op: str, path: str) -> tuple[Route, dict[str, str]]:
        """Find the route for a request, like ``Engine.match``. Raises InvalidRequest for a path that only the root
        namespace has.
        """
        try:
            return super().match(op, path)
        except UnsupportedPath, UnsupportedOperation:
            if any(route.regex.fullmatch(path) for route in System.routes_for(path) if not route.in_namespaces):
                raise InvalidRequest("operation unavailable in namespaces") from None
            raise


def create_engine(
    core: Components, namespaces: Namespaces, tenant: Tenant, type_: str, context: Context
) -> Engine | None:
    """Create the engine of a mount, or return None if ``type_`` is that of a plugin."""
    if type_ in core.core_engines:
        return core.core_engines[type_](context)
    if type_ == "system":
        return (NamespaceSystem if context.namespace else System)(context, Scope(core, (namespaces, tenant)))
    if type_ == "identity":
        return IdentityEngine(context, Scope(core, (namespaces, tenant)))
    if type_ == "token":
        return _token_auth(context, tenant)
    return None


def _token_auth(context: Context, tenant: Tenant) -> Engine:
    from ..access.logins.token_auth import TokenAuth
    from ..access.logins.token_lookup import TokenLookup

    async def logins_of(token: TokenEntry) -> Logins:
        return (await tenant.token_tenant(token)).logins

    return TokenAuth(
        context, routing=tenant.routing, tokens=tenant.tokens, policies=tenant.policies, entities=tenant.identity,
        quotas=tenant.quota_enforcer, logins=tenant.logins, others=TokenLookup(tenant.routing, tenant.tokens),
        logins_of=logins_of, metrics=tenant.metrics, start_tidy=lambda: tenant.tidy("tokens"),
    )  # fmt: skip
