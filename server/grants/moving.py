"""Moves grants together with their secrets, in the transaction of ``sys/move``.

A grant is moved only if that cannot expose other secrets. Otherwise it stays, and the response lists who loses access.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from ...framework.cooperative_yield import CooperativeYield
from ...framework.kv_backend import KvBackend
from ...storage.prefix import PrefixView
from ..mounts.mounts import Mount
from ..policy.kv_grants import KvGrant, MountGrants, covers, is_folder, reduces_access
from ..requests.request import CoreRequest
from ..requests.subrequests import Subrequests
from .holders import Holder, grant_path_problem, holders_in, may_grant, may_see

_MAX_NAMED_HOLDERS: Final = 20


class Location(NamedTuple):
    """A secret or folder in a KV mount."""

    mount: Mount
    engine: KvBackend
    path: str


class GrantMove:
    """Updates grants after secrets were moved from ``source`` to ``target``. ``moved`` maps old names to new ones."""

    def __init__(self, req: CoreRequest, source: Location, target: Location, moved: Mapping[str, str]) -> None:
        self._req = req
        self._source = source
        self._target = target
        self._moved = moved
        self._new_names = frozenset(moved.values())
        self._yielder = CooperativeYield()
        self._complete: dict[str, bool] = {}  # by the old path of a folder
        self.moved_count = 0

    async def run(self) -> list[str]:
        """Move the grants that can safely be moved, and return warnings about holders that lose access."""
        named, unnamed = list[str](), 0
        for holder in [holder async for holder in holders_in(self._req, self._source.mount)]:
            before = MountGrants(holder.record.grants, self._source.mount.entry.uuid)
            path = self._source.path
            if not (before.level(path) or (is_folder(path) and any(before.inside(path)))):
                continue
            grants = await self._move_grants(holder)
            if await self._loses_access(before, MountGrants(grants, self._target.mount.entry.uuid)):
                if len(named) < _MAX_NAMED_HOLDERS and may_see(self._req, holder):
                    named.append(holder.label)
                else:
                    unnamed += 1
        if unnamed:
            named.append(
                f"{unnamed} {'other ' if named else ''}{'user or group' if unnamed == 1 else 'users or groups'}"
            )
        if not named:
            return []
        return [f"The move reduces or removes the access granted to: {', '.join(named)}."]

    async def _move_grants(self, holder: Holder) -> tuple[KvGrant, ...]:
        """Move the holder's eligible grants to the target, store them, and return all of its grants."""
        source, target = self._source, self._target
        grants = {(grant.mount, grant.path): grant for grant in holder.record.grants}
        for grant in holder.record.grants:
            await self._yielder.maybe_yield()
            if grant.mount != source.mount.entry.uuid or not covers(source.path, grant.path):
                continue
            new = KvGrant(target.mount.entry.uuid, target.path + grant.path[len(source.path) :], grant.level)
            if grants.get((new.mount, new.path), new) == new and await self._may_move_grant(
                holder, grant.path, new.path
            ):
                del grants[grant.mount, grant.path]
                grants[new.mount, new.path] = new
                self.moved_count += 1
        result = tuple(grants[key] for key in sorted(grants))
        if result != holder.record.grants:
            holder.save(self._req, grants=result)
        return result

    async def _may_move_grant(self, holder: Holder, old: str, new: str) -> bool:
        """Return whether a grant can move from path ``old`` to ``new`` without exposing secrets or escalating
        privileges.
        """
        if not old or not new or grant_path_problem(new):  # a grant for a whole mount belongs to that mount
            return False
        if old not in self._moved:  # a folder, or a secret that does not exist yet and follows its folder
            old_folder, new_folder = (path[: path.rfind("/") + 1] for path in (old, new))
            if not await self._moved_completely(old_folder, new_folder):
                return False
        # A grant also covers what is stored later. So a user who may only write to the target must not bring a grant
        # there, and a user whom a narrow grant restricts must not move that grant out of the way.
        return may_grant(self._req, holder) or (
            self._has_full_access(self._source, old) and self._has_full_access(self._target, new)
        )

    async def _moved_completely(self, old: str, new: str) -> bool:
        """Return whether the old folder is empty now, and the new one contains only secrets that were just moved."""
        if old not in self._complete:
            is_empty = not await self._source.engine.children(self._storage(self._source), old, "", 1)
            self._complete[old] = is_empty and await self._has_only_moved_secrets(new)
        return self._complete[old]

    async def _has_only_moved_secrets(self, folder: str) -> bool:
        """Return whether every secret below ``folder`` in the target mount was put there by this move."""
        async for name in self._target.engine.names(self._storage(self._target), folder):
            await self._yielder.maybe_yield()
            if name not in self._new_names:
                return False
        return True

    def _storage(self, location: Location) -> PrefixView:
        return PrefixView(self._req.root, location.mount.prefix)

    def _has_full_access(self, location: Location, path: str) -> bool:
        """Return whether the caller can read and change a secret, or every secret that a folder could contain."""
        req, api_path = self._req, location.mount.point + location.engine.data_path(path)
        if req.permissions.expires_at is not None:  # a grant never expires, so it would outlive these permissions
            return False
        if is_folder(path):
            if not req.permissions.is_uniform(req.tenant.acl_path(req.caller, api_path)):
                return False
            api_path += "any"
        decisions = [Subrequests(req).decision(op, api_path) for op in ("read", "create", "update", "delete")]
        return all(decision is not None and decision.allowed and not decision.conditional for decision in decisions)

    async def _loses_access(self, before: MountGrants, after: MountGrants) -> bool:
        """Return whether any moved secret has a lower access level after the move than before."""
        for old, new in self._moved.items():
            await self._yielder.maybe_yield()
            if reduces_access(before.level(old), after.level(new)):
                return True
        return False
