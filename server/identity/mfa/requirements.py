"""Keeps changes of entities, aliases and groups from making a login easier without the permission to administer MFA.

Each method compares the MFA constraints of the affected logins before and after the change. ``admin-destroy`` is needed
if a login loses a constraint or a factor. ``admin-generate`` is needed if somebody new can satisfy a constraint, or can
act as a user without satisfying that user's constraints. Every other change needs no permission, even for a user who
has MFA.

No comparison is safe for Duo, Okta and PingID, whose factor is a username that a template builds from data that these
changes edit. If such an enforcement covers a user before or after a change, every new login or username therefore needs
``admin-generate``, and every lost login or enforcement needs ``admin-destroy``. See ``_external_protection``.
"""

from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from ....common.errors import DamagedEntry, InvalidRequest, existing
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ...access.requests.request import CoreRequest
from ...mounts.mounts import MountEntry
from ..accounts import Accounts, Login
from ..store.mfa_records import (
    PASSKEY_METHOD_ID,
    DuoSettings,
    Enforcement,
    OktaSettings,
    PingIdSettings,
    Secret,
    TotpSettings,
)
from ..store.records import EXTERNAL, Alias, Entity, Group, Profile, new_id
from ..store.store import IdentityStore
from .changes import Change, as_administrator, change_factors, missing_permission, remove_factors
from .enforcer import MfaEnforcer
from .status import TwoFactor, external_username

_NONE: Final = frozenset[str]()


class Constraint(NamedTuple):
    """What a login requires beyond its first factor: an enforcement applies, and accepts an MFA method.

    If the entity has a key or a passkey for it, there is a second constraint that ``is_held``. A login that loses only
    this one is easier too, because someone else could then enroll.
    """

    rule: Enforcement
    method_id: str
    is_held: bool = False

    @property
    def factor(self) -> tuple[str, bool]:
        return self.method_id, self.is_held


def as_new_user(profile: Profile, alias: Alias) -> Profile:
    """Return the profile that a login would get if no entity had its alias. It joins the same external groups."""
    bare = Alias(new_id(), alias.name, alias.mount_accessor, 0, 0, alias.metadata)
    joined = [
        group.id
        for group in profile.direct
        if group.type == EXTERNAL and group.alias is not None and group.alias.mount_accessor == alias.mount_accessor
    ]
    return regrouped(replace(profile, suspended=()), Entity(new_id(), new_id(), 0, 0, aliases=(bare,)), joined)


def merged(profiles: Sequence[Profile], dropped_aliases: Collection[str]) -> Profile:
    """Return the profile that the first of ``profiles`` would have if the others were merged into it."""
    target, *sources = (profile.entity for profile in profiles)
    aliases = tuple(alias for each in (target, *sources) for alias in each.aliases if alias.id not in dropped_aliases)
    former_ids = (*target.merged, *(id_ for source in sources for id_ in (source.id, *source.merged)))
    groups = {group.id: group for profile in profiles for group in profile.groups}
    direct = (group.id for profile in profiles for group in profile.direct)
    suspended = (group for profile in profiles for group in profile.suspended)
    return Profile.of(replace(target, aliases=aliases, merged=former_ids), groups, direct, suspended)


def regrouped(
    profile: Profile, entity: Entity, direct: Collection[str], cut: Collection[tuple[str, str]] = ()
) -> Profile:
    """Return a profile for ``entity`` with those groups of ``profile`` that the ``direct`` ones lead to. ``cut`` has
    the pairs of a subgroup and a parent that are no longer linked."""
    groups, kept = {group.id: group for group in profile.groups}, list(direct)
    for id_ in kept:  # grows during the loop
        parents = groups.keys() & groups[id_].parents
        kept += [parent for parent in parents if parent not in kept and (id_, parent) not in cut]
    return Profile.of(entity, {id_: groups[id_] for id_ in kept}, direct, profile.suspended)


def _usable(keys: Mapping[str, Secret]) -> set[str]:
    """Return the IDs of the methods for which the user can enter a code, from an app or for recovery."""
    return {id_ for id_, key in keys.items() if key.recovery_hashes or not key.passkey_only}


