"""``sys/internal/acl/who-can``: shows who may perform an operation on a path, or who has a policy."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Annotated, Any, Final

from ...framework import Field, Params, Response, read
from ...framework.errors import (
    CaveauError,
    InvalidRequest,
    NeedsLeader,
    NotFound,
    PermissionDenied,
    UnsupportedPath,
    existing,
)
from ...framework.records import dataclass
from ...framework.secret_keeper import SecretKeeper, nothing
from ...framework.slices import Slices
from ..identity.sessions import tokens_of
from ..mounts.canonical import ResolvedPath, resolve, resolve_by_route
from ..mounts.mounts import Mount
from ..namespaces.tenant import Tenant
from ..policy import ACL
from ..policy.grant import OPERATIONS
from ..policy.policies import normalise
from ..requests.further import FurtherRequests, answering
from ..requests.request import CoreRequest
from .base import SystemRoutes
from .explain import located

_FOLDERS: Final[Mapping[str, str]] = {
    "entity": "identity/entity/name", "group": "identity/group/name", "token": "auth/token/accessors",
}  # fmt: skip
"""Where clients list the holders of these kinds. Each other kind is the path itself."""
_OF_GITHUB: Final = ("map/teams", "map/users")
_POLICIES: Final = ("token_policies", "policies", "value")
"""The fields in which auth methods show the policies of a role."""
_MOST: Final = 10_000
_BARRED: Final = 20  # of those to whom a rule does not apply


class WhoCanParams(Params):
    path: Annotated[str, Field("The path, such as secret/data/app, or secret/app as in kv get.")] = ""
    operation: Annotated[str, Field("create, read, update, patch, delete, list or scan.")] = "read"
    policy: Annotated[str, Field("Instead of a path: a policy, to see who has it.")] = ""


class WhoCanRoutes(SystemRoutes):
    @read("internal/acl/who-can", sudo=True, in_namespaces=True, node="any")
    async def who_can(self, req: CoreRequest, p: WhoCanParams) -> Response:
        """Show who may perform an operation on a path, and by which policies.

        The answer has entities, roles of auth methods, and tokens that were not issued by a login. For a policy, it
        also has groups.
        """
        if p.policy:
            return await _who_has(req, p)
        if p.operation not in OPERATIONS:
            raise InvalidRequest(f"operation must be one of {', '.join(sorted(OPERATIONS))}")
        if not p.path.strip("/"):
            raise InvalidRequest("path must be supplied")
        there, within = await located(req, p.path.lstrip("/"))
        within = _api_path(there, p.operation, within)
        resolved = await resolve(there.router, req.root, p.operation, within)
        full = there.namespace.path + resolved.path
        here = req.tenant.namespace
        shown: dict[str, Any] = {"operation": p.operation, "path": full.removeprefix(here.path)}
        if not resolved.needs_token:
            return Response(shown | {"holders": []}, warnings=["Everybody can do this, even without a token."])
        # the tokens of these namespaces reach the path
        above = [each for each in reversed(req.tenant.namespaces.above(there.namespace)) if here.holds(each)]
        tenants = [await req.tenant.namespaces.tenant(each) for each in above]
        granted = _granted(tenants, full, p.operation, resolved)
        return await _answer(req, shown, granted, "can do this")


async def _who_has(req: CoreRequest, p: WhoCanParams) -> Response:
    if p.path:
        raise InvalidRequest("supply either path or policy")
    policy, holders = p.policy.strip().lower(), _holders(req.tenant, _groups)
    found = (_shown(req.tenant, each) | {"policies": [policy]} async for each in holders if policy in each.policies)
    return await _answer(req, {"policy": policy}, found, "have this policy")


async def _answer(
    req: CoreRequest, shown: Mapping[str, Any], holders: AsyncIterator[dict[str, Any]], what: str
) -> Response:
    """``shown`` with those whom the caller may list. ``holders`` without ``policies`` are warnings: see `_granted`."""
    found, barred, warnings = list[dict[str, Any]](), list[dict[str, Any]](), list[str]()
    async for each in holders:
        if each["policies"]:
            found.append(each)
        elif len(barred) < _BARRED:
            barred.append(each)
        if len(found) == _MOST:
            warnings = [f"There are more than {_MOST}."]
            break
    known = await _known(req, found)
    if hidden := len(found) - len(known):
        warnings.append(f"{hidden} more {what}, but you may not list them.")
    warnings += [f"Not {each['kind']} {each['name']}: {each['why']}" for each in await _known(req, barred)]
    return Response({**shown, "holders": known}, warnings=warnings)


@dataclass(frozen=True, slots=True)
class Reader:
    """What an entity can read. ``acls`` has one ACL for each set of policies that its tokens and logins have."""

    tenant: Tenant
    acls: tuple[ACL, ...]

    @classmethod
    async def of(cls, req: CoreRequest, entity_id: str) -> Reader:
        """Collect the ACLs of an entity, even if it is disabled. Raises PermissionDenied unless the caller may use
        who-can and read the entity."""
        tenant, subrequests = req.tenant, FurtherRequests(req)
        if not tenant.namespaces.active:  # only the active node can find an entity's tokens
            raise NeedsLeader
        await subrequests.ask("read", "sys/internal/acl/who-can", handler=nothing)
        if not entity_id.replace("-", "").isalnum():
            raise InvalidRequest("readable_by must be the ID of an entity")
        await subrequests.ask("read", f"identity/entity/id/{entity_id}", handler=nothing)
        profile = existing(await tenant.identity.profile(tenant.store, entity_id))
        policy_sets = {("default",), *(token.policies for token in await tokens_of(req, profile.entity))}
        for mount in tenant.router:
            if (alias := profile.aliases.get(mount.entry.accessor)) is not None and "users" in _folders(mount):
                with suppress(NotFound, UnsupportedPath):
                    policy_sets.add(_policies((await mount.ask(req.root, "read", f"users/{alias.name}")).data or {}))
        return cls(tenant, tuple([await tenant.policies.acl(tenant.store, names, profile) for names in policy_sets]))

    def can_read(self, path: str) -> bool:
        resolved = resolve_by_route(self.tenant.router, "read", path)
        return any(acl.decide("read", resolved.path, resolved.route, names=resolved.names).allowed for acl in self.acls)

    def reaches_child_namespaces(self) -> bool:
        own = self.tenant.namespace
        children = [child.path.removeprefix(own.path) for child in self.tenant.namespaces.below(own, deep=False)]
        return any(acl.grants_under(path) for acl in self.acls for path in children if path)


@dataclass(frozen=True, slots=True)
class _Holder:
    """``kind``: entity, group, token, or the folder of a role, such as ``auth/userpass/users``. ``name``: for a token,
    its accessor. ``policies``: the names, with those of its entity and groups."""

    kind: str
    name: str
    policies: tuple[str, ...]
    acl: ACL


async def _entities(tenant: Tenant) -> AsyncIterator[_Holder]:
    async for _, entity in tenant.identity.entities.items(tenant.store):
        profile = await tenant.identity.profile(tenant.store, entity.id)
        if profile is not None and not entity.disabled:
            acl = await tenant.policies.acl(tenant.store, ("default",), profile)
            yield _Holder("entity", entity.name, ("default", *profile.policies), acl)


async def _groups(tenant: Tenant) -> AsyncIterator[_Holder]:
    """The groups. Their members are among the entities, too."""
    async for _, group in tenant.identity.groups.items(tenant.store):
        yield _Holder("group", group.name, group.policies, await tenant.policies.acl(tenant.store, group.policies))


async def _roles(tenant: Tenant) -> AsyncIterator[_Holder]:
    """The roles, users and groups of all auth methods. Whoever logs in with one gets its policies.

    Users who have logged in already have an entity, from which the templates of policies take their values.
    """
    slices = Slices()
    for mount in [each for each in tenant.router if each.entry.table == "auth" and each.entry.type != "token"]:
        for folder in _folders(mount):
            try:
                names = (await mount.ask(tenant.store, "list", folder)).data["keys"]
            except CaveauError:  # there are none
                continue
            for name in names:
                role = (await mount.ask(tenant.store, "read", f"{folder}/{name}")).data or {}
                of_users = folder.rpartition("/")[2] == "users"
                profile = await tenant.identity.owner(tenant.store, mount.entry.accessor, name) if of_users else None
                own = _policies(role)
                acl = await tenant.policies.acl(tenant.store, own, profile)
                yield _Holder(mount.point + folder, name, own + (profile.policies if profile else ()), acl)
                await slices.next()


async def _tokens(tenant: Tenant) -> AsyncIterator[_Holder]:
    """The tokens that no login has issued."""
    slices = Slices()
    for accessor in await tenant.tokens.accessors(tenant.store, tenant.namespace):
        await slices.next()
        token = await tenant.tokens.by_accessor(tenant.store, accessor)
        if token is not None and token.path.startswith("auth/token/") and not token.entity_id:
            try:
                acl = await tenant.acl(token)
            except PermissionDenied:  # the entity that has created it is disabled or deleted
                continue
            yield _Holder("token", accessor, token.policies, acl)


def _folders(mount: Mount) -> Iterable[str]:
    """Where an auth method has roles: the folders that can be listed, and whose entries can be read by name."""
    if mount.entry.type == "github":
        return _OF_GITHUB
    listed = {re.sub(r"\[?/.*", "", each) for each in mount.engine.templates(lambda route: route.op == "list")}
    named = {each.partition("/{")[0] for each in mount.engine.templates(lambda route: route.op == "read")}
    return sorted(listed & named)


def _policies(role: Mapping[str, Any]) -> tuple[str, ...]:
    names = next((role[field] for field in _POLICIES if role.get(field)), ())
    names = names.split(",") if isinstance(names, str) else names
    return normalise(names, default=not role.get("token_no_default_policy"))


async def _holders(tenant: Tenant, *more: Callable[[Tenant], AsyncIterator[_Holder]]) -> AsyncIterator[_Holder]:
    for source in (_entities, *more, _roles, _tokens):
        async for each in source(tenant):
            yield each


def _shown(tenant: Tenant, each: _Holder) -> dict[str, Any]:
    return {"kind": each.kind, "name": each.name, "namespace": tenant.namespace.path}


async def _granted(
    tenants: list[Tenant], full: str, operation: str, resolved: ResolvedPath
) -> AsyncIterator[dict[str, Any]]:
    """Everybody in these namespaces whose policies allow an operation on a path, which includes its namespace. Also
    those whose policies would allow it but for the value of a template. They have no ``policies``, but ``why``."""
    for tenant in tenants:
        path = full.removeprefix(tenant.namespace.path)
        async for each in _holders(tenant):
            decision = each.acl.decide(operation, path, resolved.route, names=resolved.names)
            if decision.allowed and decision.policies:
                yield _shown(tenant, each) | {"policies": sorted(decision.policies)}
            elif barred := each.acl.barred_rule(operation, path):
                yield _shown(tenant, each) | {"policies": [], "why": barred.told()}


async def _known(req: CoreRequest, found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Those whom the caller may also list where they are."""
    caller, own = FurtherRequests(req), req.tenant.namespace.path
    folders: dict[str, list[dict[str, Any]]] = {}
    for each in found:
        folder = each["namespace"].removeprefix(own) + _FOLDERS.get(each["kind"], each["kind"])
        folders.setdefault(folder, []).append(each)
    known = list[dict[str, Any]]()
    for folder, holders in folders.items():
        with suppress(PermissionDenied):
            names = {"keys": [each["name"] for each in holders]}
            shown = set((await caller.ask("list", folder + "/", handler=answering(names))).data["keys"])
            known += [each for each in holders if each["name"] in shown]
    return known


def _api_path(tenant: Tenant, operation: str, path: str) -> str:
    """The path of the API for a secret that is named as in ``caveau kv get``."""
    found = tenant.router.match(path)
    if found is None or not isinstance(found[0].engine, SecretKeeper):
        return path
    (mount, name), engine = found, found[0].engine
    if not name or name.partition("/")[0] in engine.first_segments():
        return path
    return mount.point + (engine.metadata_path(name) if operation in ("list", "scan") else engine.data_path(name))
