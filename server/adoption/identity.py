"""Takes over entities with their aliases and second factors, groups, and the rules for which logins need a factor."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import Any

from ...framework.errors import InvalidRequest
from ...framework.protobuf import Message
from ...framework.totp import ALGORITHMS, Totp
from ...storage.store import Transaction
from ..identity.base import given_policies
from ..identity.mfa.records import (
    DuoSettings,
    Enforcement,
    Method,
    OktaSettings,
    PingIdSettings,
    Secret,
    Settings,
    TotpSettings,
)
from ..identity.records import Alias, Entity, Group
from .old_namespace import OldNamespace, groups


async def take_entities(old: OldNamespace, mount: str) -> None:
    """``mount`` is the folder of the old identity mount."""
    taken, place, folder = 0, "identity/entity", f"{mount}packer/"
    for number in old.keys(f"{folder}buckets/"):
        apart = old.packed(f"{folder}local-aliases/buckets/{number}")
        local = {id_: each.messages(1) for id_, each in apart}
        for entities in groups(old.packed(f"{folder}buckets/{number}")):
            async with old.changing() as txn:
                for id_, given in entities:
                    aliases = [_alias(each) for each in (*given.messages(1), *local.get(id_, ()))]
                    entity = await _distinct(old, txn, _entity(given), aliases)
                    old.tenant.identity.entities.save(txn, entity)
                    _take_factors(old, txn, given)
            taken += len(entities)
            old.report.told(old.tenant.namespace.path + place, taken)
    old.took(place, taken)


async def _distinct(old: OldNamespace, txn: Transaction, entity: Entity, aliases: list[Alias]) -> Entity:
    """Add the aliases to an entity, except those that another one has."""
    other = await old.tenant.identity.entities.by_name(txn, entity.name)
    entity = replace(entity, name=_distinct_name(old, "entity", entity, other))
    for alias in aliases:
        other = await old.tenant.identity.entities.by_alias(txn, alias.mount_accessor, alias.name)
        if other is None:
            entity = entity.holding(alias)
        else:
            why = f"entity {other.id} has the same alias, and gets the logins"
            old.leave(f"identity/entity-alias/id/{alias.id}", why)
    return entity


def _take_factors(old: OldNamespace, txn: Transaction, given: Message) -> None:
    """Take over the keys of authenticator apps, which are apart from their settings."""
    id_ = given.text(2)
    for factor in given.messages(10):
        method = factor.text(1)
        place = f"sys/mfa/totpkeys/{method}/{id_}"
        stored = old.json(place) or old.server.barrier.json(place)
        if stored is None:
            old.leave(f"identity/entity/id/{id_}", f"it has no key for the MFA method {method}")
        else:
            totp = Totp(stored["key"], **_codes(factor.message(2).message(2)))
            old.tenant.identity.mfa.secrets(method).put(txn, id_, Secret(totp))


async def take_groups(old: OldNamespace, mount: str) -> None:
    folder, known, members = f"{mount}packer/group/buckets/", set[str](), defaultdict[str, list[str]](list)
    buckets = list(old.keys(folder))
    for number in buckets:
        for id_, given in old.packed(folder + number):
            known.add(id_)
            for parent in given.texts(4):
                members[parent].append(id_)
    for number in buckets:
        for id_, given in old.packed(folder + number):
            group = _group(given)
            group = replace(
                group,
                member_groups=tuple(sorted(members[id_])),
                parents=tuple(sorted(known.intersection(group.parents))),
            )
            async with old.changing() as txn:
                other = await old.tenant.identity.groups.by_name(txn, group.name)
                group = replace(group, name=_distinct_name(old, "group", group, other))
                old.tenant.identity.groups.save(txn, group)
            await _take_members(old, group, given.texts(5))
    old.took("identity/group", len(known))


async def _take_members(old: OldNamespace, group: Group, ids: list[str]) -> None:
    missing = 0
    for some in groups(ids):
        async with old.changing() as txn:
            for id_ in some:
                profile = await old.tenant.identity.profile(txn, id_)  # another one, if the entity was merged
                if profile is None:
                    missing += 1
                else:
                    await old.tenant.identity.groups.join(txn, group.id, profile.id)
    if missing:
        old.leave(f"identity/group/id/{group.id}", f"{missing} of its members are not in the same namespace")


def _distinct_name(old: OldNamespace, kind: str, new: Entity | Group, other: Entity | Group | None) -> str:
    """Old servers can have names that differ only in case. The first one with a name keeps it."""
    if other is None:
        return new.name
    why = f"its id is added to its name, since {other.id} has the same name"
    old.leave(f"identity/{kind}/id/{new.id}", why)
    return f"{new.name}-{new.id}"


def _entity(given: Message) -> Entity:
    values = given.values(
        Entity, id=2, name=3, creation_time=5, last_update_time=6, metadata=4, disabled=11, merged=7
    )  # fmt: skip
    return Entity(**values | given_policies(given.texts(8)))


def _alias(given: Message) -> Alias:
    values = given.values(
        Alias, id=1, name=7, mount_accessor=4, creation_time=8, last_update_time=9, metadata=6, custom_metadata=12,
        merged_from=10,
    )  # fmt: skip
    return Alias(**values)


def _group(given: Message) -> Group:
    values = given.values(
        Group, id=1, name=2, creation_time=7, last_update_time=8, type=12, metadata=6, parents=4, modify_index=9
    )  # fmt: skip
    alias = _alias(given.message(11)) if given.has(11) else None
    return Group(**values | given_policies(given.texts(3)), alias=alias)


async def take_mfa(old: OldNamespace) -> None:
    mfa = old.tenant.identity.mfa

    async def take_method(txn: Transaction, id_: str, given: Message) -> None:
        mfa.methods.put(txn, given.text(3), Method(given.text(3), given.text(2), _settings(given)))

    async def take_enforcement(txn: Transaction, id_: str, given: Message) -> None:
        rule = given.values(
            Enforcement, id=8, name=1, mfa_method_ids=3, auth_method_accessors=4, auth_method_types=5,
            identity_group_ids=6, identity_entity_ids=7,
        )  # fmt: skip
        mfa.enforcements.put(txn, rule["name"], Enforcement(**rule))

    await old.take_each("sys/login-mfa/method/", "identity/mfa/method", take_method, read=old.message)
    folder, path = "sys/login-mfa/enforcement/", "identity/mfa/login-enforcement"
    await old.take_each(folder, path, take_enforcement, read=old.message)


def _codes(given: Message) -> dict[str, Any]:
    """How the codes of an authenticator app are computed, in the settings of a method and of a person."""
    return {
        "period": given.number(2),
        "algorithm": ALGORITHMS[given.number(3)],
        "digits": given.number(4),
        "skew": given.number(5),
    }


def _settings(given: Message) -> Settings:
    """Raises InvalidRequest."""
    user: dict[str, Any] = {"username_format": given.text(5)}
    match given.text(1):
        case "totp":
            of = given.message(6)
            keys = of.values(TotpSettings, issuer=1, key_size=6, qr_size=7)
            return TotpSettings(**keys, **_codes(of), max_validation_attempts=of.number(8) or 5)
        case "okta":
            of = given.message(7)
            base_url = of.text(4) or ("okta.com" if of.flag(3) else "oktapreview.com")
            production = None if of.text(4) else of.flag(3)
            more = of.values(OktaSettings, org_name=1, api_token=2, primary_email=5)
            return OktaSettings(base_url=base_url, production=production, **more, **user)
        case "duo":
            numbers = {"integration_key": 1, "secret_key": 2, "api_hostname": 3, "push_info": 4, "use_passcode": 5}
            return DuoSettings(**given.message(8).values(DuoSettings, **numbers), **user)
        case "pingid":
            numbers = {
                "use_base64_key": 1, "use_signature": 2, "token": 3, "idp_url": 4, "org_alias": 5, "admin_url": 6,
                "authenticator_url": 7,
            }  # fmt: skip
            return PingIdSettings(**given.message(9).values(PingIdSettings, **numbers), **user)
        case other:
            raise InvalidRequest(f"there are no methods of type {other} here; logins that need it are refused")
