"""Keeps changes of entities, aliases and groups from removing an MFA requirement.

Factors and enforcements belong to an entity, and an alias connects a login to it. A login that loses its alias gets a
new entity without either, and one that gains an alias is protected by someone else's. So if a user has a factor or must
use MFA, changing the user's logins counts as changing the user's factors. So does leaving a group that an enforcement
names.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.errors import existing
from ..records import Entity, Group
from .changes import ADMINISTRATOR, Change, change_factors, remove_factors
from .records import PASSKEY_METHOD_ID, TotpSettings
from .scope import FactorRequest
from .status import external_username, two_factor_status


async def save_entity(req: FactorRequest, new: Entity, old: Entity | None) -> None:
    """Store an entity. Raises PermissionDenied if that affects the user's MFA and the caller may not administer it."""
    if old is not None and (new.name, new.metadata, new.aliases) != (old.name, old.metadata, old.aliases):
        before, after = _logins(old), _logins(new)
        gains = bool(after - before) or await _changes_external_username(req, old, new)
        await _authorize(req, old, gains=gains, loses=bool(before - after))
    await req.tenant.identity.entities.save(req.root, new, old)


async def release_entity(req: FactorRequest, entity: Entity) -> None:
    """Remove the factors of an entity that is about to be deleted. Raises PermissionDenied like ``save_entity``."""
    await _authorize(req, entity, gains=False, loses=True)
    await remove_factors(req, entity.id)


async def merge_factors(req: FactorRequest, source: Entity, target: Entity) -> None:
    """Move the factors of an entity that is about to be merged. The target keeps the TOTP keys that it has. Raises
    PermissionDenied like ``save_entity``."""
    identity, view = req.tenant.identity, req.root
    await _authorize(req, target, gains=True, loses=False)  # it gains the source's logins and tokens
    taken = await identity.mfa.keys_of(view, target.id)
    keys = {id_: key for id_, key in (await identity.mfa.keys_of(view, source.id)).items() if id_ not in taken}
    passkeys = await identity.passkeys.of(view, source.id)
    await release_entity(req, source)
    await change_factors(req, target.id, ADMINISTRATOR, keys=keys, add_passkeys=passkeys)


def _logins(entity: Entity) -> set[tuple[str, str]]:
    return {(alias.mount_accessor, alias.name.lower()) for alias in entity.aliases}


async def _authorize(req: FactorRequest, entity: Entity, *, gains: bool, loses: bool) -> None:
    """Require the permission to add factors for a user who gains a login, and to remove them for one who loses one."""
    if not (gains or loses):
        return
    identity = req.tenant.identity
    methods = {*await identity.mfa.keys_of(req.root, entity.id), *await _required_methods(req, entity)}
    if await identity.passkeys.of(req.root, entity.id):
        methods.add(PASSKEY_METHOD_ID)
    await ADMINISTRATOR.authorize(
        req, Change(entity.id, added=frozenset(methods if gains else ()), removed=frozenset(methods if loses else ()))
    )


async def _required_methods(req: FactorRequest, entity: Entity) -> set[str]:
    """Return the IDs of the MFA methods in the enforcements that an entity's logins must satisfy."""
    if not req.tenant.mfa.enforcements:
        return set()
    profile = existing(await req.tenant.identity.profile(req.root, entity.id))
    status = await two_factor_status(req.tenant, req.root, profile)
    return {id_ for rule in status.active for id_ in rule.mfa_method_ids}


async def _changes_external_username(req: FactorRequest, old: Entity, new: Entity) -> bool:
    """Return whether Duo, Okta or PingID would ask a different user to confirm the entity's logins."""
    tenant = req.tenant
    for id_ in await _required_methods(req, old):
        match = await tenant.mfa.find_method(req.root, tenant.namespace, id_)
        if match is not None and not isinstance(settings := match[1].settings, TotpSettings):
            before = existing(await tenant.identity.profile(req.root, old.id))
            after = replace(before, entity=new, aliases={a.mount_accessor: a for a in new.aliases}, compiled={})
            if external_username(settings, before) != external_username(settings, after):
                return True
    return False


async def save_group(req: FactorRequest, new: Group, old: Group | None) -> None:
    """Store a group. Raises PermissionDenied if its name or metadata changes, a Duo, Okta or PingID username is built
    from them, and the caller may not add factors for all users."""
    tenant = req.tenant
    if old is None or (new.name, new.metadata) != (old.name, old.metadata):
        # The former name does not count: without a username, its members cannot log in at all.
        references = f"identity.groups.ids.{new.id}.", f"identity.groups.names.{new.name}."
        for id_ in {id_ for _, rule in tenant.mfa.enforcements.values() for id_ in rule.mfa_method_ids}:
            match = await tenant.mfa.find_method(req.root, tenant.namespace, id_)
            if match is None or isinstance(settings := match[1].settings, TotpSettings):
                continue
            if any(reference in settings.username_format for reference in references):
                await ADMINISTRATOR.authorize(req, Change("", added=frozenset({id_})))
    await tenant.identity.groups.save(req.root, new, old)


async def release_members(
    req: FactorRequest, group: Group, entity_ids: Collection[str], subgroup_ids: Collection[str] = ()
) -> None:
    """Raise PermissionDenied if entities and subgroups that leave a group would escape an enforcement, and the caller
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
    for entity_id in members:
        await ADMINISTRATOR.authorize(req, Change(entity_id, removed=methods))
        await yielder.maybe_yield()
