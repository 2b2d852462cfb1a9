"""Storage and indexes for the entities, groups and group memberships of a namespace. See ``store.py`` for the key
layout.
"""

import secrets
from bisect import bisect_left
from collections import Counter
from collections.abc import AsyncIterator, Container, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import override

import orjson

from ....common.errors import DamagedEntry
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.problems import Problems
from ....framework.storage import ReadView, View
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import get_intact
from ...access.requests.area import Area
from ...mounts.layout import Namespace
from ...mounts.mounts import MountEntry
from .email_addresses import EmailAddresses
from .records import Entity, Group, exact_name_key, name_key

_BATCH_SIZE = 100  # members or grant records that are removed per transaction


class Directory[T: Entity | Group](Folder[T]):
    """The entities or the groups of a namespace, stored by ID and indexed by name and alias.

    ``prefix`` is the storage prefix of the identity store. Names must be unique, as must pairs of mount and alias name.
    Callers must check this before they save a record.
    """

    def __init__(self, prefix: str, kind: str, aliases: str, record: type[T]) -> None:
        super().__init__(f"{prefix}{kind}/", record)
        self.kind, self._names, self._merged = kind, f"{prefix}{kind}-name/", f"{prefix}merged/"
        self._aliases, self._alias_names = f"{prefix}{aliases}/", f"{prefix}{aliases}-name/"
        self._grants = f"{prefix}{kind}-grants/"

    async def find(self, view: ReadView, id_: str, name: str) -> T | None:
        """Find a record by name if ``name`` is not empty, and by ID otherwise."""
        return await (self.by_name(view, name) if name else self.get(view, id_))

    async def by_name(self, view: ReadView, name: str) -> T | None:
        return await self._get_by_index(view, self._names + name_key(name))

    async def by_alias(self, view: ReadView, accessor: str, name: str, mount: MountEntry | None = None) -> T | None:
        """Return the record that has the alias ``name`` on the mount with this accessor, or None.

        If no alias has exactly this name, one that differs in case counts, unless ``mount`` distinguishes the two.
        """
        shared_key, exact_key = self.alias_name_keys(accessor, name)
        record = await self._get_by_index(view, exact_key)
        # The entry can be stale, so the record decides whether the alias still has this name.
        if record is not None and name in alias_names(record, accessor):
            return record
        record = await self._get_by_index(view, shared_key)
        if record is None or mount is None:
            return record
        names = map(mount.canonical_alias, alias_names(record, accessor))
        return record if mount.canonical_alias(name) in names else None

    async def alias_accessors(self, view: ReadView) -> list[str]:
        """Return the accessors of the mounts that have aliases, including mounts that no longer exist."""
        return [folder.removesuffix("/") for folder in await view.list(self._alias_names)]

    async def on_mount(self, view: ReadView, accessor: str) -> AsyncIterator[T]:
        """Yield the record of each alias on a mount."""
        prefix, yielder = f"{self._alias_names}{accessor}/", CooperativeYield()
        for name in await view.list(prefix):
            await yielder.maybe_yield()
            if (record := await self._get_by_index(view, prefix + name)) is not None:
                yield record

    async def by_alias_id(self, view: ReadView, id_: str) -> T | None:
        return await self._get_by_index(view, self._aliases + id_)

    async def _get_by_index(self, view: ReadView, index_key: str) -> T | None:
        """Return the record whose ID is stored under ``index_key``, or None."""
        raw = await view.get(index_key)
        return None if raw is None else await self.get(view, raw.decode())

    async def generate_name(self, view: ReadView) -> str:
        while True:
            name = f"{self.kind}_{secrets.token_hex(4)}"
            if await view.get(self._names + name_key(name)) is None:
                return name

    async def save(self, view: View, new: T, old: T | None = None) -> None:
        """Store an entity or group and update its index entries. ``old`` is the previous version."""
        self.put(view, new.id, new)
        before, after = set() if old is None else self.index_keys(old), self.index_keys(new)
        await self._unlink(view, new.id, before - after)
        await self._link(view, new, after - before)

    async def remove(self, view: View, record: T) -> None:
        """Delete an entity or group and its index entries."""
        self.delete(view, record.id)
        await self._unlink(view, record.id, self.index_keys(record))

    async def take_over_index(self, view: View, record: T, removed: T) -> None:
        """Point the index entries that ``removed`` had taken from ``record``, while that was damaged, back to it."""
        await self._link(view, record, self.index_keys(record) & self.index_keys(removed))

    async def _link(self, view: View, record: T, index_keys: set[str]) -> None:
        """Write these index entries of a record, but only one of the two for the name of an alias.

        Names that differ only in case share an entry. The first alias takes it, and any other gets the entry for its
        exact name. The index thus needs no conversion when a mount becomes case-sensitive.
        """
        for alias in record.aliases:
            keys = shared_key, exact_key = self.alias_name_keys(alias.mount_accessor, alias.name)
            if not index_keys.isdisjoint(keys):
                holder = await self._get_by_index(view, shared_key)
                used, unused = keys if holder is None or holder.id == record.id else (exact_key, shared_key)
                if await view.get(unused) == record.id.encode():
                    view.delete(unused)
                index_keys = (index_keys - {unused}) | {used}
        for index_key in index_keys:
            view.put(index_key, record.id.encode())

    def alias_name_keys(self, accessor: str, name: str) -> tuple[str, str]:
        folder = f"{self._alias_names}{accessor}/"
        return folder + name_key(name), folder + exact_name_key(name)

    async def _unlink(self, view: View, id_: str, index_keys: Iterable[str]) -> None:
        """Delete index entries of a record, except those that another has taken while the record was damaged."""
        for index_key in index_keys:
            if await get_intact(view, index_key) in (id_.encode(), None):
                view.delete(index_key)

    async def with_grants(self, view: ReadView, mount: str) -> AsyncIterator[T]:
        """Yield the entities or groups that have KV grants in the mount with this UUID."""
        for id_ in await view.list(f"{self._grants}{mount}/"):
            record = await self.get(view, id_)
            # The index can be stale, so the record decides.
            if record is not None and any(grant.mount == mount for grant in record.grants):
                yield record

    async def delete_grants(self, area: Area, mount: str) -> None:
        """Delete all KV grants in the mount with this UUID, in transactions of limited size."""
        prefix = f"{self._grants}{mount}/"

        async def delete_batch(txn: View) -> bool:
            ids = await txn.list(prefix, limit=_BATCH_SIZE)
            for id_ in ids:
                if (record := await self.get(txn, id_)) is not None:
                    remaining = tuple(grant for grant in record.grants if grant.mount != mount)
                    await self.save(txn, replace(record, grants=remaining), record)
                txn.delete(prefix + id_)
            return bool(ids)

        while await area.run(delete_batch):
            pass

    def index_keys(self, record: Entity | Group) -> set[str]:
        """Return the keys of a record's index entries, with both of those that the name of an alias can have."""
        keys = {self._names + name_key(record.name), *(self._merged + id_ for id_ in record.merged)}
        keys |= {f"{self._grants}{grant.mount}/{record.id}" for grant in record.grants}
        for alias in record.aliases:
            keys |= {self._aliases + alias.id, *self.alias_name_keys(alias.mount_accessor, alias.name)}
        return keys


