"""Evaluates paths and policies for handlers that report who may do what. It changes nothing."""

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from ...common.errors import existing
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.routes import Route
from ...framework.toolkit.hosted import HostedEngine
from ...framework.toolkit.kv_backend import KvBackend
from ..access.policy import ACL, Decision
from ..access.policy.parse import Rule
from ..access.policy.policies import normalize_policy_names
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import TokenEntry
from ..identity.machines import service_accounts
from ..identity.store.records import Entity, Group, Profile
from ..mounts.canonical import resolve, resolve_any, resolve_by_route
from ..mounts.layout import Namespace
from ..mounts.mounts import Mount, MountInfo
from ..mounts.path_names import PathName
from .tenant import Tenant

_POLICY_FIELDS: Final = ("token_policies", "policies", "value")
"""The response fields in which auth methods return the policies of a role."""


class InspectedPath(NamedTuple):
    """A ``ResolvedPath`` without its mount."""

    path: str
    route: Route | None
    names: tuple[PathName, ...]
    needs_token: bool


class Inspector:
    """Inspects one namespace. Without a request, a method reads outside any transaction."""

    def __init__(self, tenant: Tenant) -> None:
        self._tenant = tenant
        self._store, self._identity = tenant.store, tenant.identity
        self.routing = tenant.routing.table

    async def of(self, namespace: Namespace) -> Inspector:
        return Inspector(await self._tenant.open_tenant(namespace))

    async def locate(self, path: str) -> tuple[Inspector, str]:
        """Split a path that may begin with a child namespace into that namespace's inspector and the remainder."""
        namespace, relative_path = self.routing.tree.find(self.routing.namespace.path, path)
        return await self.of(namespace), relative_path

    async def resolve(self, req: CoreRequest, path: str, op: str = "") -> InspectedPath:
        """Return the canonical form of a path, by default for the first operation that it supports."""
        router, view = self._tenant.router, root_view(req)
        resolved = await (resolve(router, view, op, path) if op else resolve_any(router, view, path))
        return InspectedPath(resolved.path, resolved.route, resolved.names, resolved.needs_token)

    def can_read(self, acls: tuple[ACL, ...], path: str) -> bool:
        resolved = resolve_by_route(self._tenant.router, "read", path)
        return any(self.decide(acl, "read", resolved.path, resolved.route, resolved.names).allowed for acl in acls)

    @staticmethod
    def decide(acl: ACL, op: str, path: str, route: Route | None, names: Sequence[PathName]) -> Decision:
        """Decide by capability. Required wrapping or parameters keep nobody out, because anyone can comply."""
        if route is not None and (decision := acl.decide_without_body(op, path, route, names)).conditional:
            return decision
        return acl.decide(op, path, route, names=names)

    def api_path(self, operation: str, path: str) -> str:
        """Convert a KV path, as ``caveau kv get`` takes it, to the API path for an operation. Other paths are returned
        unchanged.
        """
        match = self._tenant.router.match(path)
        if match is None or not isinstance(match[0].engine, KvBackend):
            return path
        (mount, name), engine = match, match[0].engine
        if not name or name.partition("/")[0] in engine.first_segments():
            return path
        return mount.point + (engine.metadata_path(name) if operation in ("list", "scan") else engine.data_path(name))

    async def plugin_help(self, mount: MountInfo) -> Mapping[str, Any]:
        """Return the help that the external plugin of a mount provides. Raises CaveauError."""
        engine = self._mount(mount.point).engine
        return await engine.describe("") if isinstance(engine, HostedEngine) else {}

    async def token_acl(self, token: TokenEntry) -> ACL:
        """Raises PermissionDenied if the token's entity, or another that created it, is disabled or deleted."""
        return await self._tenant.acl(token)

    async def has_mount_access(self, token: TokenEntry, mount: MountInfo) -> bool:
        """Return whether a token's policies grant access to any path under a mount."""
        return (await self.token_acl(token)).grants_under(self.routing.acl_path(token, mount.point))

    async def policy_acl(self, names: tuple[str, ...], profile: Profile | None = None) -> ACL:
        return await self._tenant.policies.acl(self._store, names, profile)

    async def missing_policies(self, req: CoreRequest, token: TokenEntry) -> list[str]:
        """Return the names of the token's and its entity's policies that do not exist."""
        home = await self._tenant.token_tenant(token)
        names = dict.fromkeys(token.policies + await home.logins.identity_policies(req, token))
        return [name for name in names if await home.policies.get(root_view(req), name) is None]

    def entities(self) -> AsyncIterator[tuple[str, Entity]]:
        return self._identity.entities.items(self._store)

    def groups(self) -> AsyncIterator[tuple[str, Group]]:
        return self._identity.groups.items(self._store)

    async def profile(self, entity_id: str) -> Profile | None:
        return await self._identity.profile(self._store, entity_id)

    async def profile_by_alias(self, mount: MountInfo, name: str) -> Profile | None:
        return await self._identity.profile_by_alias(self._store, mount.entry, name)

    async def tokens(self) -> AsyncIterator[tuple[str, TokenEntry | None]]:
        """Yield each accessor with its token, or with None if that is invalid. ``internal`` may hold a password."""
        tokens, yielder = self._tenant.tokens, CooperativeYield()
        for accessor in await tokens.accessors(self._store, self.routing.namespace):
            await yielder.maybe_yield()
            token = await tokens.by_accessor(self._store, accessor)
            yield accessor, token and token._replace(internal={})

    async def role_names(self, mount: MountInfo, folder: str) -> list[str]:
        """List a folder of an auth method. Raises NotFound if it is empty."""
        return list((await self._auth_mount(mount).call_engine(self._store, "list", folder)).data["keys"])

    async def role_policies(self, mount: MountInfo, path: str, req: CoreRequest | None = None) -> tuple[str, ...]:
        """Return the normalized policy names of an auth method's role, including default unless it excludes that."""
        view = self._store if req is None else root_view(req)
        role = (await self._auth_mount(mount).call_engine(view, "read", path)).data or {}
        names = next((role[field] for field in _POLICY_FIELDS if role.get(field)), ())
        names = names.split(",") if isinstance(names, str) else names
        return normalize_policy_names(names, default=not role.get("token_no_default_policy"))

    async def approle_id(self, mount: MountInfo, name: str) -> str:
        """Return the role ID of an AppRole, which is the name of its alias."""
        response = await self._auth_mount(mount).call_engine(self._store, "read", f"role/{name}/role-id")
        return str(response.data["role_id"])

    async def has_only_machine_roles(self, mount: MountInfo, account: str) -> bool:
        """Return whether a Kubernetes service account is a machine that no other kind of role admits."""
        accounts, yielder = set[str](), CooperativeYield()
        for name in await self.role_names(mount, "role"):
            role = (await self._auth_mount(mount).call_engine(self._store, "read", f"role/{name}")).data
            if service_accounts.may_admit(role, account):
                accounts.add(service_accounts.account_of(role))
            await yielder.maybe_yield()
        return accounts == {account}

    async def templated_rules(self, names: tuple[str, ...]) -> list[tuple[str, Rule]]:
        """Return the rules of these policies that have identity templates, each with the name of its policy."""
        policies = [stored.policy for name in names if (stored := await self._tenant.policies.get(self._store, name))]
        return [(policy.name, rule) for policy in policies for rule in policy.rules if "{{" in rule.path]

    def _mount(self, point: str) -> Mount:
        """Raises NotFound if the mount has been disabled in the meantime."""
        return existing(self._tenant.router.get(point))

    def _auth_mount(self, mount: MountInfo) -> Mount:
        """Never returns a secrets engine, in which a secret could have a field with the name of a role's."""
        return self._mount(f"auth/{mount.entry.path}")
