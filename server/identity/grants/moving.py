"""Moves grants together with their secrets, in the transaction of ``sys/move``, and reports whose access changes.

The grants of one holder follow all together or not at all, because a narrow grant can restrict a wider one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.kv_backend import KvBackend
from ....storage.prefix import PrefixView
from ...access.policy.kv_grants import KvGrant, MountGrants, covers, is_folder, reduces_access
from ...mounts.mounts import Mount
from .following import Relocation
from .holders import MAX_GRANTS, Holder, authorize_granting, grant_path_problem, holders_in, may_see
from .scope import GrantRequest

_MAX_NAMED_HOLDERS: Final = 20


class Location(NamedTuple):
    """A secret or folder in a KV mount."""

    mount: Mount
    engine: KvBackend
    path: str


class GrantMove:
    """Updates grants for a move of secrets from ``source`` to ``target``. ``moved`` maps old names to new ones.

    The result is the same before and after the secrets are moved, so that a dry run can predict it.
    """

    def __init__(self, req: GrantRequest, source: Location, target: Location, moved: Mapping[str, str]) -> None:
        self._req = req
        self._source = source
        self._target = target
        self._moved = moved
        self._old_uuid, self._new_uuid = source.mount.entry.uuid, target.mount.entry.uuid
        self._moved_names = {(self._old_uuid, name) for name in moved}
        self._moved_names |= {(self._new_uuid, name) for name in moved.values()}
        self._relocation = Relocation(req, source.mount, target.mount)
        self._yielder = CooperativeYield()
        self._has_others: dict[tuple[str, str], bool] = {}  # by mount UUID and folder
        self._restriction = ""
        self.moved_count = 0

    async def run(self, *, dry_run: bool) -> list[str]:
        """Move the grants that may follow, and return warnings about the holders whose access changes."""
        losing, gaining = list[Holder](), list[Holder]()
        for holder in [holder async for holder in holders_in(self._req, self._source.mount)]:
            before, path = MountGrants(holder.record.grants, self._old_uuid), self._source.path
            if not (before.level(path) or (is_folder(path) and any(before.inside(path)))):
                continue
            grants = await self._grants_after(holder)
            if grants != holder.record.grants and not dry_run:
                await authorize_granting(self._req, holder)  # for the audit log
                await self._req.tenant.mounts.stored_entry(self._req.root, self._target.mount)  # see ``set_grants``
                await holder.save(self._req, grants=grants)
            changes = await self._level_changes(before, MountGrants(grants, self._new_uuid))
            if any(reduces_access(old, new) for old, new in changes):
                losing.append(holder)
            if any(old and reduces_access(new, old) for old, new in changes):  # a restricting grant no longer applies
                gaining.append(holder)
        warnings = [
            f"The move {effect} the access granted to: {self._describe(holders)}."
            for effect, holders in (("reduces or removes", losing), ("increases", gaining))
            if holders
        ]
        if self._restriction:
            warnings.append(f"Grants stay at the old path, because {self._restriction}.")
        return warnings

    async def _grants_after(self, holder: Holder) -> tuple[KvGrant, ...]:
        """Return all grants that the holder has after the move."""
        source, target, grants = self._source, self._target, holder.record.grants
        moves = {
            grant: KvGrant(self._new_uuid, target.path + grant.path[len(source.path) :], grant.level)
            for grant in grants
            # A grant for a whole mount belongs to that mount.
            if grant.mount == self._old_uuid and grant.path and covers(source.path, grant.path)
        }
        if not moves:
            return grants
        if obstacle := await self._relocation.obstacle(holder, ((old.path, new.path) for old, new in moves.items())):
            self._restriction = self._restriction or obstacle.restriction
            return grants
        result = {(grant.mount, grant.path): grant for grant in grants if grant not in moves}
        for old, new in moves.items():
            if result.setdefault((new.mount, new.path), new) != new or not await self._covers_same(old.path, new.path):
                return grants
        remaining = MountGrants(result.values(), self._old_uuid)
        for old in moves:  # parents first
            # Deleted secrets are not moved. A grant that keeps a wider one from restoring them stays with them too.
            if reduces_access(remaining.level(old.path), old.level) and await self._has_restorable(source, old.path):
                result[old.mount, old.path], remaining.levels[old.path] = old, old.level
        if len(result) > MAX_GRANTS:
            return grants
        self.moved_count += len(moves)
        return tuple(result[key] for key in sorted(result))

    async def _covers_same(self, old: str, new: str) -> bool:
        """Return whether a grant for the path ``new`` covers the same secrets as one for ``old`` did."""
        if not new or grant_path_problem(new) or await self._has_restorable(self._target, new):
            return False
        if old in self._moved:
            return True
        # This is a folder, or a secret that does not exist yet and follows its folder.
        return not (
            await self._has_other_secrets(self._source, old) or await self._has_other_secrets(self._target, new)
        )

    async def _has_restorable(self, location: Location, path: str) -> bool:
        return await location.engine.has_restorable(PrefixView(self._req.root, location.mount.prefix), path)

    async def _has_other_secrets(self, location: Location, path: str) -> bool:
        """Return whether the folder ``path``, or that of the secret ``path``, has secrets that are not being moved."""
        key = uuid, folder = location.mount.entry.uuid, path[: path.rfind("/") + 1]
        if key not in self._has_others:
            self._has_others[key] = False
            async for name in location.engine.names(PrefixView(self._req.root, location.mount.prefix), folder):
                await self._yielder.maybe_yield()
                if (uuid, name) not in self._moved_names:
                    self._has_others[key] = True
                    break
        return self._has_others[key]

    async def _level_changes(self, before: MountGrants, after: MountGrants) -> set[tuple[str, str]]:
        """Return the pairs of old and new access level that occur among the moved secrets."""
        changes = set[tuple[str, str]]()
        for old, new in self._moved.items():
            await self._yielder.maybe_yield()
            changes.add((before.level(old), after.level(new)))
        return changes

    def _describe(self, holders: Sequence[Holder]) -> str:
        """Name the holders whose grants the caller may read, and count the others."""
        named = [holder.label for holder in holders[:_MAX_NAMED_HOLDERS] if may_see(self._req, holder)]
        if unnamed := len(holders) - len(named):
            kind = "user or group" if unnamed == 1 else "users or groups"
            named.append(f"{unnamed} other {kind}" if named else f"{unnamed} {kind}")
        return ", ".join(named)
