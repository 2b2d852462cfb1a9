"""Reads and changes the grants of an entity or group on behalf of a caller.

Without grants, the caller would write a policy and attach it. So the same two requests authorize a grant, with the
policy name ``grant-<id of the entity or group>``. No such policy is stored.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from math import inf
from typing import Any, Final

from ....common.clock import Clock
from ....common.errors import InvalidRequest, NotFound, PermissionDenied
from ....framework import Request, View
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.kv_backend import KvBackend, noop_handler
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import Store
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
from ...access.policy.policies import PolicyStore, StoredPolicy
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.canonical import path_problem
from ...mounts.mounts import Mount, MountEntry, Router
from ..store.directory import Directory
from ..store.records import Entity, Group
from ..store.store import IdentityStore
from .audience import Audience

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


def may_see(req: CoreRequest, holder: Holder) -> bool:
    """Return whether the caller may read the holder and its grants."""
    caller = Subrequests(req)
    return caller.may("read", holder.path) and caller.may("read", holder.policy_path)


async def authorize_reading(req: CoreRequest, holder: Holder) -> None:
    """Raise PermissionDenied unless the caller may read the holder's grants."""
    await Subrequests(req).send("read", holder.policy_path, handler=noop_handler)


def may_grant(req: CoreRequest, holder: Holder) -> bool:
    """Return whether the caller may change the holder's grants: it could write any policy and attach it."""
    caller = Subrequests(req)
    decision = caller.decision("update", holder.policy_path)
    if decision is None or not decision.allowed or decision.conditional:  # a condition may restrict the policy's text
        return False
    return caller.may("read", holder.path) and caller.may("update", holder.path, _attach_policy_body(holder))


async def authorize_granting(req: CoreRequest, holder: Holder) -> None:
    """Raise PermissionDenied unless ``may_grant``. The checks appear in the audit log as subrequests."""

    async def check(subrequest: Request, params: Any) -> None:
        if not may_grant(req, holder):
            raise PermissionDenied

    caller = Subrequests(req)
    await caller.send("update", holder.path, _attach_policy_body(holder), noop_handler)
    await caller.send("update", holder.policy_path, {"policy": "# grants"}, check)


def _attach_policy_body(holder: Holder) -> dict[str, Any]:
    return {"policies": [*holder.record.policies, holder.policy_name]}


def grant_path_problem(path: str) -> str:
    """Return why a grant cannot have this path within its mount, or an empty string."""
    if len(path) > MAX_PATH_LENGTH:
        return f"the path is longer than {MAX_PATH_LENGTH} characters"
    return path_problem("create", path)


