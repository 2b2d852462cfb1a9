"""Reads and changes the grants of an entity or group on behalf of a caller.

Without grants, the caller would write a policy and attach it. So the same two requests authorize a grant, with the
policy name ``grant-<id of the entity or group>``. No such policy is stored.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from ....framework import Request
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.errors import InvalidRequest, NotFound, PermissionDenied
from ....framework.records import dataclass
from ....framework.toolkit.kv_backend import KvBackend, noop_handler
from ....storage.prefix import PrefixView
from ...access.policy.kv_grants import (
    EDITOR,
    LEVELS,
    MAX_PATH_LENGTH,
    READER,
    WRITER,
    KvGrant,
    MountGrants,
    endpoints_of,
    is_folder,
    reduces_access,
)
from ...access.requests.subrequests import Subrequests
from ...mounts.canonical import path_problem
from ...mounts.mounts import Mount
from ..directory import Directory
from ..records import Entity, Group
from .scope import GrantRequest

MAX_GRANTS: Final = 1000  # of one entity or group
_MAX_WARNINGS: Final = 20
_BEYOND_LEVEL: Final = {READER: ("update", "change"), WRITER: ("read", "read")}
"""For each limited level, an operation that it does not allow, and the verb for it in a warning."""


@dataclass(frozen=True, slots=True)
class Holder:
    """An entity or group that can hold grants. ``path`` is the API path on which the caller needs permissions for
    it.
    """

    directory: Directory[Any]
    record: Entity | Group
    path: str

    @classmethod
    def by_id(cls, directory: Directory[Any], record: Entity | Group) -> Holder:
        return cls(directory, record, f"identity/{directory.kind}/id/{record.id}")

    @property
    def label(self) -> str:
        return f"{self.directory.kind} {self.record.name}"

    @property
    def policy_path(self) -> str:
        return f"sys/policies/acl/{self.policy_name}"

    @property
    def policy_name(self) -> str:
        return f"grant-{self.record.id}"

    async def save(self, req: GrantRequest, **changes: Any) -> Holder:
        """Store the entity or group with ``changes`` applied, and return the updated holder."""
        record = replace(self.record, **changes, last_update_time=req.tenant.clock.time())
        await self.directory.save(req.root, record, self.record)
        return replace(self, record=record)


def directory_of(req: GrantRequest, kind: str) -> Directory[Any]:
    return req.tenant.identity.entities if kind == "entity" else req.tenant.identity.groups


async def find_holder(req: GrantRequest, kind: str, id_: str, name: str) -> Holder:
    """Read an entity or group with a subrequest. Raises PermissionDenied and NotFound."""
    directory = directory_of(req, kind)
    path = f"identity/{kind}/name/{name}" if name else f"identity/{kind}/id/{id_}"
    await Subrequests(req).send("read", path, handler=noop_handler)
    record = await directory.find(req.root, id_, name)
    if record is None:
        raise NotFound(f'{kind} "{(name or id_)[:128]}" does not exist')
    return Holder(directory, record, path)


async def holders_in(req: GrantRequest, mount: Mount) -> AsyncIterator[Holder]:
    """Yield the entities and groups that have grants in a mount, regardless of the caller's permissions."""
    yielder = CooperativeYield()
    for directory in (directory_of(req, "entity"), directory_of(req, "group")):
        async for record in directory.with_grants(req.root, mount.entry.uuid):
            await yielder.maybe_yield()
            yield Holder.by_id(directory, record)


def may_see(req: GrantRequest, holder: Holder) -> bool:
    """Return whether the caller may read the holder and its grants."""
    caller = Subrequests(req)
    return caller.may("read", holder.path) and caller.may("read", holder.policy_path)


async def authorize_reading(req: GrantRequest, holder: Holder) -> None:
    """Raise PermissionDenied unless the caller may read the holder's grants."""
    await Subrequests(req).send("read", holder.policy_path, handler=noop_handler)


def may_grant(req: GrantRequest, holder: Holder) -> bool:
    """Return whether the caller may change the holder's grants: it could write any policy and attach it."""
    caller = Subrequests(req)
    decision = caller.decision("update", holder.policy_path)
    if decision is None or not decision.allowed or decision.conditional:  # a condition may restrict the policy's text
        return False
    return caller.may("read", holder.path) and caller.may("update", holder.path, _attach_policy_body(holder))


async def authorize_granting(req: GrantRequest, holder: Holder) -> None:
    """Raise PermissionDenied unless ``may_grant``. The checks appear in the audit log as subrequests."""

    async def check(subrequest: Request, params: Any) -> None:
        if not may_grant(req, holder):
            raise PermissionDenied

    caller = Subrequests(req)
    await caller.send("update", holder.path, _attach_policy_body(holder), noop_handler)
    await caller.send("update", holder.policy_path, {"policy": "# grants"}, check)


def _attach_policy_body(holder: Holder) -> dict[str, Any]:
    """Return the request body that would attach the holder's grant policy."""
    return {"policies": [*holder.record.policies, holder.policy_name]}


def mounts_by_uuid(req: GrantRequest) -> dict[str, Mount]:
    return {mount.entry.uuid: mount for mount in req.tenant.router}


def levels_by_path(req: GrantRequest, grants: Iterable[KvGrant]) -> dict[str, str]:
    """Return grant levels by full path, including the current mount path, as the API shows them."""
    mounts = mounts_by_uuid(req)
    return dict(
        sorted((mounts[grant.mount].point + grant.path, grant.level) for grant in grants if grant.mount in mounts)
    )


