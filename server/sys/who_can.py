"""``sys/internal/acl/who-can``: shows who may perform an operation on a path, or who has a policy."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any, Final, NamedTuple

from ...common.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    StorageDamaged,
    UnsupportedOperation,
    UnsupportedPath,
    existing,
)
from ...framework import Field, Params, Response, read
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.toolkit.kv_backend import KvBackend, noop_handler
from ..access.policy import ACL
from ..access.policy.merged_rule import OPERATIONS
from ..access.policy.parse import Rule
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests, constant_handler
from ..access.tokens.entry import TokenEntry
from ..identity.store.records import Entity, Profile
from ..mounts.mounts import MountInfo
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import InspectedPath, Inspector
from .login_templates import depends_on_login, may_match

_LIST_PATHS: Final[Mapping[str, str]] = {
    "entity": "identity/entity/name", "group": "identity/group/name", "token": "auth/token/accessors",
}  # fmt: skip
"""The API path that lists the holders of each kind. Any other kind is itself such a path."""
_GITHUB_FOLDERS: Final = ("map/teams", "map/users")
_MAX_HOLDERS: Final = 10_000
_MAX_EXCLUDED: Final = 20  # warnings about holders whom a template value excludes from a rule

TokensOf = Callable[[Entity], Awaitable[list[TokenEntry]]]


class WhoCanParams(Params):
    path: Annotated[str, Field("The path, such as secret/data/app, or secret/app as in kv get.")] = ""
    operation: Annotated[str, Field("Operation to check: create, read, update, patch, delete, list or scan.")] = "read"
    policy: Annotated[str, Field("Name of a policy whose holders to list. An alternative to path.")] = ""


class WhoCanRoutes(RouteGroup):
    inspector: Inspector

    @read("internal/acl/who-can", sudo=True, in_namespaces=True, node="any", not_in_vault=True)
    async def who_can(self, req: CoreRequest, p: WhoCanParams) -> Response:
        """List who may perform an operation on a path, and through which policies.

        The response contains entities, auth method roles, and tokens that were not issued by a login. When querying by
        policy, it also contains groups.

        Entries under a path that the caller may not list, such as auth/userpass/users, are counted but not named.
        """
        if p.policy:
            return await _policy_holders_response(self.inspector, req, p)
        if p.operation not in OPERATIONS:
            raise InvalidRequest(f"operation must be one of {', '.join(sorted(OPERATIONS))}")
        if not p.path.strip("/"):
            raise InvalidRequest("path must be supplied")
        target, relative_path = await self.inspector.locate(p.path.lstrip("/"))
        relative_path = target.api_path(p.operation, relative_path)
        resolved = await target.resolve(req, relative_path, p.operation)
        full_path = target.routing.namespace.path + resolved.path
        current = req.namespace
        data: dict[str, Any] = {"operation": p.operation, "path": full_path.removeprefix(current.path)}
        if not resolved.needs_token:
            return Response(data | {"holders": []}, warnings=["Everybody can do this, even without a token."])
        # Tokens of these namespaces can reach the path.
        ancestors = [
            namespace
            for namespace in reversed(target.routing.tree.ancestors(target.routing.namespace))
            if current.contains(namespace)
        ]
        inspectors = [await target.of(namespace) for namespace in ancestors]
        granted = _holders_with_access(inspectors, full_path, p.operation, resolved)
        return await _holders_response(req, data, granted, "can do this")


async def _policy_holders_response(inspector: Inspector, req: CoreRequest, p: WhoCanParams) -> Response:
    if p.path:
        raise InvalidRequest("supply either path or policy")
    policy, holders = p.policy.strip().lower(), _all_holders(inspector, _group_holders)
    matching = (
        _format_holder(inspector, holder) | {"policies": [policy]}
        async for holder in holders
        if policy in holder.policies
    )
    return await _holders_response(req, {"policy": policy}, matching, "have this policy")


async def _holders_response(
    req: CoreRequest, data: Mapping[str, Any], holders: AsyncIterator[dict[str, Any]], phrase: str
) -> Response:
    """Build a response from ``data`` and those ``holders`` that the caller may list.

    Holders without ``policies`` become warnings (see ``_holders_with_access``). ``phrase`` completes the warning that
    counts the hidden holders.
    """
    allowed, excluded, warnings = list[dict[str, Any]](), list[dict[str, Any]](), list[str]()
    uncertain = list[dict[str, Any]]()
    async for holder in holders:
        if holder["policies"]:
            allowed.append(holder)
        elif "templated" in holder:
            if len(uncertain) < _MAX_EXCLUDED:
                uncertain.append(holder)
        elif len(excluded) < _MAX_EXCLUDED:
            excluded.append(holder)
        if len(allowed) == _MAX_HOLDERS:
            warnings = [f"The list is truncated to {_MAX_HOLDERS} results."]
            break
    visible = await _filter_listable(req, allowed)
    if hidden := len(allowed) - len(visible):
        warnings.append(f"{hidden} more {phrase}, but you do not have permission to list them.")
    warnings += [
        f"Not {holder['kind']} {holder['name']}: {holder['why']}" for holder in await _filter_listable(req, excluded)
    ]
    if uncertain:
        examples = "; ".join(
            f"{holder['kind']}/{holder['name']} with the policy {holder['templated']}"
            for holder in await _filter_listable(req, uncertain)
        )
        warnings.append(
            "The list may be incomplete, because some policy templates get their values only at login"
            + (f", for example: {examples}." if examples else ".")
        )
    return Response({**data, "holders": visible}, warnings=warnings)


@dataclass(frozen=True, slots=True)
class EntityAccess:
    """The effective read access of an entity. ``acls`` has one ACL for each set of policies that its tokens and logins
    have. ``uncertain_mounts`` has the auth methods whose logins may get other permissions.
    """

    inspector: Inspector
    acls: tuple[ACL, ...]
    uncertain_mounts: tuple[str, ...]

    @classmethod
    async def of(cls, inspector: Inspector, tokens_of: TokensOf, req: CoreRequest, entity_id: str) -> EntityAccess:
        """Collect the ACLs of an entity, even if it is disabled. Raises PermissionDenied unless the caller may use
        who-can and read the entity."""
        subrequests = Subrequests(req)
        await subrequests.send("read", "sys/internal/acl/who-can", handler=noop_handler)
        if not entity_id.replace("-", "").isalnum():
            raise InvalidRequest("readable_by must be the ID of an entity")
        await subrequests.send("read", f"identity/entity/id/{entity_id}", handler=noop_handler)
        profile = existing(await inspector.profile(entity_id))
        policy_sets = {("default",), *(token.policies for token in await tokens_of(profile.entity))}
        uncertain = set[str]()
        mounts = {mount.entry.accessor: mount for mount in inspector.routing.mounts()}
        for alias in profile.entity.aliases:
            if (mount := mounts.get(alias.mount_accessor)) is None:
                continue
            if (policies := await _account_policies(inspector, req, mount, alias.name)) is not None:
                policy_sets.add(policies)
            if mount.entry.type in ("approle", "kubernetes"):
                if policies is None or await _unevaluated_rules(inspector, policies, mount, profile):
                    uncertain.add(mount.point)
            elif mount.entry.type != "userpass":  # The alias does not say which roles or groups a login has used.
                uncertain.add(mount.point)
        acls = [await inspector.policy_acl(names, profile) for names in policy_sets]
        return cls(inspector, tuple(acls), tuple(sorted(uncertain)))

    def other_engines(self) -> list[str]:
        """Return the secrets engines other than KV on which the entity has any permission."""
        return [
            mount.point
            for mount in self.inspector.routing.mounts()
            if not mount.point.startswith(("auth/", "cubbyhole/", "identity/", "sys/"))
            and not issubclass(mount.engine_class, KvBackend)
            and any(acl.grants_under(mount.point) for acl in self.acls)
        ]

    def reaches_child_namespaces(self) -> bool:
        current = self.inspector.routing.namespace
        children = [
            child.path.removeprefix(current.path) for child in self.inspector.routing.tree.children(current, deep=False)
        ]
        return any(acl.grants_under(path) for acl in self.acls for path in children if path)


async def _account_policies(
    inspector: Inspector, req: CoreRequest, mount: MountInfo, alias_name: str
) -> tuple[str, ...] | None:
    """Return the policies of the user or machine that logs in with this alias, or None if there is none."""
    # An alias can have a name that no user can have, such as "a/password" or a very long one.
    with suppress(NotFound, InvalidRequest, UnsupportedPath, UnsupportedOperation):
        if mount.entry.type == "approle":
            yielder, canonical = CooperativeYield(), mount.entry.canonical_alias
            for name in await inspector.role_names(mount, "role"):
                if canonical(await inspector.approle_id(mount, name)) == canonical(alias_name):
                    return await inspector.role_policies(mount, f"role/{name}", req)
                await yielder.maybe_yield()
        elif mount.entry.type == "kubernetes" and not mount.entry.registered:
            with suppress(StorageDamaged):  # A damaged role must not prevent the removal of another.
                return ("default",) if await inspector.has_only_machine_roles(mount, alias_name) else None
        elif "users" in _role_folders(mount):
            return await inspector.role_policies(mount, f"users/{alias_name}", req)
    return None


async def _unevaluated_rules(
    inspector: Inspector, policies: tuple[str, ...], mount: MountInfo, profile: Profile | None
) -> list[tuple[str, Rule]]:
    rules = await inspector.templated_rules(policies + (profile.policies if profile else ()))
    return [(policy, rule) for policy, rule in rules if depends_on_login(rule.path, mount, profile)]


class _Holder(NamedTuple):
    """An entity, group, token or auth method role that has policies.

    ``kind`` is entity, group, token, or the folder of a role, such as ``auth/userpass/users``. The ``name`` of a token
    is its accessor. ``policies`` includes those of the holder's entity and groups.
    """

    kind: str
    name: str
    policies: tuple[str, ...]
    acl: ACL
    unevaluated: Iterable[tuple[str, Rule]] = ()  # templated rules that ``acl`` may lack, with their policies


async def _entity_holders(inspector: Inspector) -> AsyncIterator[_Holder]:
    """Yield the enabled entities of a namespace, with the ACL that the default policy and their identity policies
    give.
    """
    async for _, entity in inspector.entities():
        profile = await inspector.profile(entity.id)
        if profile is not None and not entity.disabled:
            acl = await inspector.policy_acl(("default",), profile)
            yield _Holder("entity", entity.name, ("default", *profile.policies), acl)


async def _group_holders(inspector: Inspector) -> AsyncIterator[_Holder]:
    """Yield the groups of a namespace. Their members are reported separately, as entities."""
    async for _, group in inspector.groups():
        yield _Holder("group", group.name, group.policies, await inspector.policy_acl(group.policies))


async def _role_holders(inspector: Inspector) -> AsyncIterator[_Holder]:
    """Yield the roles, users and groups of all auth methods, whose policies a login receives.

    Users and AppRoles that have logged in before have an entity, which provides the values for policy templates.
    """
    yielder = CooperativeYield()
    for mount in inspector.routing.mounts():
        if mount.entry.table != "auth" or mount.entry.type == "token":
            continue
        for folder in _role_folders(mount):
            try:
                names = await inspector.role_names(mount, folder)
            except CaveauError:  # the folder is empty
                continue
            for name in names:
                policies = await inspector.role_policies(mount, f"{folder}/{name}")
                profile = None
                if folder.rpartition("/")[2] == "users":
                    profile = await inspector.profile_by_alias(mount, name)
                elif mount.entry.type == "approle":
                    profile = await inspector.profile_by_alias(mount, await inspector.approle_id(mount, name))
                if profile is not None and profile.entity.disabled:
                    continue
                acl = await inspector.policy_acl(policies, profile)
                unevaluated = await _unevaluated_rules(inspector, policies, mount, profile)
                policies += profile.policies if profile else ()
                yield _Holder(mount.point + folder, name, policies, acl, unevaluated)
                await yielder.maybe_yield()


async def _token_holders(inspector: Inspector) -> AsyncIterator[_Holder]:
    """Yield the tokens that were not issued by a login and have no entity."""
    async for accessor, token in inspector.tokens():
        if token is not None and token.path.startswith("auth/token/") and not token.entity_id:
            try:
                acl = await inspector.token_acl(token)
            except PermissionDenied:  # the entity that has created it is disabled or deleted
                continue
            yield _Holder("token", accessor, token.policies, acl)


def _role_folders(mount: MountInfo) -> Iterable[str]:
    """Return the folders in which an auth method keeps roles: those that can be listed, and whose entries can be read
    by name.
    """
    if mount.entry.type == "github":
        return _GITHUB_FOLDERS
    templates = mount.engine_class.templates
    listable = {re.sub(r"\[?/.*", "", template) for template in templates(lambda route: route.op == "list")}
    readable = {template.partition("/{")[0] for template in templates(lambda route: route.op == "read")}
    return sorted(listable & readable)


async def _all_holders(
    inspector: Inspector, *extra_sources: Callable[[Inspector], AsyncIterator[_Holder]]
) -> AsyncIterator[_Holder]:
    """Yield the entities, roles and tokens of a namespace, and the holders from ``extra_sources``."""
    for source in (_entity_holders, *extra_sources, _role_holders, _token_holders):
        async for holder in source(inspector):
            yield holder


def _format_holder(inspector: Inspector, holder: _Holder) -> dict[str, Any]:
    return {"kind": holder.kind, "name": holder.name, "namespace": inspector.routing.namespace.path}


async def _holders_with_access(
    inspectors: list[Inspector], full_path: str, operation: str, resolved: InspectedPath
) -> AsyncIterator[dict[str, Any]]:
    """Yield the holders in these namespaces whose policies allow an operation on ``full_path``, which includes its
    namespace.

    Also yields those whose policies would allow it if not for a template value. They have empty ``policies``, and a
    reason in ``why``. If the value is unknown, they have the name of the policy in ``templated`` instead.
    """
    suffix = "/" if operation in ("list", "scan") and not full_path.endswith("/") else ""
    for inspector in inspectors:
        path = full_path.removeprefix(inspector.routing.namespace.path)
        async for holder in _all_holders(inspector):
            decision = inspector.decide(holder.acl, operation, path, resolved.route, resolved.names)
            if decision.allowed and decision.policies:
                yield _format_holder(inspector, holder) | {"policies": sorted(decision.policies)}
            elif barred := holder.acl.blocked_rule(operation, path):
                yield _format_holder(inspector, holder) | {"policies": [], "why": barred.explain()}
            else:
                for policy, rule in holder.unevaluated:
                    if operation in rule.capabilities and may_match(rule.path, path + suffix):
                        yield _format_holder(inspector, holder) | {"policies": [], "templated": policy}
                        break


async def _filter_listable(req: CoreRequest, entries: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the entries that the caller could also find by listing their folders."""
    subrequests, current_path = Subrequests(req), req.namespace.path
    folders: dict[str, list[dict[str, Any]]] = {}
    for entry in entries:
        folder = entry["namespace"].removeprefix(current_path) + _LIST_PATHS.get(entry["kind"], entry["kind"])
        folders.setdefault(folder, []).append(entry)
    visible = list[dict[str, Any]]()
    for folder, holders in folders.items():
        with suppress(PermissionDenied):
            names = {"keys": [entry["name"] for entry in holders]}
            listed = set((await subrequests.send("list", folder + "/", handler=constant_handler(names))).data["keys"])
            visible += [entry for entry in holders if entry["name"] in listed]
    return visible
