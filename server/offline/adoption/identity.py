"""Migrates entities with their aliases and MFA secrets, groups, MFA methods and login enforcements."""

from collections import defaultdict
from dataclasses import replace
from functools import partial
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.batches import in_batches
from ....framework.totp import ALGORITHMS, Totp
from ....storage.transactions.store import Transaction
from ...identity.base import policy_fields
from ...identity.store.mfa_records import (
    DuoSettings,
    Enforcement,
    Method,
    MfaStore,
    OktaSettings,
    PingIdSettings,
    Secret,
    Settings,
    TotpSettings,
)
from ...identity.store.records import Alias, Entity, Group, new_id
from ...mounts.mounts import MountEntry
from . import proto
from .old_namespace import OldNamespace

Copies = dict[str, list[str]]
"""The IDs of the entities that were split off, by the ID of their original."""


async def migrate_entities(old: OldNamespace, mount: str) -> Copies:
    """Migrate all entities with their aliases and TOTP secrets. ``mount`` is the old identity mount's prefix."""
    migrated, api_path, folder, copies = 0, "identity/entity", f"{mount}packer/", Copies()
    mounts = {each.accessor: each.to_mount_entry() for each in old.mounts() if each.table == "auth"}
    for bucket in old.keys(f"{folder}buckets/"):
        local_aliases = old.read_bucket(proto.LocalAliases, f"{folder}local-aliases/buckets/{bucket}")
        local = {id_: stored.aliases for id_, stored in local_aliases}
        for entities in in_batches(old.read_bucket(proto.Entity, f"{folder}buckets/{bucket}")):
            async with old.transaction() as txn:
                for id_, old_entity in entities:
                    aliases = [_convert_alias(alias) for alias in (*old_entity.aliases, *local.get(id_, ()))]
                    ids = await _save_entity(old, txn, _convert_entity(old_entity), aliases, mounts)
                    _migrate_totp_secrets(old, txn, old_entity, [id_, *ids])
                    if ids:
                        copies[id_] = ids
                        migrated += len(ids)
            migrated += len(entities)
            old.report.progress(old.tenant.namespace.path + api_path, migrated)
    old.record_migrated(api_path, migrated)
    return copies


async def _save_entity(
    old: OldNamespace, txn: Transaction, entity: Entity, aliases: list[Alias], mounts: dict[str, MountEntry]
) -> list[str]:
    """Store an entity with a unique name and its aliases. Aliases that another entity has are skipped and reported.

    Each further alias on one mount gets its own copy of the entity. Returns the IDs of these copies.
    """
    identity, copies = old.tenant.identity, list[str]()
    entity = replace(
        entity, name=_unique_name(old, "entity", entity, await identity.entities.by_name(txn, entity.name))
    )
    await identity.entities.save(txn, entity)
    for alias in aliases:
        accessor, path = alias.mount_accessor, f"identity/entity-alias/id/{alias.id}"
        if (other := await identity.entities.by_alias(txn, accessor, alias.name, mounts.get(accessor))) is not None:
            old.warn(path, f"entity {other.id} has the same alias, so logins map to that entity")
        elif entity.alias_on(accessor) is None:
            await identity.entities.save(txn, entity.with_alias(alias), entity)
            entity = entity.with_alias(alias)
        else:
            copy = replace(entity, id=new_id(), name=f"{entity.name}-{alias.id}", aliases=(alias,), merged=())
            await identity.entities.save(txn, copy)
            await identity.former_logins.add(txn, alias, mounts.get(accessor), entity.id, alias.id)  # its tokens stay
            await _extend_enforcements(old, txn, entity, copy.id)
            copies.append(copy.id)
            reason = f"it moved to {copy.id}, a copy of entity {entity.id}, which has another on its mount"
            old.warn(path, f"{reason}. Templated rules, even deny rules, now use the name and ID of the copy")
    return copies


