"""Migrates the tokens of a namespace, with their roles, cubbyholes and leases.

The old server stores token IDs, so they can be hashed again in Caveau's way. Token IDs, accessors and lease IDs stay
the same, so clients notice no difference.
"""

from collections.abc import Mapping
from dataclasses import fields
from typing import Any

import orjson

from ....framework.adoption import epoch_seconds, report_unknown, seconds, skip_on_error
from ....framework.batches import in_batches
from ...access.logins.token_roles import TOKEN_TYPES, Role
from ...access.tokens.adopted import batch_keys, dump_keys
from ...access.tokens.tokens import ROOT_POLICY, TokenEntry
from ...access.wrapping.wrapping import CONTROL_POLICY
from ...namespaces.tenant import Tenant
from .cubbyholes import CubbyholeMigrator
from .leases import migrate_leases
from .old_namespace import OldNamespace

_LEGACY_FIELD_NAMES = {"num_uses": "NumUses", "display_name": "DisplayName", "creation_time": "CreationTime",
          "explicit_max_ttl": "ExplicitMaxTTL"}  # fmt: skip
_KNOWN_TOKEN_FIELDS = {
    *_LEGACY_FIELD_NAMES,
    *_LEGACY_FIELD_NAMES.values(),
    "accessor",
    "bound_cidrs",
    "cubbyhole_id",
    "entity_id",
    "id",
    "inline_policy",
    "internal_meta",
    "meta",
    "namespace_id",
    "no_identity_policies",
    "parent",
    "path",
    "period",
    "policies",
    "role",
    "ttl",
    "type",
}
_KNOWN_ROLE_FIELDS = {*(field.name for field in fields(Role)), "bound_cidrs", "explicit_max_ttl", "period"}
"""The stored fields of tokens and of token roles that this server recognizes."""


async def migrate_tokens(old: OldNamespace) -> None:
    """Migrate the tokens and leases of a namespace. Its mounts and its ancestors' tokens must be migrated first."""
    await _migrate_roles(old)
    cubbyholes = CubbyholeMigrator(old)
    for names in in_batches(old.keys("sys/token/id/")):
        async with old.transaction() as txn:
            for salted in names:
                if (token := old.json(f"sys/token/id/{salted}")) is None:
                    continue
                api_path = f"auth/token/accessors/{token.get('accessor')}"
                with skip_on_error(old, api_path):
                    report_unknown(old, api_path, token, _KNOWN_TOKEN_FIELDS)
                    if entry := _convert_token(old, salted, token):
                        old.tenant.tokens.adopt(txn, entry)
                        cubbyholes.migrate(txn, entry.key, token, salted)
                        old.record_migrated("auth/token/", 1)
                    else:
                        old.record_expired(api_path)
    await cubbyholes.migrate_for_ancestor_tokens()
    await migrate_leases(old)


