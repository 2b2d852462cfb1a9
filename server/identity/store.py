"""The stored identities of a namespace.

    identity/entity/<id>                           an Entity with its aliases
    identity/entity-name/<hash>                    id of the entity with this name
    identity/merged/<id>                           id of the entity into which this one was merged
    identity/alias/<id>                            id of the entity with this alias
    identity/alias-name/<accessor>/<hash>          id of the entity with an alias of this name on this mount
    identity/entity-groups/<id>                    ids of the groups in which the entity is a direct member
    identity/group/<id>                            a Group with its alias
    identity/group-name/<hash>                     id of the group with this name
    identity/group-member/<id>/<entity>            marks a member of a group
    identity/group-alias/<id>                      id of the group with this alias
    identity/group-alias-name/<accessor>/<hash>    id of the group with an alias of this name on this mount
    identity/entity-grants/<mount uuid>/<id>       marks an entity that has KV grants in this mount
    identity/group-grants/<mount uuid>/<id>        the same for a group
    identity/invitation/<id>                       the pending Invitation of an entity
    identity/mfa/...                               login MFA, see mfa/store.py

Names are not case-sensitive. Their keys are hashes, so that names can have any length and any characters.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from ...framework.clock import Clock
from ...framework.errors import PermissionDenied
from ...framework.folder import Folder
from ...framework.messages import NOTHING
from ...framework.storage import ReadView, View
from ...storage.store import Store, Watch, unchanged
from ...storage.transaction import on_commit
from ..mounts.mounts import MountEntry
from .directory import Directory, GroupStore
from .mfa.store import MfaStore
from .records import EXTERNAL, Alias, Entity, Invitation, Profile, new_id

_REMEMBERED = 2000  # number of cached profiles; each also caches a part of its tokens' ACLs

Known = tuple[Profile, list[tuple[str, bytes | None]], Watch]
"""A profile, the stored entries from which it was created, and watches that tell whether they have changed. There are
no watches (empty list) if the entries were read in a transaction."""


class _Recorded:
    """Reads from ``view``, and remembers the entries."""

    def __init__(self, view: ReadView) -> None:
        self.entries: list[tuple[str, bytes | None]] = []
        self._view = view
        self.list = view.list

    async def get(self, key: str) -> bytes | None:
        raw = await self._view.get(key)
        self.entries.append((key, raw))
        return raw


class IdentityStore:
    """Finds the entities of logins, merges and deletes entities. ``prefix`` is that of the namespace's keys. When a
    login creates an entity, ``on_creation`` is called after the commit, with the mount."""

    def __init__(self, prefix: str, clock: Clock, on_creation: Callable[[MountEntry], None]) -> None:
        self.mfa = MfaStore(prefix)
        prefix = f"{prefix}identity/"
        self.entities = Directory(prefix, "entity", "alias", Entity)
        self.groups = GroupStore(prefix)
        self.invitations = Folder(f"{prefix}invitation/", Invitation)
        self._merged = f"{prefix}merged/"
        self._clock = clock
        self._on_creation = on_creation
        self._profiles: dict[str, Known] = {}

    # For requests and logins

    async def profile(self, view: ReadView, entity_id: str) -> Profile | None:
        """The profile of an entity. The result is the same object as long as nothing in it changes.

        None if the entity no longer exists. If it was merged, this is the profile of the entity into which it was
        merged. A transaction may be rolled back, so a profile from one is only used again if its entries are still
        there.
        """
        known, store = self._profiles.get(entity_id), view if isinstance(view, Store) else None
        if known is not None:
            profile, stored, watch = known
            if store is None:
                if all([await view.get(key) is raw for key, raw in stored]):
                    return profile
            else:
                if not watch:
                    watch = store.watch(stored)
                    self._profiles[entity_id] = profile, stored, watch
                if unchanged(watch):
                    return profile
        found, stored = await self._resolve(view, entity_id)
        if found is None:
            self._profiles.pop(entity_id, None)
            return None
        if known is not None and stored == known[1]:
            found = known[0]  # unchanged, but its entries had left the cache
        elif known is None and len(self._profiles) >= _REMEMBERED:
            del self._profiles[next(iter(self._profiles))]
        self._profiles[entity_id] = found, stored, [] if store is None else store.watch(stored)
        return found

    async def _resolve(self, view: ReadView, entity_id: str) -> tuple[Profile | None, list[tuple[str, bytes | None]]]:
        """The profile of an entity, and the entries from which it was created."""
        read = _Recorded(view)
        entity = await self.entities.get(read, entity_id)
        if entity is None and (into := await read.get(self._merged + entity_id)) is not None:
            entity = await self.entities.get(read, into.decode())
        if entity is None:
            return None, read.entries
        direct = await self.groups.of_entity(read, entity.id)
        groups = await self.groups.with_parents(read, direct)
        return Profile.of(entity, groups, direct), read.entries

    async def login(
        self,
        txn: View,
        mount: MountEntry,
        alias_name: str,
        alias_meta: Mapping[str, str] = NOTHING,
        group_aliases: Iterable[str] | None = None,
        custom: Mapping[str, str] = NOTHING,
    ) -> Profile:
        """The entity for ``alias_name`` on ``mount``. It is created if it does not exist, with ``custom`` metadata.

        Updates the metadata of the alias, and the entity's external groups of this mount, unless ``group_aliases`` is
        None. Writes nothing if nothing has changed. Raises PermissionDenied if the entity is disabled.
        """
        profile = await self.owner(txn, mount.accessor, alias_name)
        now = self._clock.time()
        if profile is None:
            alias = Alias(new_id(), alias_name, mount.accessor, now, now, dict(alias_meta), dict(custom))
            entity = Entity(new_id(), await self.entities.free_name(txn), now, now, aliases=(alias,))
            self.entities.save(txn, entity)
            on_commit(txn, lambda: self._on_creation(mount))
        else:
            entity = profile.entity
            if entity.disabled:
                raise PermissionDenied
            # No login can confirm a membership in an external group whose alias was deleted.
            ended = [group.id for group in profile.direct if group.type == EXTERNAL and group.alias is None]
            for id_ in ended:
                await self.groups.leave(txn, id_, entity.id)
            known = profile.aliases.get(mount.accessor)
            if known is not None and known.metadata != alias_meta:
                known = replace(known, metadata=dict(alias_meta), last_update_time=now)
                self.entities.save(txn, entity.holding(known), entity)
            elif group_aliases is None and not ended:
                return profile
        if group_aliases is not None:
            await self.refresh_groups(txn, mount, entity.id, group_aliases)
        profile = await self.profile(txn, entity.id)
        assert profile is not None
        return profile

    async def owner(self, view: ReadView, accessor: str, name: str) -> Profile | None:
        """The entity that has the alias ``name`` on an auth mount."""
        entity = await self.entities.by_alias(view, accessor, name)
        return None if entity is None else await self.profile(view, entity.id)

    async def refresh_groups(self, txn: View, mount: MountEntry, entity_id: str, group_aliases: Iterable[str]) -> None:
        """Set the external groups of an entity for this mount, given their names there."""
        now = await self.groups.of_entity(txn, entity_id)
        named = [await self.groups.by_alias(txn, mount.accessor, name) for name in group_aliases]
        wanted = {group.id for group in named if group is not None}
        for id_ in now:
            group = await self.groups.get(txn, id_)
            if id_ not in wanted and group and group.alias and group.alias.mount_accessor == mount.accessor:
                await self.groups.leave(txn, id_, entity_id)
        for id_ in wanted.difference(now):
            await self.groups.join(txn, id_, entity_id)

    # Changes

    async def delete(self, view: View, entity: Entity) -> None:
        """Delete an entity with its aliases and its memberships. Its tokens become invalid."""
        await self.mfa.move_secrets(view, entity.id)
        for id_ in await self.groups.of_entity(view, entity.id):
            await self.groups.leave(view, id_, entity.id)
        self.invitations.delete(view, entity.id)
        self.entities.remove(view, entity)

    async def merge(self, view: View, into: Entity, other: Entity, kept: Iterable[Alias]) -> Entity:
        """Merge ``other`` into ``into``, with the aliases in ``kept``. Returns the changed ``into``.

        The groups and tokens of ``other`` then belong to ``into``. So do its keys for MFA methods for which ``into``
        has none.
        """
        groups = await self.groups.of_entity(view, other.id)
        await self.mfa.move_secrets(view, other.id, into.id)
        await self.delete(view, other)
        moved = (replace(alias, merged_from=(*alias.merged_from, other.id)) for alias in kept)
        merged = (*into.merged, other.id, *other.merged)
        self.entities.save(view, new := replace(into, aliases=(*into.aliases, *moved), merged=merged), into)
        for id_ in groups:
            await self.groups.join(view, id_, into.id)
        return new
