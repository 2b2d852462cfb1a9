"""Keeps changes of entities, aliases and groups from making a login easier without the permission to administer MFA.

Each function compares the demands of the affected logins before and after the change. ``admin-destroy`` is needed if a
login loses a demand or a factor. ``admin-generate`` is needed if somebody new can satisfy a demand, or can act as a
user without satisfying that user's demands. Every other change needs no permission, even for a user who has MFA.

No comparison is safe for Duo, Okta and PingID, whose factor is a username that a template builds from data that these
changes edit. If such an enforcement covers a user before or after a change, every new login or username therefore needs
``admin-generate``, and every lost login or enforcement needs ``admin-destroy``. See ``_external_protection``.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.errors import existing
from ...mounts.mounts import MountEntry
from ..records import Alias, Entity, Group, Profile
from .changes import ADMINISTRATOR, Change, change_factors, remove_factors
from .demands import Demand, as_new_user, demands_of, merged, regrouped
from .records import PASSKEY_METHOD_ID, DuoSettings, OktaSettings, PingIdSettings, TotpSettings
from .scope import FactorRequest
from .status import auth_mounts, external_username, two_factor_status

_NONE: Final = frozenset[str]()


async def save_entity(req: FactorRequest, new: Entity, old: Entity | None) -> None:
    """Store an entity. Raises PermissionDenied if that makes a login easier and the caller may not administer MFA."""
    if old is not None and (new.name, new.metadata, new.aliases) != (old.name, old.metadata, old.aliases):
        before = await _profile(req, old)
        after = _with_entity(before, new)
        external = await _external_protection(req, before, after)
        added = external if await _usernames(req, external, before) != await _usernames(req, external, after) else _NONE
        removed = _NONE
        for mount, alias in await _logins(req, before):
            if not _has_login(after, mount, alias):
                removed |= await lost_with_alias(req, mount, before, alias)
        for mount, alias in await _logins(req, after):
            if not _has_login(before, mount, alias):
                demands = await demands_of(req, mount, after)
                added |= external | _methods(_satisfied(demands) | await _bypassed(req, before, demands))
        await ADMINISTRATOR.authorize(req, Change(old.id, added, removed))
    await req.tenant.identity.entities.save(req.root, new, old)


async def merge_factors(
    req: FactorRequest, sources: Iterable[Entity], target: Entity, dropped_aliases: Collection[str]
) -> None:
    """Move the factors of entities that are about to be merged. The target keeps the TOTP keys that it has. Raises
    PermissionDenied like ``save_entity``."""
    identity, view = req.tenant.identity, req.root
    receiving, joining = await _profile(req, target), [await _profile(req, source) for source in sources]
    after = merged([receiving, *joining], dropped_aliases)
    added = await _weakened_by_merge(req, receiving, after)
    for mount, alias in await _logins(req, after):
        if not _has_login(receiving, mount, alias):
            added |= _methods(_satisfied(await demands_of(req, mount, after)))
    await ADMINISTRATOR.authorize(req, Change(target.id, added=added))
    for source in joining:
        removed = await _weakened_by_merge(req, source, after)
        await ADMINISTRATOR.authorize(req, Change(source.id, removed=removed))

    for source in joining:
        taken = await identity.mfa.keys_of(view, target.id)
        keys = {id_: key for id_, key in (await identity.mfa.keys_of(view, source.id)).items() if id_ not in taken}
        passkeys = await identity.passkeys.of(view, source.id)
        await remove_factors(req, source.id)
        await change_factors(req, target.id, ADMINISTRATOR, keys=keys, add_passkeys=passkeys)


async def _weakened_by_merge(req: FactorRequest, before: Profile, after: Profile) -> frozenset[str]:
    """Return the IDs of the methods that a merge weakens for one of its entities, whether a source or the target.

    The tokens of the other entities have satisfied none of this user's demands, and can act as the user afterwards.
    """
    return _methods(await _bypassed(req, before, ())) | await _external_protection(req, before, after)


async def save_group(req: FactorRequest, new: Group, old: Group | None) -> None:
    """Store a group. Raises PermissionDenied if its name or metadata changes, a Duo, Okta or PingID username is built
    from them, and the caller may not add factors for all users."""
    tenant = req.tenant
    if old is None or (new.name, new.metadata) != (old.name, old.metadata):
        # The former name does not count: without a username, its members cannot log in at all.
        references = f"identity.groups.ids.{new.id}.", f"identity.groups.names.{new.name}."
        enforced = {id_ for _, rule in tenant.mfa.enforcements.values() for id_ in rule.mfa_method_ids}
        for id_, settings in (await _external_methods(req, enforced)).items():
            if any(reference in settings.username_format for reference in references):
                await ADMINISTRATOR.authorize(req, Change("", added=frozenset({id_})))
    await tenant.identity.groups.save(req.root, new, old)


async def release_members(
    req: FactorRequest, group: Group, entity_ids: Collection[str], subgroup_ids: Collection[str] = ()
) -> None:
    """Raise PermissionDenied if a login becomes easier because entities and subgroups leave a group, and the caller
    may not remove their factors. To release all members, pass the group as its own subgroup."""
    if not req.tenant.mfa.enforcements:
        return
    groups, yielder = req.tenant.identity.groups, CooperativeYield()
    left = (await groups.with_parents(req.root, [group.id])).keys()
    rules = [rule for _, rule in req.tenant.mfa.enforcements.values() if not left.isdisjoint(rule.identity_group_ids)]
    if not rules:
        return
    members, queue = set(entity_ids), list(subgroup_ids)
    for id_ in queue:  # grows during the loop
        members.update(await groups.members(req.root, id_))
        if (subgroup := await groups.get(req.root, id_)) is not None:
            queue += [child for child in subgroup.member_groups if child not in queue]
            if subgroup.alias is not None:
                members.add("")  # stands for the users who would join an external group at their next login
    methods = frozenset(id_ for rule in rules for id_ in rule.mfa_method_ids)
    is_external = bool(await _external_methods(req, methods))
    dissolved = group.id in subgroup_ids
    cut = {(id_, group.id) for id_ in (group.member_groups if dissolved else subgroup_ids)}
    for entity_id in members:
        change = Change(entity_id, removed=methods)
        # A caller who has the permission is spared the comparison, which reads a lot for a large group.
        if ADMINISTRATOR.missing_permission(req, change):
            before = await req.tenant.identity.profile(req.root, entity_id) if entity_id else None
            if before is not None and not is_external and not await _external_protection(req, before):
                leaves = dissolved or entity_id in entity_ids
                direct = [other.id for other in before.direct if not (leaves and other.id == group.id)]
                after = regrouped(before, before.entity, direct, cut)
                lost = set[Demand]()
                for mount, _ in await _logins(req, before):
                    lost |= await _lost(req, mount, before, after)
                change = Change(entity_id, removed=methods & _methods(lost))
            await ADMINISTRATOR.authorize(req, change)
        await yielder.maybe_yield()


async def _profile(req: FactorRequest, entity: Entity) -> Profile:
    return existing(await req.tenant.identity.profile(req.root, entity.id))


def _with_entity(profile: Profile, entity: Entity) -> Profile:
    return regrouped(profile, entity, [group.id for group in profile.direct])


async def _logins(req: FactorRequest, profile: Profile) -> list[tuple[MountEntry, Alias]]:
    mounts = await auth_mounts(req.tenant, req.root, profile.aliases.keys())
    return [(mount, profile.aliases[mount.accessor]) for mount in mounts]


def _has_login(profile: Profile, mount: MountEntry, alias: Alias) -> bool:
    own = profile.aliases.get(alias.mount_accessor)
    return own is not None and mount.canonical_alias(own.name) == mount.canonical_alias(alias.name)


def _methods(demands: Iterable[Demand]) -> frozenset[str]:
    return frozenset(demand.method_id for demand in demands)


async def _lost(req: FactorRequest, mount: MountEntry, before: Profile, after: Profile) -> set[Demand]:
    return await demands_of(req, mount, before) - await demands_of(req, mount, after)


async def _external_protection(req: FactorRequest, profile: Profile, *changed: Profile) -> frozenset[str]:
    """Return the IDs of all methods that a user holds or must use, if a Duo, Okta or PingID enforcement covers one of
    their logins now or in a ``changed`` profile. It does not matter whether the user has a username there."""
    statuses = [await two_factor_status(req.tenant, req.root, each) for each in (profile, *changed)]
    if not any(status.external for status in statuses):
        return _NONE
    return await _held(req, profile) | {id_ for rule in statuses[0].active for id_ in rule.mfa_method_ids}


async def _external_methods(
    req: FactorRequest, method_ids: Iterable[str]
) -> dict[str, DuoSettings | OktaSettings | PingIdSettings]:
    tenant, methods = req.tenant, {}
    for id_ in method_ids:
        match = await tenant.mfa.find_method(req.root, tenant.namespace, id_)
        if match is not None and not isinstance(settings := match[1].settings, TotpSettings):
            methods[id_] = settings
    return methods


async def _usernames(req: FactorRequest, method_ids: Iterable[str], profile: Profile) -> dict[str, str | None]:
    methods = await _external_methods(req, method_ids)
    return {id_: external_username(settings, profile) for id_, settings in methods.items()}


async def _held(req: FactorRequest, profile: Profile) -> frozenset[str]:
    identity = req.tenant.identity
    keys = frozenset(await identity.mfa.keys_of(req.root, profile.id))
    return keys | {PASSKEY_METHOD_ID} if await identity.passkeys.of(req.root, profile.id) else keys


async def lost_with_alias(req: FactorRequest, mount: MountEntry, profile: Profile, alias: Alias) -> frozenset[str]:
    """Return the IDs of the methods that a login loses with its entity. A factor counts even if no enforcement uses it
    yet, because factors are issued before they are required."""
    lost = _methods(await _lost(req, mount, profile, as_new_user(profile, alias)))
    return lost | await _held(req, profile) | await _external_protection(req, profile)


def _satisfied(demands: Iterable[Demand]) -> set[Demand]:
    """Return the demands of a login that its user's factors would satisfy, but that its password alone would not."""
    return {each for each in demands if each.is_held and not (each.rule.with_key_only or each.rule.self_enrollment)}


async def _bypassed(req: FactorRequest, profile: Profile, demands: Collection[Demand]) -> set[Demand]:
    """Return the demands that protect a user, and that are missing from the ``demands`` of a new way to act as them.

    An enforcement for a whole auth mount does not protect the user in particular until the user can satisfy it.
    """
    protecting = set[Demand]()
    for mount, alias in await _logins(req, profile):
        protecting |= {demand for demand in await demands_of(req, mount, profile) if demand.is_held}
        protecting |= await _lost(req, mount, profile, as_new_user(profile, alias))
    present = {demand.factor for demand in demands}
    return {demand for demand in protecting if demand.factor not in present}