@dataclass
class Requirements:
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _accounts: Accounts
    _two_factor: TwoFactor

    async def save_entity(self, req: CoreRequest, new: Entity, old: Entity | None) -> None:
        """Store an entity. Raises PermissionDenied if that makes a login easier and the caller may not administer
        MFA."""
        if old is not None and (new.name, new.metadata, new.aliases) != (old.name, old.metadata, old.aliases):
            async with self._despite_damage(req, old.id):
                await as_administrator(req, await self._entity_change(req, new, old))
        await self._identity.entities.save(self._identity.view(req), new, old)

    async def _entity_change(self, req: CoreRequest, new: Entity, old: Entity) -> Change:
        before = await self._identity.profile_of(req, old.id)
        after = regrouped(before, new, [group.id for group in before.direct])
        external = await self._external_protection(req, before, after)
        is_renamed = await self._usernames(req, external, before) != await self._usernames(req, external, after)
        added = external if is_renamed else _NONE
        removed = _NONE
        old_logins, new_logins = await self._logins(req, before), await self._logins(req, after)
        for login in _missing_from(new_logins, old_logins):
            removed |= await self._lost_with_alias(req, before, login)
        for login in _missing_from(old_logins, new_logins):
            constraints = await self._constraints_of(req, login.entry, after)
            added |= external | _methods(_satisfied(constraints) | await self._bypassed(req, before, constraints))
        return Change(old.id, added, removed)

    @asynccontextmanager
    async def _despite_damage(self, req: CoreRequest, entity_id: str = "") -> AsyncIterator[None]:
        """Suppress DamagedEntry if the caller has all permissions that the comparison could have required."""
        try:
            yield
        except DamagedEntry:
            methods = await self._possible_methods(req, entity_id)
            if missing_permission(req, Change(entity_id, added=methods, removed=methods)):
                raise

    async def _possible_methods(self, req: CoreRequest, entity_id: str) -> frozenset[str]:
        """Return the IDs of all methods that could protect a user, for when damage prevents a comparison."""
        has_passkeys = await self._identity.passkeys.has_any(self._identity.view(req), entity_id)
        passkeys = [PASSKEY_METHOD_ID] if has_passkeys or self._mfa.enforcements else []
        return frozenset([*await self._mfa.method_ids(req), *passkeys])

    async def merge_factors(
        self, req: CoreRequest, sources: Iterable[Entity], target: Entity, dropped_aliases: Collection[str], force: bool
    ) -> None:
        """Move the factors of entities that are about to be merged. If two have a key for the same TOTP method, raises
        InvalidRequest, or keeps the first with ``force``. Raises PermissionDenied like ``save_entity``."""
        identity, view = self._identity, self._identity.view(req)
        receiving = await self._identity.profile_of(req, target.id)
        joining = [await self._identity.profile_of(req, source.id) for source in sources]
        after = merged([receiving, *joining], dropped_aliases)
        added = await self._weakened_by_merge(req, receiving, after)
        for login in _missing_from(await self._logins(req, receiving), await self._logins(req, after)):
            added |= _methods(_satisfied(await self._constraints_of(req, login.entry, after)))
        await as_administrator(req, Change(target.id, added=added))
        for source in joining:
            removed = await self._weakened_by_merge(req, source, after)
            await as_administrator(req, Change(source.id, removed=removed))

        for source in joining:
            taken = _usable(await identity.mfa.keys_of(view, target.id))
            offered = await identity.mfa.keys_of(view, source.id)
            passkeys = await identity.passkeys.of(view, source.id)
            await remove_factors(self._identity, req, source.id)
            if not force and (conflicts := taken & _usable(offered)):
                raise InvalidRequest(
                    f'conflicting MFA config ID "{min(conflicts)}" in entity ID "{source.id}": another entity of this '
                    "merge also has a key or recovery codes for that TOTP method. Set force=true to keep only those of "
                    "the target, or of the first source if the target has none"
                )
            keys = {id_: key for id_, key in offered.items() if id_ not in taken}
            await change_factors(self._identity, req, target.id, as_administrator, keys=keys, add_passkeys=passkeys)

    async def _weakened_by_merge(self, req: CoreRequest, before: Profile, after: Profile) -> frozenset[str]:
        """Return the IDs of the methods that a merge weakens for one of its entities, whether a source or the target.

        The tokens of the other entities have satisfied none of this user's constraints, and can act as the user
        afterwards.
        """
        return _methods(await self._bypassed(req, before, ())) | await self._external_protection(req, before, after)

    async def deletion_change(self, req: CoreRequest, entity: Entity) -> Change:
        """Return the MFA permissions that deleting an entity needs.

        If the userpass account is gone as well, so is the user. An account that is created with the same name is a new
        one, which inherits nothing.
        """
        removed = _NONE
        for login in await self._accounts.logins(req, entity, former=False):
            if not login.is_purged and (login.type != "userpass" or await self._accounts.may_exist(req, login)):
                try:
                    removed |= await self._lost_with_alias(req, await self._identity.profile_of(req, entity.id), login)
                except DamagedEntry:
                    removed |= await self._possible_methods(req, entity.id)
        return Change(entity.id, removed=removed)

    async def release_entity(self, req: CoreRequest, entity: Entity) -> None:
        """Remove the factors of an entity that is about to be deleted. Raises PermissionDenied."""
        # The caller needs the permission only for the effect on the logins that outlive the entity.
        effect = await self.deletion_change(req, entity)
        await remove_factors(self._identity, req, entity.id, lambda req, _: as_administrator(req, effect))

    async def save_group(self, req: CoreRequest, new: Group, old: Group | None) -> None:
        """Store a group. Raises PermissionDenied if its name or metadata changes, a Duo, Okta or PingID username is
        built from them, and the caller may not add factors for all users."""
        if old is None or (new.name, new.metadata) != (old.name, old.metadata):
            async with self._despite_damage(req):
                self._mfa.require_intact(req.namespace)
            # The former name does not count: without a username, its members cannot log in at all.
            references = f"identity.groups.ids.{new.id}.", f"identity.groups.names.{new.name}."
            enforced = {id_ for _, rule in self._mfa.enforcements.values() for id_ in rule.mfa_method_ids}
            for id_, settings in (await self._external_methods(req, enforced)).items():
                if any(reference in settings.username_format for reference in references):
                    await as_administrator(req, Change("", added=frozenset({id_})))
        await self._identity.groups.save(self._identity.view(req), new, old)

    async def release_members(
        self, req: CoreRequest, group: Group, entity_ids: Collection[str], subgroup_ids: Collection[str] = ()
    ) -> None:
        """Raise PermissionDenied if a login becomes easier because entities and subgroups leave a group, and the caller
        may not remove their factors. To release all members, pass the group as its own subgroup."""
        if not (self._mfa.enforcements and (entity_ids or subgroup_ids)):
            return
        async with self._despite_damage(req):
            self._mfa.require_intact(req.namespace)
        groups, yielder = self._identity.groups, CooperativeYield()
        left = (await groups.with_parents(self._identity.view(req), [group.id])).keys()
        rules = [rule for _, rule in self._mfa.enforcements.values() if not left.isdisjoint(rule.identity_group_ids)]
        if not rules:
            return
        members, queue = set(entity_ids), list(subgroup_ids)
        for id_ in queue:  # grows during the loop
            members.update(await groups.members(self._identity.view(req), id_))
            if (subgroup := await groups.get(self._identity.view(req), id_)) is not None:
                queue += [child for child in subgroup.member_groups if child not in queue]
                if subgroup.alias is not None:
                    members.add("")  # stands for the users who would join an external group at their next login
        methods = frozenset(id_ for rule in rules for id_ in rule.mfa_method_ids)
        is_external = bool(await self._external_methods(req, methods))
        dissolved = group.id in subgroup_ids
        cut = {(id_, group.id) for id_ in (group.member_groups if dissolved else subgroup_ids)}
        for entity_id in members:
            change = Change(entity_id, removed=methods)
            # A caller who has the permission is spared the comparison, which reads a lot for a large group.
            if missing_permission(req, change):
                before = await self._identity.profile(self._identity.view(req), entity_id) if entity_id else None
                if before is not None and not is_external and not await self._external_protection(req, before):
                    leaves = dissolved or entity_id in entity_ids
                    direct = [other.id for other in before.direct if not (leaves and other.id == group.id)]
                    after = regrouped(before, before.entity, direct, cut)
                    lost = set[Constraint]()
                    for login in await self._logins(req, before):
                        lost |= await self._lost(req, login.entry, before, after)
                    change = Change(entity_id, removed=methods & _methods(lost))
                await as_administrator(req, change)
            await yielder.maybe_yield()

    async def _logins(self, req: CoreRequest, profile: Profile) -> list[Login]:
        """Return the logins that a user's MFA protects. A former login gets a new entity, which has no factors."""
        return [each for each in await self._accounts.logins(req, profile.entity, former=False) if not each.is_purged]

    async def _lost(
        self, req: CoreRequest, mount: MountEntry | None, before: Profile, after: Profile
    ) -> set[Constraint]:
        return await self._constraints_of(req, mount, before) - await self._constraints_of(req, mount, after)

    async def _external_protection(self, req: CoreRequest, profile: Profile, *changed: Profile) -> frozenset[str]:
        """Return the IDs of all methods that a user holds or must use, if a Duo, Okta or PingID enforcement covers one
        of their logins now or in a ``changed`` profile. It does not matter whether the user has a username there."""
        statuses = [await self._two_factor.status(req, each) for each in (profile, *changed)]
        if not any(status.external for status in statuses):
            return _NONE
        return await self._held(req, profile) | {id_ for rule in statuses[0].active for id_ in rule.mfa_method_ids}

    async def _external_methods(
        self, req: CoreRequest, method_ids: Iterable[str]
    ) -> dict[str, DuoSettings | OktaSettings | PingIdSettings]:
        methods = {}
        for id_ in method_ids:
            match = await self._mfa.find_method(req, id_)
            if match is not None and not isinstance(settings := match[1].settings, TotpSettings):
                methods[id_] = settings
        return methods

    async def _usernames(self, req: CoreRequest, method_ids: Iterable[str], profile: Profile) -> dict[str, str | None]:
        methods = await self._external_methods(req, method_ids)
        return {id_: external_username(settings, profile) for id_, settings in methods.items()}

    async def _held(self, req: CoreRequest, profile: Profile) -> frozenset[str]:
        identity = self._identity
        keys = frozenset(await identity.mfa.keys_of(self._identity.view(req), profile.id))
        return keys | {PASSKEY_METHOD_ID} if await identity.passkeys_of(req, profile.id) else keys

    async def _lost_with_alias(self, req: CoreRequest, profile: Profile, login: Login) -> frozenset[str]:
        """Return the IDs of the methods that a login loses with its entity. A factor counts even if no enforcement uses
        it yet, because factors are issued before they are required."""
        lost = _methods(await self._lost(req, login.entry, profile, as_new_user(profile, existing(login.alias))))
        return lost | await self._held(req, profile) | await self._external_protection(req, profile)

    async def _bypassed(
        self, req: CoreRequest, profile: Profile, constraints: Collection[Constraint]
    ) -> set[Constraint]:
        """Return the constraints that protect a user, and that are missing from the ``constraints`` of a new way to act
        as them.

        An enforcement for a whole auth mount does not protect the user in particular until the user can satisfy it.
        """
        protecting, logins = set[Constraint](), await self._logins(req, profile)
        mounts = [login.entry for login in logins]
        if not logins and await self._has_had_login(req, profile):
            mounts = [None]  # The factors outlive the user's last auth mount, and nothing records which one that was.
        for mount in mounts:
            protecting |= {each for each in await self._constraints_of(req, mount, profile) if each.is_held}
        for login in logins:
            protecting |= await self._lost(req, login.entry, profile, as_new_user(profile, existing(login.alias)))
        present = {constraint.factor for constraint in constraints}
        return {constraint for constraint in protecting if constraint.factor not in present}

    async def _has_had_login(self, req: CoreRequest, profile: Profile) -> bool:
        view, former_logins = self._identity.view(req), self._identity.former_logins
        return bool(profile.aliases) or await former_logins.has_had_login(view, profile.id)

    async def _constraints_of(self, req: CoreRequest, mount: MountEntry | None, profile: Profile) -> set[Constraint]:
        constraints = set[Constraint]()
        # A token role gives a token this entity without any login.
        if mount is not None and mount.type.removeprefix("ns_") == "token":
            return constraints
        for rule in self._mfa.enforcements_for(req.namespace, mount, profile):
            held = {id_ for id_ in rule.factor_ids if await self._is_held(req, id_, profile)}
            if rule.with_key_only and not held - {PASSKEY_METHOD_ID}:
                continue
            constraints.update(Constraint(rule, id_) for id_ in rule.mfa_method_ids)
            constraints.update(Constraint(rule, id_, is_held=True) for id_ in held)
        return constraints

    async def _is_held(self, req: CoreRequest, method_id: str, profile: Profile) -> bool:
        identity = self._identity
        if method_id == PASSKEY_METHOD_ID:
            return bool(await identity.passkeys_of(req, profile.id))
        return await identity.mfa.key(self._identity.view(req), method_id, profile.id) is not None


def _missing_from(others: Iterable[Login], logins: Iterable[Login]) -> list[Login]:
    keys = {other.key for other in others}
    return [login for login in logins if login.key not in keys]


def _methods(constraints: Iterable[Constraint]) -> frozenset[str]:
    return frozenset(constraint.method_id for constraint in constraints)


def _satisfied(constraints: Iterable[Constraint]) -> set[Constraint]:
    """Return the constraints of a login that its user's factors would satisfy, but its password alone would not."""
    return {each for each in constraints if each.is_held and not (each.rule.with_key_only or each.rule.self_enrollment)}