@dataclass
class Holders:
    """The entities and groups of a namespace with their grants, and read access to the policies that limit those."""

    router: Router
    clock: Clock
    audience: Audience
    _identity: IdentityStore
    _policies: PolicyStore
    _store: Store
    _build_mount: Callable[[MountEntry, View], Awaitable[Mount]]
    _stored_mount: Callable[[View, Mount], Awaitable[MountEntry]]

    async def policy_names(self, req: CoreRequest) -> list[str]:
        return await self._policies.names(root_view(req))

    async def policy(self, req: CoreRequest, name: str) -> StoredPolicy | None:
        return await self._policies.get(root_view(req), name)

    async def preview_mount(self, req: CoreRequest, entry: MountEntry) -> Mount:
        """Return the mount that ``entry`` describes, without putting it into service."""
        return await self._build_mount(entry, root_view(req))

    async def save_moved(self, req: CoreRequest, holder: Holder, grants: tuple[KvGrant, ...], target: Mount) -> None:
        """Authorize and store the grants that a holder has after a move to the mount ``target``."""
        await authorize_granting(req, holder)
        await self._stored_mount(root_view(req), target)  # see ``set_grants``
        await self._save(req, holder, grants=grants)

    async def _save(self, req: CoreRequest, holder: Holder, **changes: Any) -> None:
        record = replace(holder.record, **changes, last_update_time=self.clock.time())
        await holder.directory.save(root_view(req), record, holder.record)

    async def find(self, req: CoreRequest, kind: str, id_: str, name: str) -> Holder:
        """Read an entity or group with a subrequest. Raises PermissionDenied and NotFound."""
        directory: Directory[Any] = self._identity.entities if kind == "entity" else self._identity.groups
        path = f"identity/{kind}/name/{name}" if name else f"identity/{kind}/id/{id_}"
        await Subrequests(req).send("read", path, handler=noop_handler)
        record = await directory.find(root_view(req), id_, name)
        if record is None:
            raise NotFound(f'{kind} "{(name or id_)[:128]}" does not exist')
        return Holder(directory, record, path)

    async def in_mount(self, req: CoreRequest, mount: Mount) -> AsyncIterator[Holder]:
        """Yield the entities and groups that have grants in a mount, regardless of the caller's permissions."""
        yielder = CooperativeYield()
        for directory in (self._identity.entities, self._identity.groups):
            async for record in directory.with_grants(root_view(req), mount.entry.uuid):
                await yielder.maybe_yield()
                yield Holder.by_id(directory, record)

    def _split_kv_path(self, path: str) -> tuple[Mount, str]:
        """Split a path into a KV mount and a literal path in it. Raises InvalidRequest."""
        match = self.router.match(path)
        if match is None or not endpoints_of(match[0]):
            raise InvalidRequest(
                f"{path[:256]!a} is not in a KV mount; use a path such as secret/team/ or secret/team/wifi"
            )
        return match

    def mounts_by_uuid(self) -> dict[str, Mount]:
        return {mount.entry.uuid: mount for mount in self.router}

    def levels_by_path(self, grants: Iterable[KvGrant]) -> dict[str, str]:
        """Return grant levels by full path, including the current mount path, as the API shows them."""
        mounts = self.mounts_by_uuid()
        return dict(
            sorted((mounts[grant.mount].point + grant.path, grant.level) for grant in grants if grant.mount in mounts)
        )

    def apply_grant_changes(self, grants: Iterable[KvGrant], changes: Mapping[str, Any]) -> list[KvGrant]:
        """Return ``grants`` with ``changes`` (levels by path) applied. A level of None removes a grant. Raises
        InvalidRequest.
        """
        if len(changes) > MAX_GRANTS:
            raise InvalidRequest(f"an entity or group can have at most {MAX_GRANTS} grants")
        result = {(grant.mount, grant.path): grant for grant in grants}
        for full_path, level in changes.items():
            mount, path = self._split_kv_path(full_path)
            if level is None:
                result.pop((mount.entry.uuid, path), None)
                continue
            if level not in LEVELS:
                raise InvalidRequest(f"the level for {full_path[:256]!a} must be one of {', '.join(LEVELS)}")
            if problem := grant_path_problem(path):
                raise InvalidRequest(f"{full_path[:256]!a} cannot be shared: {problem}")
            result[mount.entry.uuid, path] = KvGrant(mount.entry.uuid, path, level)
        return list(result.values())

    async def set_grants(
        self, req: CoreRequest, holder: Holder, grants: Iterable[KvGrant], *, dry_run: bool = False
    ) -> list[str]:
        """Replace the grants of a holder, and return warnings about the effect. Raises InvalidRequest.

        The caller must have been authorized.
        """
        new = tuple(sorted(self._dated(grants, holder.record.grants), key=lambda grant: (grant.mount, grant.path)))
        if len(new) > MAX_GRANTS:
            raise InvalidRequest(f"an entity or group can have at most {MAX_GRANTS} grants")
        old, mounts = holder.record.grants, self.mounts_by_uuid()
        warnings, yielder = list[str](), CooperativeYield()
        for uuid in sorted({grant.mount for grant in {*old} ^ {*new}} & mounts.keys()):
            mount = mounts[uuid]
            await self._stored_mount(root_view(req), mount)  # conflicts with a request that disables the mount
            before, after = MountGrants(old, uuid), MountGrants(new, uuid)
            for path in sorted({path for path, _ in before.levels.items() ^ after.levels.items()}):
                await yielder.maybe_yield()
                if len(warnings) < _MAX_WARNINGS or reduces_access(before.level(path), after.level(path)):
                    warnings += await self._change_warnings(req, holder, mount, path, before, after)
        if any(grant.mount not in mounts for grant in {*old} - {*new}):
            warnings.append(f"This also removes the grants of {holder.label} in disabled mounts.")
        if not dry_run and new != old:
            await self._save(req, holder, grants=new)
        return warnings

    def _dated(self, grants: Iterable[KvGrant], old: tuple[KvGrant, ...]) -> Iterator[KvGrant]:
        """Yield ``grants`` with their ages. A path that the grants ``old`` allowed reading keeps the age it had."""
        before = {uuid: MountGrants(old, uuid) for uuid in {grant.mount for grant in old}}
        for grant in grants:
            standing = before.get(grant.mount) or MountGrants((), grant.mount)
            if standing.levels.get(grant.path) == grant.level:
                yield standing.by_path[grant.path]
            else:
                since = standing.readable_since(grant.path)
                yield replace(grant, since=self.clock.time() if since == inf else since)

    async def _change_warnings(
        self,
        req: CoreRequest,
        holder: Holder,
        mount: Mount,
        path: str,
        before: MountGrants,
        after: MountGrants,
    ) -> list[str]:
        """Describe the effects of a changed grant that the caller may not expect."""
        full_path, old, new = mount.point + path, before.level(path), after.level(path)
        if path not in after.levels:
            return [f"{holder.label} is now {new} of {full_path} through a grant for a parent folder."] if new else []
        warnings = []
        if path.endswith("*"):
            warnings.append(
                f"{full_path} names one secret, because grants have no wildcards. A folder ends in a slash."
            )
        if reduces_access(old, new):
            warnings.append(f"This reduces the access of {holder.label} to {full_path} from {old} to {new}.")
        engine = mount.engine
        assert isinstance(engine, KvBackend)
        if not is_folder(path) and await engine.children(PrefixView(root_view(req), mount.prefix), path + "/", "", 1):
            warnings.append(f"{full_path} names a single secret. To share the folder, use {full_path}/.")
        warnings += await self._other_access_warnings(req, holder, mount, path, new)
        return warnings

    async def _other_access_warnings(
        self, req: CoreRequest, holder: Holder, mount: Mount, path: str, level: str
    ) -> list[str]:
        """Warn if the holder's policies deny the path, or if they or the grants of groups allow more than ``level``."""
        record, engine = holder.record, mount.engine
        assert isinstance(engine, KvBackend)
        profile = await self._identity.profile(root_view(req), record.id) if isinstance(record, Entity) else None
        if profile is not None:  # without the grants that are being replaced
            profile = replace(profile, entity=replace(profile.entity, grants=()))
        acl = await self._policies.acl(self._store, record.policies, profile)
        full_path, api_path = mount.point + path, mount.point + engine.data_path(path)
        if acl.deny_rules().find(api_path):
            return [f"A policy denies {holder.label} access to {full_path}, which overrides this grant."]
        if level == EDITOR:
            return []
        operation, verb = _BEYOND_LEVEL[level]
        if not acl.allow(operation, api_path).allowed:
            return []
        return [f"{holder.label} can still {verb} {full_path} through a policy or a group. Grants only add access."]