class EntityStore(Directory[Entity]):
    def __init__(self, namespace: Namespace, problems: Problems) -> None:
        super().__init__(f"{namespace.prefix}identity/", "entity", "alias", Entity)
        self.emails = EmailAddresses(namespace, Folder(self.path, Entity), problems)  # without a reference cycle

    @override
    async def save(self, view: View, new: Entity, old: Entity | None = None) -> None:
        await super().save(view, new, old)
        await self.emails.update(view, new, old)

    @override
    async def remove(self, view: View, record: Entity) -> None:
        await super().remove(view, record)
        await self.emails.update(view, None, record)


class GroupStore(Directory[Group]):
    def __init__(self, prefix: str) -> None:
        super().__init__(prefix, "group", "group-alias", Group)
        self._groups_of, self._members = f"{prefix}entity-groups/", f"{prefix}group-member/"
        self._suspended = f"{prefix}suspended-groups/"

    async def direct_group_ids(self, view: ReadView, entity_id: str) -> list[str]:
        raw = await view.get(self._groups_of + entity_id)
        ids: list[str] = [] if raw is None else orjson.loads(raw)
        return ids

    async def suspended_group_ids(self, view: ReadView, entity_id: str) -> set[str]:
        """Return the groups that an entity has lost with their auth mount. Some may have been deleted since."""
        return set(orjson.loads(await view.get(self._suspended + entity_id) or b"[]"))

    def set_suspended(self, view: View, entity_id: str, group_ids: set[str]) -> None:
        if group_ids:
            view.put(self._suspended + entity_id, orjson.dumps(sorted(group_ids)))
        else:
            view.delete(self._suspended + entity_id)

    async def members(self, view: ReadView, group_id: str) -> list[str]:
        return list(await view.list(f"{self._members}{group_id}/"))

    async def member_counts(self, area: Area, group_ids: Container[str]) -> Counter[str]:
        """Count the member entities of all groups, which have these IDs. Raises StorageDamaged."""
        names = await area.list_tree(self._members)
        counts = Counter([name.partition("/")[0] for name in names])
        for group_id in counts:
            if group_id not in group_ids:
                # This may be the marker of another group, with a flipped bit in its key. It then does not decrypt.
                await area.committed.get(self._members + names[bisect_left(names, group_id)])
        return counts

    async def effective_members(self, view: ReadView, group_id: str) -> set[str]:
        """Return the entities that get a group's policies. This reads the groups of every entity."""
        members, yielder = set(), CooperativeYield()
        for entity_id in await view.list(self._groups_of):
            if group_id in await self.direct_group_ids(view, entity_id):
                members.add(entity_id)
            await yielder.maybe_yield()
        return members

    async def add_member(self, view: View, group_id: str, entity_id: str) -> None:
        """Add an entity to a group, in both membership indexes."""
        ids = await self.direct_group_ids(view, entity_id)
        if group_id not in ids:
            view.put(self._groups_of + entity_id, orjson.dumps(sorted([*ids, group_id])))
        view.put(f"{self._members}{group_id}/{entity_id}", b"")

    async def remove_member(self, view: View, group_id: str, entity_id: str) -> None:
        remaining = [id_ for id_ in await self.direct_group_ids(view, entity_id) if id_ != group_id]
        if remaining:
            view.put(self._groups_of + entity_id, orjson.dumps(remaining))
        else:
            view.delete(self._groups_of + entity_id)
        view.delete(f"{self._members}{group_id}/{entity_id}")

    async def leave_all(self, view: View, entity_id: str) -> None:
        try:
            ids = await self.direct_group_ids(view, entity_id)
        except DamagedEntry:
            ids = await self.names(view)
        for id_ in ids:
            view.delete(f"{self._members}{id_}/{entity_id}")
        view.delete(self._groups_of + entity_id)
        view.delete(self._suspended + entity_id)

    async def suspend_mount_memberships(self, area: Area, accessor: str) -> None:
        """Remove all members from the external groups of a disabled mount, in transactions of limited size.

        The groups' restrictions keep applying to them, see ``Profile.suspended``.
        """
        prefix = f"{self._alias_names}{accessor}/"

        async def remove_batch(txn: View, name: str) -> bool:
            raw_id = await txn.get(prefix + name)
            if raw_id is None:  # the group has a new alias
                return False
            group_id = raw_id.decode()
            members = await txn.list(f"{self._members}{group_id}/", limit=_BATCH_SIZE)
            for id_ in members:
                await self.remove_member(txn, group_id, id_)
                with suppress(DamagedEntry):  # It stays, and denies all requests of the entity.
                    self.set_suspended(txn, id_, await self.suspended_group_ids(txn, id_) | {group_id})
            return bool(members)

        for name in await area.committed.list(prefix):
            while await area.run(partial(remove_batch, name=name)):
                pass

    async def set_members(self, view: View, group_id: str, current_ids: set[str], entity_ids: set[str]) -> None:
        """Replace the members ``current_ids`` of a group. All of ``entity_ids`` must exist."""
        yielder = CooperativeYield()
        for id_ in sorted(current_ids ^ entity_ids):
            await yielder.maybe_yield()
            await (self.add_member if id_ in entity_ids else self.remove_member)(view, group_id, id_)

    async def delete_group(self, view: View, group: Group) -> None:
        """Delete a group, and remove it from its members, member groups and parent groups."""
        await self.set_members(view, group.id, set(await self.members(view, group.id)), set())
        for id_ in group.member_groups:
            if (child := await self.get(view, id_)) is not None:
                await self.save(view, replace(child, parents=_without(child.parents, group.id)), child)
        for id_ in group.parents:
            if (parent := await self.get(view, id_)) is not None:
                await self.save(view, replace(parent, member_groups=_without(parent.member_groups, group.id)), parent)
        await self.remove(view, group)

    async def set_member_groups(self, view: View, group: Group, member_groups: tuple[str, ...]) -> Group:
        """Update the ``parents`` of added and removed member groups, and return ``group`` with its new member groups.

        The caller must save the result. The member groups must exist, and must not contain ``group`` themselves.
        """
        for id_ in {*group.member_groups, *member_groups}:
            child = await self.get(view, id_)
            if child is not None and (id_ in member_groups) != (group.id in child.parents):
                parents = _without(child.parents, group.id)
                if id_ in member_groups:
                    parents = tuple(sorted([*parents, group.id]))
                await self.save(view, replace(child, parents=parents, modify_index=child.modify_index + 1), child)
        return replace(group, member_groups=member_groups)

    async def with_parents(self, view: ReadView, ids: Iterable[str]) -> dict[str, Group]:
        """Return these groups and all their ancestors, by ID."""
        groups: dict[str, Group] = {}
        queue = list(ids)
        for id_ in queue:  # grows during the loop
            if id_ not in groups and (group := await self.get(view, id_)) is not None:
                groups[id_] = group
                queue += group.parents
        return groups


def alias_names(record: Entity | Group, accessor: str) -> list[str]:
    """Return a record's names on a mount. An entity that was adopted from Vault can have several."""
    return [alias.name for alias in record.aliases if alias.mount_accessor == accessor]


def _without(ids: tuple[str, ...], id_: str) -> tuple[str, ...]:
    return tuple(other for other in ids if other != id_)
