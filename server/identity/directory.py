"""The stored entities and groups of a namespace, and who belongs to the groups. ``store.py`` shows the keys."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace
from typing import TypeVar

import orjson

from ...framework.folder import Folder
from ...framework.slices import Slices
from ...framework.storage import ReadView, View
from ...storage.store import ATTEMPTS, Store, Transaction
from .records import Entity, Group, name_key

T = TypeVar("T", bound=Entity | Group)
_STEP = 100  # members that are removed in one transaction


class Directory(Folder[T]):
    """The entities or the groups of a namespace, by id. ``prefix`` is that of the keys of identity.

    Names, and pairs of mount and alias name, are unique. Callers must check this before they save.
    """

    def __init__(self, prefix: str, kind: str, aliases: str, record: type[T]) -> None:
        super().__init__(f"{prefix}{kind}/", record)
        self.kind, self._names, self._merged = kind, f"{prefix}{kind}-name/", f"{prefix}merged/"
        self._aliases, self._alias_names = f"{prefix}{aliases}/", f"{prefix}{aliases}-name/"
        self._grants = f"{prefix}{kind}-grants/"

    async def find(self, view: ReadView, id_: str, name: str) -> T | None:
        """By the name, if there is one, else by the id."""
        return await (self.by_name(view, name) if name else self.get(view, id_))

    async def by_name(self, view: ReadView, name: str) -> T | None:
        return await self._follow(view, self._names + name_key(name))

    async def by_alias(self, view: ReadView, accessor: str, name: str) -> T | None:
        return await self._follow(view, f"{self._alias_names}{accessor}/{name_key(name)}")

    async def by_alias_id(self, view: ReadView, id_: str) -> T | None:
        return await self._follow(view, self._aliases + id_)

    async def _follow(self, view: ReadView, pointer: str) -> T | None:
        raw = await view.get(pointer)
        return None if raw is None else await self.get(view, raw.decode())

    async def free_name(self, view: ReadView) -> str:
        while True:
            name = f"{self.kind}_{secrets.token_hex(4)}"
            if await view.get(self._names + name_key(name)) is None:
                return name

    def save(self, view: View, new: T, old: T | None = None) -> None:
        """Store an entity or group, and what points to it. ``old`` is the previous version."""
        self.put(view, new.id, new)
        before, after = set() if old is None else self._pointers(old), self._pointers(new)
        for pointer in before - after:
            view.delete(pointer)
        for pointer in after - before:
            view.put(pointer, new.id.encode())

    def remove(self, view: View, record: T) -> None:
        self.delete(view, record.id)
        for pointer in self._pointers(record):
            view.delete(pointer)

    async def with_grants(self, view: ReadView, mount: str) -> AsyncIterator[T]:
        """Yield the entities or groups that have KV grants in the mount with this UUID."""
        for id_ in await view.list(f"{self._grants}{mount}/"):
            record = await self.get(view, id_)
            # An older node may have changed or deleted the record without updating this index.
            if record is not None and any(grant.mount == mount for grant in record.grants):
                yield record

    async def delete_grants(self, store: Store, mount: str) -> None:
        """Delete all KV grants in the mount with this UUID, in transactions of limited size."""
        folder = f"{self._grants}{mount}/"

        async def step(txn: Transaction) -> bool:
            ids = await txn.list(folder, limit=_STEP)
            for id_ in ids:
                if (record := await self.get(txn, id_)) is not None:
                    kept = tuple(grant for grant in record.grants if grant.mount != mount)
                    self.save(txn, replace(record, grants=kept), record)
                txn.delete(folder + id_)
            return bool(ids)

        while await store.run(step):
            pass

    def _pointers(self, record: T) -> set[str]:
        """The keys that have the id of an entity or group as their value."""
        found = {self._names + name_key(record.name), *(self._merged + id_ for id_ in record.merged)}
        found |= {f"{self._grants}{grant.mount}/{record.id}" for grant in record.grants}
        for alias in record.aliases:
            found |= {self._aliases + alias.id, f"{self._alias_names}{alias.mount_accessor}/{name_key(alias.name)}"}
        return found


class GroupStore(Directory[Group]):
    def __init__(self, prefix: str) -> None:
        super().__init__(prefix, "group", "group-alias", Group)
        self._groups_of, self._members = f"{prefix}entity-groups/", f"{prefix}group-member/"

    async def of_entity(self, view: ReadView, entity_id: str) -> list[str]:
        """Ids of the groups in which an entity is a direct member."""
        raw = await view.get(self._groups_of + entity_id)
        ids: list[str] = [] if raw is None else orjson.loads(raw)
        return ids

    async def members(self, view: ReadView, group_id: str) -> list[str]:
        return list(await view.list(f"{self._members}{group_id}/"))

    async def join(self, view: View, group_id: str, entity_id: str) -> None:
        ids = await self.of_entity(view, entity_id)
        if group_id not in ids:
            view.put(self._groups_of + entity_id, orjson.dumps(sorted([*ids, group_id])))
            view.put(f"{self._members}{group_id}/{entity_id}", b"")

    async def leave(self, view: View, group_id: str, entity_id: str) -> None:
        left = [id_ for id_ in await self.of_entity(view, entity_id) if id_ != group_id]
        if left:
            view.put(self._groups_of + entity_id, orjson.dumps(left))
        else:
            view.delete(self._groups_of + entity_id)
        view.delete(f"{self._members}{group_id}/{entity_id}")

    async def end_memberships(self, store: Store, accessor: str) -> None:
        """Remove all members of the external groups of a deleted mount, in steps of limited size."""
        folder = f"{self._alias_names}{accessor}/"

        async def step(txn: Transaction, name: str) -> bool:
            pointer = await txn.get(folder + name)
            if pointer is None:  # the group has a new alias
                return False
            group_id = pointer.decode()
            members = await txn.list(f"{self._members}{group_id}/", limit=_STEP)
            for id_ in members:
                await self.leave(txn, group_id, id_)
            return bool(members)

        for name in await store.list(folder):
            while await store.run(step, ATTEMPTS, name):
                pass

    async def fill(self, view: View, group_id: str, wanted: set[str]) -> None:
        """Set the members of a group to ``wanted``, the ids of existing entities."""
        present, slices = set(await self.members(view, group_id)), Slices()
        for id_ in sorted(present ^ wanted):
            await slices.next()
            await (self.join if id_ in wanted else self.leave)(view, group_id, id_)

    async def dissolve(self, view: View, group: Group) -> None:
        """Delete a group, and remove it from its members, member groups and parent groups."""
        await self.fill(view, group.id, set())
        for id_ in group.member_groups:
            if (below := await self.get(view, id_)) is not None:
                self.save(view, replace(below, parents=_without(below.parents, group.id)), below)
        for id_ in group.parents:
            if (above := await self.get(view, id_)) is not None:
                self.save(view, replace(above, member_groups=_without(above.member_groups, group.id)), above)
        self.remove(view, group)

    async def nest(self, view: View, group: Group, member_groups: tuple[str, ...]) -> Group:
        """Set the member groups of ``group``. They must exist, and must not contain ``group`` themselves."""
        for id_ in {*group.member_groups, *member_groups}:
            below = await self.get(view, id_)
            if below is not None and (id_ in member_groups) != (group.id in below.parents):
                parents = _without(below.parents, group.id)
                if id_ in member_groups:
                    parents = tuple(sorted([*parents, group.id]))
                self.save(view, replace(below, parents=parents, modify_index=below.modify_index + 1), below)
        return replace(group, member_groups=member_groups)

    async def with_parents(self, view: ReadView, ids: Iterable[str]) -> dict[str, Group]:
        """These groups and their direct and indirect parents, by id."""
        groups: dict[str, Group] = {}
        waiting = list(ids)
        for id_ in waiting:  # grows during the loop
            if id_ not in groups and (group := await self.get(view, id_)) is not None:
                groups[id_] = group
                waiting += group.parents
        return groups


def _without(ids: tuple[str, ...], id_: str) -> tuple[str, ...]:
    return tuple(each for each in ids if each != id_)