def split_kv_path(req: GrantRequest, path: str) -> tuple[Mount, str]:
    """Split a path into a KV mount and a literal path in it. Raises InvalidRequest."""
    match = req.tenant.router.match(path)
    if match is None or not endpoints_of(match[0]):
        raise InvalidRequest(
            f"{path[:256]!a} is not in a KV mount; use a path such as secret/team/ or secret/team/wifi"
        )
    return match


def apply_grant_changes(req: GrantRequest, grants: Iterable[KvGrant], changes: Mapping[str, Any]) -> list[KvGrant]:
    """Return ``grants`` with ``changes`` (levels by path) applied. A level of None removes a grant. Raises
    InvalidRequest.
    """
    if len(changes) > MAX_GRANTS:
        raise InvalidRequest(f"an entity or group can have at most {MAX_GRANTS} grants")
    result = {(grant.mount, grant.path): grant for grant in grants}
    for full_path, level in changes.items():
        mount, path = split_kv_path(req, full_path)
        if level is None:
            result.pop((mount.entry.uuid, path), None)
            continue
        if level not in LEVELS:
            raise InvalidRequest(f"the level for {full_path[:256]!a} must be one of {', '.join(LEVELS)}")
        if problem := grant_path_problem(path):
            raise InvalidRequest(f"{full_path[:256]!a} cannot be shared: {problem}")
        result[mount.entry.uuid, path] = KvGrant(mount.entry.uuid, path, level)
    return list(result.values())


def grant_path_problem(path: str) -> str:
    """Return why a grant cannot have this path within its mount, or an empty string."""
    if len(path) > MAX_PATH_LENGTH:
        return f"the path is longer than {MAX_PATH_LENGTH} characters"
    return path_problem("create", path)


async def set_grants(
    req: GrantRequest, holder: Holder, grants: Iterable[KvGrant], *, dry_run: bool = False, **other_fields: Any
) -> list[str]:
    """Replace the grants of a holder, and return warnings about the effect. Raises InvalidRequest.

    ``other_fields`` are changed in the same record. The caller must have been authorized.
    """
    new = tuple(sorted(grants, key=lambda grant: (grant.mount, grant.path)))
    if len(new) > MAX_GRANTS:
        raise InvalidRequest(f"an entity or group can have at most {MAX_GRANTS} grants")
    old, mounts = holder.record.grants, mounts_by_uuid(req)
    warnings, yielder = list[str](), CooperativeYield()
    for uuid in sorted({grant.mount for grant in {*old} ^ {*new}} & mounts.keys()):
        mount = mounts[uuid]
        await req.tenant.mounts.stored_entry(req.root, mount)  # conflicts with a request that disables the mount
        before, after = MountGrants(old, uuid), MountGrants(new, uuid)
        for path in sorted({path for path, _ in before.levels.items() ^ after.levels.items()}):
            await yielder.maybe_yield()
            if len(warnings) < _MAX_WARNINGS or reduces_access(before.level(path), after.level(path)):
                warnings += await _change_warnings(req, holder, mount, path, before, after, detaches=bool(other_fields))
    if not dry_run and (new != old or other_fields):
        await holder.save(req, grants=new, **other_fields)
    return warnings


async def _change_warnings(
    req: GrantRequest,
    holder: Holder,
    mount: Mount,
    path: str,
    before: MountGrants,
    after: MountGrants,
    *,
    detaches: bool,
) -> list[str]:
    """Describe the effects of a changed grant that the caller may not expect."""
    full_path, old, new = mount.point + path, before.level(path), after.level(path)
    if path not in after.levels:
        return [f"{holder.label} is now {new} of {full_path} through a grant for a parent folder."] if new else []
    warnings = []
    if reduces_access(old, new):
        warnings.append(f"This reduces the access of {holder.label} to {full_path} from {old} to {new}.")
    engine = mount.engine
    assert isinstance(engine, KvBackend)
    if not is_folder(path) and await engine.children(PrefixView(req.root, mount.prefix), path + "/", "", 1):
        warnings.append(f"{full_path} names a single secret. To share the folder, use {full_path}/.")
    if not detaches:
        warnings += await _other_access_warnings(req, holder, mount, path, new)
    return warnings


async def _other_access_warnings(req: GrantRequest, holder: Holder, mount: Mount, path: str, level: str) -> list[str]:
    """Warn if the holder's policies deny the path, or if they or the grants of groups allow more than ``level``."""
    tenant, record, engine = req.tenant, holder.record, mount.engine
    assert isinstance(engine, KvBackend)
    profile = await tenant.identity.profile(req.root, record.id) if isinstance(record, Entity) else None
    if profile is not None:  # without the grants that are being replaced
        profile = replace(profile, entity=replace(profile.entity, grants=()), compiled={})
    acl = await tenant.policies.acl(tenant.store, record.policies, profile)
    full_path, api_path = mount.point + path, mount.point + engine.data_path(path)
    if acl.deny_rules().find(api_path):
        return [f"A policy denies {holder.label} access to {full_path}, which overrides this grant."]
    if level == EDITOR:
        return []
    operation, verb = _BEYOND_LEVEL[level]
    if not acl.allow(operation, api_path).allowed:
        return []
    return [f"{holder.label} can still {verb} {full_path} through a policy or a group. Grants only add access."]
