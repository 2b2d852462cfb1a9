"""Moves grants together with their secrets, in the transaction of ``sys/move``, and reports whose access changes.

The grants of one holder follow all together, because a narrow grant can restrict a wider one. If they cannot, they all
stay, and those that restrict the holder at the new path are copied there.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView
from ....framework.toolkit.kv_backend import KvBackend
from ....storage.physical.listing import prefix_end
from ...access.policy.kv_grants import KvGrant, MountGrants, covers, is_folder, reduces_access
from ...access.policy.samples import OTHER
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Mount
from .comparison import Comparison, Place, TooComplex, Transition
from .following import lost_restriction, outermost
from .holders import MAX_GRANTS, Holder, Holders, grant_path_problem, may_grant, may_see

_MAX_NAMED_HOLDERS: Final = 20


class Location(NamedTuple):
    """A secret or folder in a KV mount."""

    mount: Mount
    engine: KvBackend
    storage: ReadView
    path: str


class GrantMove:
    """Updates grants for a move of secrets from ``source`` to ``target``. ``moved`` maps old names to new ones.

    The result is the same before and after the secrets are moved, so that a dry run can predict it.
    """

    def __init__(
        self, holders: Holders, req: CoreRequest, source: Location, target: Location, moved: Mapping[str, str]
    ) -> None:
        self._holders, self._req = holders, req
        self._source = source
        self._target = target
        self._moved = moved
        self._old_uuid, self._new_uuid = source.mount.entry.uuid, target.mount.entry.uuid
        self._moved_names = {(self._old_uuid, name) for name in moved}
        self._moved_names |= {(self._new_uuid, name) for name in moved.values()}
        self._old_names = sorted(moved)
        self._comparison = Comparison(holders, req)
        self._yielder = CooperativeYield()
        self._has_others: dict[tuple[str, str], bool] = {}  # by mount UUID and folder
        self._restriction = ""
        self._outcomes: list[tuple[Holder, MountGrants, MountGrants]] = []  # the grants before and after ``run``
        self.moved_count = 0

    async def run(self, *, dry_run: bool) -> list[str]:
        """Move the grants that may follow, and return warnings about the holders whose access changes."""
        losing, gaining = list[Holder](), list[Holder]()
        for holder in await self._affected_holders():
            before = MountGrants(holder.record.grants, self._old_uuid)
            grants = await self._grants_after(holder)
            if grants != holder.record.grants and not dry_run:
                await self._holders.save_moved(self._req, holder, grants, self._target.mount)
            after = MountGrants(grants, self._new_uuid)
            self._outcomes.append((holder, before, after))
            changes = await self._level_changes(before, after)
            if any(reduces_access(old, new) for old, new in changes):
                losing.append(holder)
            if await self._gains_access(holder, before, after, changes):
                gaining.append(holder)
        warnings = [
            f"The move {effect} the access granted to: {self._describe(holders)}."
            for effect, holders in (("reduces or removes", losing), ("increases", gaining))
            if holders
        ]
        if self._restriction:
            warnings.append(f"Grants stay at the old path, because {self._restriction}.")
        return warnings

    async def would_expose(self, deleted: Mapping[str, Sequence[float]]) -> bool:
        """Return whether anybody might gain access to deleted secrets if these followed. Call ``run`` first.

        ``deleted`` has the times of the deletions by the old name.
        """
        if self._req.namespace.path:  # The policies of its ancestors apply too, and are out of reach here.
            return True
        no_grants = MountGrants((), self._old_uuid)
        places = (Place(each.mount, each.path, no_grants) for each in (self._source, self._target))
        try:
            if await self._comparison.policies_distinguish(*places):
                return True
        except TooComplex:
            return True
        moved = {old: self._target.path + old.removeprefix(self._source.path) for old in deleted}
        move = GrantMove(self._holders, self._req, self._source, self._target, moved)
        for holder, before, after in self._outcomes:
            if await move._gains_access(holder, before, after, await move._level_changes(before, after)):
                return True
            for old, times in deleted.items():
                await self._yielder.maybe_yield()
                if any(after.readable_since(moved[old]) <= time < before.readable_since(old) for time in times):
                    return True
        return False

    async def warnings_for_copy(self) -> list[str]:
        """Warn about the holders who have more access to a copy than to its original. No grant follows a copy."""
        gaining = list[Holder]()
        for holder in await self._affected_holders():
            before, after = (MountGrants(holder.record.grants, uuid) for uuid in (self._old_uuid, self._new_uuid))
            if await self._gains_access(holder, before, after, await self._level_changes(before, after)):
                gaining.append(holder)
        return [f"The copy increases the access granted to: {self._describe(gaining)}."] if gaining else []

    async def _gains_access(
        self, holder: Holder, before: MountGrants, after: MountGrants, changes: set[tuple[str, str]]
    ) -> bool:
        is_raised = any(reduces_access(new, old) for old, new in changes)
        # A policy may have restricted the holder only at the old path.
        return is_raised or (any(map(all, changes)) and await self._escapes_policy(holder, before, after))

    async def _affected_holders(self) -> list[Holder]:
        """Return the holders who have a grant that applies at the source or the target, or inside one of them."""
        affected: dict[str, Holder] = {}
        for location in (self._source, self._target):
            async for holder in self._holders.in_mount(self._req, location.mount):
                grants, path = MountGrants(holder.record.grants, location.mount.entry.uuid), location.path
                if grants.level(path) or (is_folder(path) and any(grants.inside(path))):
                    affected[holder.record.id] = holder
        return sorted(affected.values(), key=lambda holder: holder.label)

    async def _grants_after(self, holder: Holder) -> tuple[KvGrant, ...]:
        source, target, grants = self._source, self._target, holder.record.grants
        moves = {
            grant: replace(grant, mount=self._new_uuid, path=target.path + grant.path[len(source.path) :])
            for grant in grants
            # A grant for a whole mount belongs to that mount.
            if grant.mount == self._old_uuid and grant.path and covers(source.path, grant.path)
        }
        if not moves or not may_grant(self._req, holder):
            return grants
        result = {(grant.mount, grant.path): grant for grant in grants if grant not in moves}
        possible = [
            new
            for old, new in moves.items()
            if result.setdefault((new.mount, new.path), new).level == new.level
            and await self._covers_same(old.path, new.path)
        ]
        remaining = MountGrants(result.values(), self._old_uuid)
        for old in moves:  # parents first
            # Deleted secrets may stay behind. A grant that keeps a wider one from restoring them stays too.
            if reduces_access(remaining.level(old.path), old.level) and await self._has_restorable(source, old.path):
                result[old.mount, old.path], remaining.levels[old.path] = old, old.level
        followed = tuple(result[key] for key in sorted(result))
        if len(possible) < len(moves):
            self._restriction = self._restriction or "they would not cover the same secrets at the new one"
        if len(possible) < len(moves) or len(followed) > MAX_GRANTS or await self._widens(holder, moves, followed):
            return self._with_restricting(grants, possible)
        self.moved_count += len(moves)
        return followed

    async def _widens(self, holder: Holder, moves: Mapping[KvGrant, KvGrant], followed: Sequence[KvGrant]) -> bool:
        """Return whether the grants ``followed`` would allow more than the holder has now, and record the reason."""
        before, after = MountGrants(holder.record.grants, self._old_uuid), MountGrants(followed, self._new_uuid)
        standing = MountGrants(holder.record.grants, self._new_uuid)
        paths = {old.path: new.path for old, new in moves.items()}
        changes = [
            Transition(Place(self._source.mount, path, before), Place(self._target.mount, paths[path], after), standing)
            for path in outermost(paths)
        ]
        reason = await lost_restriction(self._comparison, holder, changes)
        self._restriction = self._restriction or reason
        return bool(reason)

    def _with_restricting(self, grants: tuple[KvGrant, ...], candidates: Sequence[KvGrant]) -> tuple[KvGrant, ...]:
        """Add the ``candidates`` that keep a wider grant from applying to the moved secrets. They add no access."""
        standing = MountGrants(grants, self._new_uuid)
        unused = (new for new in candidates if new.path not in standing.levels)
        within = [new for new in unused if not reduces_access(new.level, standing.level(new.path))]
        if all(new.level == standing.level(new.path) for new in within) or len(grants) + len(within) > MAX_GRANTS:
            return grants
        within = [replace(new, since=standing.by_path[standing.deciding_path(new.path) or ""].since) for new in within]
        return tuple(sorted([*grants, *within], key=lambda grant: (grant.mount, grant.path)))

    async def _escapes_policy(self, holder: Holder, before: MountGrants, after: MountGrants) -> bool:
        """Return whether a secret that stays shared with the holder leaves a rule that restricted the grant."""
        source, target = self._source, self._target
        change = Transition(
            Place(source.mount, source.path, before),
            Place(target.mount, target.path, after),
            MountGrants((), self._new_uuid),
            concerns=lambda sample: bool(before.level(sample)) and self._may_be_moved(sample),
        )
        return bool(await lost_restriction(self._comparison, holder, [change]))

    def _may_be_moved(self, sample: str) -> bool:
        """Return whether a sample name can stand for one of the moved secrets."""
        prefix, other, _ = sample.partition(OTHER)
        index = bisect_left(self._old_names, prefix)
        following = self._old_names[index : index + 1]
        return any(name.startswith(prefix) if other else covers(sample, name) for name in following)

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
        return await location.engine.has_restorable(location.storage, path)

    async def _has_other_secrets(self, location: Location, path: str) -> bool:
        """Return whether the folder ``path``, or that of the secret ``path``, has secrets that are not being moved."""
        key = uuid, folder = location.mount.entry.uuid, path[: path.rfind("/") + 1]
        if key not in self._has_others:
            self._has_others[key] = False
            async for name in location.engine.names(location.storage, folder):
                await self._yielder.maybe_yield()
                if (uuid, name) not in self._moved_names:
                    self._has_others[key] = True
                    break
        return self._has_others[key]

    async def _level_changes(self, before: MountGrants, after: MountGrants) -> set[tuple[str, str]]:
        """Return the pairs of old and new access level that occur among the moved secrets."""
        await self._yielder.maybe_yield()
        source, target, names = self._source.path, self._target.path, self._old_names
        # In the sorted names, a level can only change where the secrets of a grant begin or end. The first name after
        # each such boundary therefore stands for all names up to the next one.
        starts = {0}
        for path in (*before.inside(source), *(source + path[len(target) :] for path in after.inside(target))):
            end = bisect_left(names, prefix_end(path)) if is_folder(path) else bisect_right(names, path)
            starts |= {bisect_left(names, path), end}
        samples = (names[start] for start in starts if start < len(names))
        return {(before.level(old), after.level(self._moved[old])) for old in samples}

    def _describe(self, holders: Sequence[Holder]) -> str:
        """Name the holders whose grants the caller may read, and count the others."""
        named = [holder.label for holder in holders[:_MAX_NAMED_HOLDERS] if may_see(self._req, holder)]
        if unnamed := len(holders) - len(named):
            kind = "user or group" if unnamed == 1 else "users or groups"
            named.append(f"{unnamed} other {kind}" if named else f"{unnamed} {kind}")
        return ", ".join(named)
