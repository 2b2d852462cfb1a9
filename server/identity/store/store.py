"""The stored identities of a namespace.

    identity/entity/<id>                           an Entity with its aliases
    identity/entity-name/<hash>                    id of the entity with this name
    identity/merged/<id>                           id of the entity into which this one was merged
    identity/alias/<id>                            id of the entity with this alias
    identity/alias-name/<accessor>/<hash>          id of the entity with an alias of this name on this mount
    identity/entity-groups/<id>                    ids of the groups in which the entity is a direct member
    identity/suspended-groups/<id>                 ids of the groups that the entity has lost with their auth mount
    identity/email..., identity/shared-email/...   see email_addresses.py
    identity/group/<id>                            a Group with its alias
    identity/group-name/<hash>                     id of the group with this name
    identity/group-member/<id>/<entity>            marks a member of a group
    identity/group-alias/<id>                      id of the group with this alias
    identity/group-alias-name/<accessor>/<hash>    id of the group with an alias of this name on this mount
    identity/entity-grants/<mount uuid>/<id>       marks an entity that has KV grants in this mount
    identity/group-grants/<mount uuid>/<id>        the same for a group
    identity/invitation/<id>                       the pending Invitation of an entity
    identity/issued-join-codes/<id>                see issued_join_codes.py
    identity/refresh-...                           OIDC refresh tokens, see refresh_grants.py
    identity/former-login...                       see former_logins.py
    identity/generation/...                        see generations.py
    identity/machine-certificates/<id>/<alias id>  see credentials/machine_certificates.py
    identity/machine-report/<alias id>             see machines/reports.py
    identity/passkey...                            passkeys, see passkey_records.py
    identity/mfa/...                               login MFA, see mfa_records.py

The keys for names are hashes, so that names can have any length and any characters. Only the names of aliases can be
case-sensitive (see ``Directory._link``).
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from ....common.clock import Clock
from ....common.errors import DamagedEntry, PermissionDenied, existing
from ....framework.messages import NOTHING
from ....framework.recent_cache import RecentCache
from ....framework.storage import ReadView, View
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.restricted import unrestricted
from ....storage.transactions.store import Store, Watch, unchanged
from ....storage.transactions.transaction import on_commit
from ...access.requests.area import Area
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from ...mounts.mounts import MountEntry
from .directory import EntityStore, GroupStore, alias_names
from .former_logins import FormerLogins
from .generations import CredentialGenerations
from .mfa_records import MfaStore
from .records import EXTERNAL, Alias, Entity, Invitation, Profile, new_id
from .refresh_grants import RefreshGrants

if TYPE_CHECKING:
    from .passkey_records import Passkey, PasskeyStore

_PROFILE_CACHE_SIZE = 2000  # number of cached profiles; each also caches part of its tokens' ACLs

CachedProfile = tuple[Profile, list[tuple[str, bytes | None]], Watch]
"""A profile, the storage entries that it was built from, and the watches that detect changes to them. The list of
watches is empty if the entries were read in a transaction."""


class _RecordingView:
    """A view that records every entry that is read through it."""

    def __init__(self, view: ReadView) -> None:
        self.entries: list[tuple[str, bytes | None]] = []
        self._view = view
        self.list = view.list

    get_each = ReadView.get_each

    async def get(self, key: str) -> bytes | None:
        """Read ``key`` from the wrapped view, and append the key and its value (None if missing) to ``entries``."""
        raw = await self._view.get(key)
        self.entries.append((key, raw))
        return raw


class IdentityStore:
    """The entities and groups of a namespace. It resolves the entity of a login, and merges and deletes entities.

    When a login creates an entity, ``on_creation`` is called with the mount after the commit.
    """

    def __init__(
        self, namespace: Namespace, store: Store, clock: Clock, on_creation: Callable[[MountEntry], None]
    ) -> None:
        prefix = namespace.prefix
        self.area = Area(store, f"{prefix}identity/")
        self.mfa = MfaStore(prefix)
        self.refresh_grants = RefreshGrants(prefix)
        self.former_logins = FormerLogins(prefix)
        self.access_token_generations = CredentialGenerations(prefix, "access-token")
        self.approval_generations = CredentialGenerations(prefix, "approval")
        self.issuer_generations = CredentialGenerations(prefix, "issued-invitation")
        self.login_generations = CredentialGenerations(prefix, "pending-login")
        self.webhook_generations = CredentialGenerations(prefix, "webhook")
        self._prefix = prefix
        prefix = f"{prefix}identity/"
        self.entities = EntityStore(namespace, store.problems)
        self.emails = self.entities.emails
        self.groups = GroupStore(prefix)
        self.invitations = Folder(f"{prefix}invitation/", Invitation)
        self._merged = f"{prefix}merged/"
        self._clock = clock
        self._on_creation = on_creation
        self._profiles: RecentCache[str, CachedProfile] = RecentCache(_PROFILE_CACHE_SIZE)

    @cached_property
    def passkeys(self) -> PasskeyStore:
        from .passkey_records import PasskeyStore

        return PasskeyStore(self._prefix)

    def view(self, req: CoreRequest) -> View:
        """Return the identity records in the transaction of a request, if that has one."""
        return self.area.of(req)

    # Lookups for requests and logins

    async def entity(self, req: CoreRequest, entity_id: str) -> Entity:
        """Return the entity with this ID. Raises NotFound."""
        return existing(await self.entities.get(self.view(req), entity_id))

    async def profile_of(self, req: CoreRequest, entity_id: str) -> Profile:
        """Return the profile of an entity. Raises NotFound."""
        return existing(await self.profile(self.view(req), entity_id))

    async def passkeys_of(self, req: CoreRequest, entity_id: str) -> tuple[Passkey, ...]:
        return await self.passkeys.of(self.view(req), entity_id)

    async def enabled_profile(self, view: ReadView, entity_id: str) -> Profile:
        """Return an entity's profile. Raises PermissionDenied if the entity is disabled or deleted."""
        profile = await self.profile(view, entity_id)
        if profile is None or profile.entity.disabled:
            raise PermissionDenied
        return profile

    async def profile(self, view: ReadView, entity_id: str) -> Profile | None:
        """Return an entity's profile, or None if the entity no longer exists. For a merged entity, return the profile
        of the merge target.

        Profiles are cached, and the same object is returned as long as nothing in it changes. A transaction may be
        rolled back, so a profile that was read in one is only reused if its entries are still current.
        """
        source = unrestricted(view)
        cached, store = self._profiles.get(entity_id), source if isinstance(source, Store) else None
        if cached is not None:
            profile, stored, watch = cached
            if store is None:
                if all([await view.get(key) is raw for key, raw in stored]):
                    return profile
            else:
                if not watch:
                    watch = store.watch(stored)
                    self._profiles.put(entity_id, (profile, stored, watch))
                if unchanged(watch):
                    return profile
        resolved, stored = await self._load_profile(view, entity_id)
        if resolved is None:
            self._profiles.discard(entity_id)
            return None
        if cached is not None and stored == cached[1]:
            resolved = cached[0]  # unchanged, but its entries had been evicted from the storage cache
        self._profiles.put(entity_id, (resolved, stored, [] if store is None else store.watch(stored)))
        return resolved

    async def resolve(self, view: ReadView, entity_id: str) -> Entity | None:
        """Return the entity with this ID, or the one into which it was merged."""
        entity = await self.entities.get(view, entity_id)
        if entity is None and (target_id := await view.get(self._merged + entity_id)) is not None:
            return await self.entities.get(view, target_id.decode())
        return entity

    async def entities_to_revoke(self, view: ReadView, mount: MountEntry, name: str) -> list[Entity]:
        """Return the entity of an alias despite damage, or else all damaged entities that could have the alias.

        Of a damaged entity, only the ID is known.
        """
        path, intact = self.entities.path, IntactView(view)
        try:
            entity = await self.entities.by_alias(view, mount.accessor, name, mount)
        except DamagedEntry as error:
            if error.key.startswith(path):
                return [Entity.unknown(error.key.removeprefix(path))]
        else:
            return [] if entity is None else [entity]
        async for _, entity in self.entities.items(intact):  # The index is damaged.
            if mount.canonical_alias(name) in map(mount.canonical_alias, alias_names(entity, mount.accessor)):
                return [entity]
        return [Entity.unknown(key.removeprefix(path)) for key in intact.skipped]

    async def _load_profile(
        self, view: ReadView, entity_id: str
    ) -> tuple[Profile | None, list[tuple[str, bytes | None]]]:
        """Read an entity's profile from storage, and return it with the entries that were read."""
        recorder = _RecordingView(view)
        if (entity := await self.resolve(recorder, entity_id)) is None:
            return None, recorder.entries
        direct = await self.groups.direct_group_ids(recorder, entity.id)
        groups = await self.groups.with_parents(recorder, direct)
        suspended_ids = await self.groups.suspended_group_ids(recorder, entity.id)
        suspended = await self.groups.with_parents(recorder, sorted(suspended_ids))
        return Profile.of(entity, groups, direct, suspended.values()), recorder.entries

    async def login(
        self,
        txn: View,
        mount: MountEntry,
        alias_name: str,
        alias_meta: Mapping[str, str] = NOTHING,
        group_aliases: Iterable[str] | None = None,
        custom_metadata: Mapping[str, str] = NOTHING,
    ) -> Profile:
        """Return the profile for a login as ``alias_name`` on ``mount``, creating the entity and alias (with
        ``custom_metadata``) if needed.

        Updates the alias metadata and, unless ``group_aliases`` is None, the entity's external groups for this mount.
        Writes nothing if nothing has changed. Raises PermissionDenied if the entity is disabled.
        """
        profile = await self.profile_by_alias(txn, mount, alias_name)
        now = self._clock.time()
        if profile is None:
            alias = Alias(new_id(), alias_name, mount.accessor, now, now, dict(alias_meta), dict(custom_metadata))
            entity = Entity(new_id(), await self.entities.generate_name(txn), now, now, aliases=(alias,))
            await self.entities.save(txn, entity)
            on_commit(txn, lambda: self._on_creation(mount))
        else:
            entity = profile.entity
            if entity.disabled:
                raise PermissionDenied
            # No login can confirm a membership in an external group whose alias was deleted.
            stale_groups = [group.id for group in profile.direct if group.type == EXTERNAL and group.alias is None]
            for id_ in stale_groups:
                await self.groups.remove_member(txn, id_, entity.id)
            has_changed_groups = bool(stale_groups)
            if profile.suspended:
                has_changed_groups |= await self._end_suspensions(txn, entity.id, lambda alias: alias is None)
            stored_alias = profile.aliases.get(mount.accessor)
            if stored_alias is not None and stored_alias.metadata != alias_meta:
                earlier = stored_alias.earlier_metadata or stored_alias.metadata or None
                stored_alias = replace(
                    stored_alias, metadata=dict(alias_meta), earlier_metadata=earlier, last_update_time=now
                )
                await self.entities.save(txn, entity.with_alias(stored_alias), entity)
            elif group_aliases is None and not has_changed_groups:
                return profile
        if group_aliases is not None:
            await self.refresh_groups(txn, mount, entity.id, group_aliases)
        profile = await self.profile(txn, entity.id)
        assert profile is not None
        return profile

    async def profile_by_alias(self, view: ReadView, mount: MountEntry, name: str) -> Profile | None:
        entity = await self.entities.by_alias(view, mount.accessor, name, mount)
        return None if entity is None else await self.profile(view, entity.id)

    async def refresh_groups(self, txn: View, mount: MountEntry, entity_id: str, group_aliases: Iterable[str]) -> None:
        """Set an entity's external groups for this mount to those whose aliases are named in ``group_aliases``."""
        current_ids = await self.groups.direct_group_ids(txn, entity_id)
        groups = [await self.groups.by_alias(txn, mount.accessor, name, mount) for name in group_aliases]
        desired_ids = {group.id for group in groups if group is not None}
        for id_ in current_ids:
            group = await self.groups.get(txn, id_)
            if id_ not in desired_ids and group and group.alias and group.alias.mount_accessor == mount.accessor:
                await self.groups.remove_member(txn, id_, entity_id)
        for id_ in desired_ids.difference(current_ids):
            await self.groups.add_member(txn, id_, entity_id)
        await self._end_suspensions(txn, entity_id, lambda alias: alias and alias.mount_accessor == mount.accessor)

    async def _end_suspensions(self, txn: View, entity_id: str, selects: Callable[[Alias | None], object]) -> bool:
        """Forget the suspended memberships in the groups whose alias is selected. Return whether there were any."""
        ids = await self.groups.suspended_group_ids(txn, entity_id)
        kept = {id_ for id_ in ids if (group := await self.groups.get(txn, id_)) and not selects(group.alias)}
        if kept != ids:
            self.groups.set_suspended(txn, entity_id, kept)
        return kept != ids

    # Deleting and merging

    async def delete(self, view: View, entity: Entity) -> None:
        """Delete an entity with its aliases and its memberships. Its tokens become invalid.

        Call ``Requirements.release_entity`` first.
        """
        for id_ in (entity.id, *entity.merged, *(alias.id for alias in entity.aliases)):
            await self.approval_generations.delete(view, id_)
            await self.webhook_generations.delete(view, id_)
            await self.former_logins.delete(view, id_)
        await self._remove(view, entity)

    async def _remove(self, view: View, entity: Entity) -> None:
        """Delete an entity, except for what outlives a merge."""
        await self.groups.leave_all(view, entity.id)
        for generations in (self.access_token_generations, self.issuer_generations, self.login_generations):
            await generations.delete(view, entity.id)
        await self.entities.remove(view, entity)

    async def merge(self, view: View, target: Entity, source: Entity, aliases: Iterable[Alias]) -> Entity:
        """Merge ``source`` into ``target``, moving only ``aliases``, and return the updated target.

        The target also receives the source's groups and tokens. Call ``Requirements.merge_factors`` first.
        """
        groups = await self.groups.direct_group_ids(view, source.id)
        suspended = [await self.groups.suspended_group_ids(view, entity.id) for entity in (source, target)]
        self.groups.set_suspended(view, target.id, set().union(*suspended))
        await self._remove(view, source)
        moved = (replace(alias, merged_from=(*alias.merged_from, source.id)) for alias in aliases)
        merged = (*target.merged, source.id, *source.merged)
        new = replace(target, aliases=(*target.aliases, *moved), merged=merged)
        await self.entities.save(view, new, target)
        await self.entities.take_over_index(view, target, source)
        for id_ in groups:
            await self.groups.add_member(view, id_, target.id)
        return new