async def _extend_enforcements(old: OldNamespace, txn: Transaction, original: Entity, copy_id: str) -> None:
    """Add a copy to the MFA enforcements that name its original."""
    for namespace in old.tenant.routing.tree.ancestors(old.tenant.namespace):
        enforcements = MfaStore(namespace.prefix).enforcements
        async for name, rule in enforcements.items(txn):
            if not {original.id, *original.merged}.isdisjoint(rule.identity_entity_ids):
                enforcements.put(txn, name, replace(rule, identity_entity_ids=(*rule.identity_entity_ids, copy_id)))


def _migrate_totp_secrets(old: OldNamespace, txn: Transaction, old_entity: proto.Entity, ids: list[str]) -> None:
    """Give an entity's TOTP secrets, whose keys the old server stores separately, to the entities ``ids``."""
    id_ = old_entity.id
    for method, secret in old_entity.mfa_secrets.items():
        storage_key = f"sys/mfa/totpkeys/{method}/{id_}"
        stored = old.json(storage_key) or old.server.barrier.json(storage_key)
        if stored is None:
            old.warn(f"identity/entity/id/{id_}", f"its TOTP key for MFA method {method} is missing")
        else:
            totp = Totp(stored["key"], **_totp_parameters(secret.totp_secret))
            for holder in ids:
                old.tenant.identity.mfa.secrets(method).put(txn, holder, Secret(totp))


async def migrate_groups(old: OldNamespace, mount: str, copies: Copies) -> None:
    """Migrate all groups with their members. ``mount`` is the old identity mount's storage prefix."""
    folder, group_ids, members = f"{mount}packer/group/buckets/", set[str](), defaultdict[str, list[str]](list)
    buckets = list(old.keys(folder))
    for bucket in buckets:
        for id_, old_group in old.read_bucket(proto.Group, folder + bucket):
            group_ids.add(id_)
            for parent in old_group.parent_group_ids:
                members[parent].append(id_)
    for bucket in buckets:
        for id_, old_group in old.read_bucket(proto.Group, folder + bucket):
            group = _convert_group(old_group)
            group = replace(
                group,
                member_groups=tuple(sorted(members[id_])),
                parents=tuple(sorted(group_ids.intersection(group.parents))),
            )
            async with old.transaction() as txn:
                other = await old.tenant.identity.groups.by_name(txn, group.name)
                group = replace(group, name=_unique_name(old, "group", group, other))
                await old.tenant.identity.groups.save(txn, group)
            await _migrate_members(old, group, list(old_group.member_entity_ids), copies)
    old.record_migrated("identity/group", len(group_ids))


async def _migrate_members(old: OldNamespace, group: Group, ids: list[str], copies: Copies) -> None:
    """Add the entities ``ids`` to a group, and report how many of them are not in this namespace."""
    missing = 0
    for batch in in_batches(ids):
        async with old.transaction() as txn:
            for id_ in batch:
                profile = await old.tenant.identity.profile(txn, id_)  # has a different ID if the entity was merged
                if profile is None:
                    missing += 1
                else:
                    for member in (profile.id, *copies.get(profile.id, ())):
                        await old.tenant.identity.groups.add_member(txn, group.id, member)
    if missing:
        old.warn(f"identity/group/id/{group.id}", f"{missing} of its members are not in the same namespace")


def _unique_name(old: OldNamespace, kind: str, new: Entity | Group, other: Entity | Group | None) -> str:
    """Return the name for ``new``, with its ID appended if ``other`` already has that name.

    Old servers can have names that differ only in case. The first object with a name keeps it.
    """
    if other is None:
        return new.name
    reason = f"its ID was appended to its name, because {other.id} has the same name"
    old.warn(f"identity/{kind}/id/{new.id}", reason)
    return f"{new.name}-{new.id}"


def _common_fields(stored: proto.Entity | proto.Alias | proto.Group) -> dict[str, Any]:
    return {
        "id": stored.id,
        "name": stored.name,
        "creation_time": stored.creation_time.to_seconds(),
        "last_update_time": stored.last_update_time.to_seconds(),
        "metadata": stored.metadata,
    }


def _convert_entity(stored: proto.Entity) -> Entity:
    """Convert an entity in Vault's protobuf format to a Caveau entity, without its aliases."""
    return Entity(
        **_common_fields(stored) | policy_fields(list(stored.policies)),
        disabled=stored.disabled,
        merged=tuple(stored.merged_entity_ids),
    )