def _convert_token(old: OldNamespace, salted: str, token: Mapping[str, Any]) -> TokenEntry | None:
    """Convert an old token, or return None if it is no longer usable. ``salted`` is its salted ID in the old store."""
    tenant = old.tenant

    def stored_field(name: str) -> Any:
        return token.get(name) or token.get(_LEGACY_FIELD_NAMES.get(name, "")) or 0

    namespace, path = tenant.namespace.token_id, str(token["path"])
    lease_id = f"{path}/{salted}" + (f".{namespace}" if namespace else "")
    lease = old.json(f"sys/expire/id/{lease_id}")
    policies = tuple(token.get("policies") or ())
    never_expires = ROOT_POLICY in policies and not token.get("ttl")
    if stored_field("num_uses") < 0 or (lease is None and not never_expires):
        return None  # its uses are exhausted, or it is being revoked
    api_path = f"auth/token/accessors/{token['accessor']}"
    if policies == (CONTROL_POLICY,):
        old.warn(api_path, "the token belongs to a pending control group request, which must be submitted again")
        return None
    if token.get("inline_policy"):
        old.warn(api_path, "the token was migrated without its inline policy")
    entity_id = str(token.get("entity_id") or "")
    if token.get("no_identity_policies") and entity_id:
        old.warn(
            api_path, "the token was migrated without its entity, because it did not inherit the entity's policies"
        )
        entity_id = ""
    lease = lease or {}
    auth: Mapping[str, Any] = lease.get("auth") or {}
    meta = dict(token.get("meta") or {})
    issued, created = epoch_seconds(lease.get("issue_time")), float(stored_field("creation_time"))
    return TokenEntry(
        accessor=str(token["accessor"]),
        policies=policies,
        path=path,
        creation_time=max(created, min(issued, created + 0.999)),  # a lease is written a little later than its token
        parent=tenant.tokens.hash(token["parent"]) if token.get("parent") else "",
        display_name=str(stored_field("display_name") or ""),
        meta=meta,
        num_uses=stored_field("num_uses"),
        creation_ttl=seconds(token.get("ttl")),
        explicit_max_ttl=seconds(stored_field("explicit_max_ttl")),
        period=seconds(token.get("period")),
        renewable=bool(auth.get("renewable")),
        bound_cidrs=tuple(token.get("bound_cidrs") or ()),
        role=str(token.get("role") or ""),
        entity_id=entity_id,
        expire_time=epoch_seconds(lease.get("expire_time")),
        last_renewal=epoch_seconds(lease.get("last_renewal_time")),
        namespace=namespace,
        internal=_renewal_data(tenant, path, auth.get("internal_data") or {}, meta),
        login_role=str(lease.get("login_role") or ""),
        lease=lease_id if lease else "",
        key=tenant.tokens.hash(token["id"]),
    )


def _renewal_data(tenant: Tenant, path: str, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
    """Return the internal data that the auth method which issued a token needs in order to renew it."""
    route = tenant.router.match(path)
    if route is None or route[0].entry.table != "auth" or path.startswith("auth/token/"):
        return {}
    return route[0].engine.adopted_login(internal, meta)


async def _migrate_roles(old: OldNamespace) -> None:
    """Migrate the token roles, and the keys that decrypt batch tokens."""
    async with old.transaction() as txn:
        txn.put(batch_keys(old.tenant.namespace.prefix), dump_keys(old.server.barrier.keys))
        storage = old.tenant.storage(txn, "auth/token/")
        for name in old.keys("sys/token/roles/"):
            path = f"auth/token/roles/{name}"
            with skip_on_error(old, path):
                if stored := old.json(f"sys/token/roles/{name}"):
                    report_unknown(old, path, stored, _KNOWN_ROLE_FIELDS)
                    storage.put(f"roles/{name}", orjson.dumps(_convert_role(name, stored)))
                    old.record_migrated("auth/token/", 1)


def _convert_role(name: str, stored: Mapping[str, Any]) -> Role:
    """Convert a stored token role, falling back to the deprecated field names without ``token_``."""

    def token_setting(setting: str) -> Any:
        return stored.get(f"token_{setting}") or stored.get(setting)

    def names(setting: str) -> tuple[str, ...]:
        return tuple(stored.get(setting) or ())

    return Role(
        name,
        allowed_policies=names("allowed_policies"),
        allowed_policies_glob=names("allowed_policies_glob"),
        disallowed_policies=names("disallowed_policies"),
        disallowed_policies_glob=names("disallowed_policies_glob"),
        orphan=bool(stored.get("orphan")),
        renewable=bool(stored.get("renewable")),
        path_suffix=str(stored.get("path_suffix") or ""),
        allowed_entity_aliases=names("allowed_entity_aliases") or None,
        token_explicit_max_ttl=seconds(token_setting("explicit_max_ttl")),
        token_period=seconds(token_setting("period")),
        token_bound_cidrs=tuple(token_setting("bound_cidrs") or ()),
        token_num_uses=int(stored.get("token_num_uses") or 0),
        token_no_default_policy=bool(stored.get("token_no_default_policy")),
        token_type=TOKEN_TYPES[int(stored.get("token_type") or 0)] or "default-service",
        old_names=tuple(
            setting_name for setting_name in ("bound_cidrs", "explicit_max_ttl", "period") if stored.get(setting_name)
        ),
    )