def _convert_alias(stored: proto.Alias) -> Alias:
    """Convert an entity alias or group alias in Vault's protobuf format to a Caveau alias."""
    return Alias(
        **_common_fields(stored),
        mount_accessor=stored.mount_accessor,
        custom_metadata=stored.custom_metadata,
        merged_from=tuple(stored.merged_from_canonical_ids),
    )


def _convert_group(stored: proto.Group) -> Group:
    """Convert a group in Vault's protobuf format to a Caveau group, with its alias but without its member entities."""
    return Group(
        **_common_fields(stored) | policy_fields(list(stored.policies)),
        type=stored.type,
        parents=tuple(stored.parent_group_ids),
        modify_index=stored.modify_index,
        alias=_convert_alias(stored.alias) if stored.alias else None,
    )


async def migrate_mfa(old: OldNamespace) -> None:
    mfa = old.tenant.identity.mfa

    async def migrate_method(txn: Transaction, id_: str, stored: proto.MfaConfig) -> None:
        mfa.methods.put(txn, stored.id, Method(stored.id, stored.name, _convert_mfa_settings(stored)))

    async def migrate_enforcement(txn: Transaction, id_: str, stored: proto.MfaEnforcementConfig) -> None:
        enforcement = Enforcement(
            id=stored.id,
            name=stored.name,
            mfa_method_ids=tuple(stored.mfa_method_ids),
            auth_method_accessors=tuple(stored.auth_method_accessors),
            auth_method_types=tuple(stored.auth_method_types),
            identity_group_ids=tuple(stored.identity_group_ids),
            identity_entity_ids=tuple(stored.identity_entity_ids),
        )
        mfa.enforcements.put(txn, stored.name, enforcement)

    folder, path = "sys/login-mfa/method/", "identity/mfa/method"
    await old.migrate_each(folder, path, migrate_method, read=partial(old.read_message, proto.MfaConfig))
    folder, path = "sys/login-mfa/enforcement/", "identity/mfa/login-enforcement"
    await old.migrate_each(
        folder, path, migrate_enforcement, read=partial(old.read_message, proto.MfaEnforcementConfig)
    )


def _totp_parameters(stored: proto.TotpConfig | proto.TotpSecret) -> dict[str, Any]:
    return {
        "period": stored.period,
        "algorithm": ALGORITHMS[stored.algorithm],
        "digits": stored.digits,
        "skew": stored.skew,
    }


def _convert_mfa_settings(method: proto.MfaConfig) -> Settings:
    """Convert the settings of an MFA method. Raises InvalidRequest if its type is not supported."""
    match method.type:
        case "totp":
            totp = method.totp_config
            return TotpSettings(
                issuer=totp.issuer,
                key_size=totp.key_size,
                qr_size=totp.qr_size,
                max_validation_attempts=totp.max_validation_attempts or 5,
                **_totp_parameters(totp),
            )
        case "okta":
            okta = method.okta_config
            return OktaSettings(
                org_name=okta.org_name,
                api_token=okta.api_token,
                base_url=okta.base_url or ("okta.com" if okta.production else "oktapreview.com"),
                production=None if okta.base_url else okta.production,
                primary_email=okta.primary_email,
                username_format=method.username_format,
            )
        case "duo":
            duo = method.duo_config
            return DuoSettings(
                integration_key=duo.integration_key,
                secret_key=duo.secret_key,
                api_hostname=duo.api_hostname,
                push_info=duo.push_info,
                use_passcode=duo.use_passcode,
                username_format=method.username_format,
            )
        case "pingid":
            pingid = method.pingid_config
            return PingIdSettings(
                use_base64_key=pingid.use_base64_key,
                use_signature=pingid.use_signature,
                token=pingid.token,
                idp_url=pingid.idp_url,
                org_alias=pingid.org_alias,
                admin_url=pingid.admin_url,
                authenticator_url=pingid.authenticator_url,
                username_format=method.username_format,
            )
        case other:
            raise InvalidRequest(
                f"MFA methods of type {other} are not supported; logins that require this method are denied"
            )
