"""Takes over the tokens of a namespace, with everything that belongs to them.

The old server stores the ids of its tokens, so they can be hashed as ours are. Clients do not notice the difference:
the texts, accessors and lease ids stay the same.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from typing import Any

import orjson

from ...framework.adoption import moment, report_unknown, reported, seconds
from ..logins.token_roles import TOKEN_TYPES, Role
from ..namespaces.tenant import Tenant
from ..requests.wrapping import CONTROL_POLICY
from ..tokens.adopted import batch_keys, dump_keys
from ..tokens.tokens import ROOT_POLICY, TokenEntry
from .cubbyholes import Cubbyholes
from .leases import take_leases
from .old_namespace import OldNamespace, groups

_OLDER = {"num_uses": "NumUses", "display_name": "DisplayName", "creation_time": "CreationTime",
          "explicit_max_ttl": "ExplicitMaxTTL"}  # fmt: skip
_OF_TOKENS = {
    *_OLDER, *_OLDER.values(), "accessor", "bound_cidrs", "cubbyhole_id", "entity_id", "id", "inline_policy",
    "internal_meta", "meta", "namespace_id", "no_identity_policies", "parent", "path", "period", "policies", "role",
    "ttl", "type",
}  # fmt: skip
_OF_ROLES = {*(each.name for each in fields(Role)), "bound_cidrs", "explicit_max_ttl", "period"}
"""What this server knows of the settings that are stored for tokens, and for their roles."""


async def take_tokens(old: OldNamespace) -> None:
    """Take over the tokens and leases of a namespace. Its mounts must be there, and the tokens of the namespaces
    above."""
    await _take_roles(old)
    cubbyholes = Cubbyholes(old)
    for names in groups(old.keys("sys/token/id/")):
        async with old.changing() as txn:
            for salted in names:
                if (token := old.json(f"sys/token/id/{salted}")) is None:
                    continue
                place = f"auth/token/accessors/{token.get('accessor')}"
                with reported(old, place):
                    report_unknown(old, place, token, _OF_TOKENS)
                    if entry := _entry(old, salted, token):
                        old.tenant.tokens.adopt(txn, entry)
                        cubbyholes.take(txn, entry.key, token, salted)
                        old.took("auth/token/", 1)
                    else:
                        old.end(place)
    await cubbyholes.take_visits()
    await take_leases(old)


def _entry(old: OldNamespace, salted: str, token: Mapping[str, Any]) -> TokenEntry | None:
    """The token here. None if it was not valid any more. ``salted`` is its name in the old store."""
    tenant = old.tenant

    def given(name: str) -> Any:
        return token.get(name) or token.get(_OLDER.get(name, "")) or 0

    namespace, path = tenant.namespace.token_id, str(token["path"])
    lease_id = f"{path}/{salted}" + (f".{namespace}" if namespace else "")
    lease = old.json(f"sys/expire/id/{lease_id}")
    policies = tuple(token.get("policies") or ())
    endless = ROOT_POLICY in policies and not token.get("ttl")
    if given("num_uses") < 0 or (lease is None and not endless):
        return None  # it is used up, or being revoked
    place = f"auth/token/accessors/{token['accessor']}"
    if policies == (CONTROL_POLICY,):
        old.leave(place, "it stands for a request that waits for approvals, which must be made again")
        return None
    if token.get("inline_policy"):
        old.leave(place, "the token is taken over without its inline policy")
    entity_id = str(token.get("entity_id") or "")
    if token.get("no_identity_policies") and entity_id:
        old.leave(place, "the token is taken over without its entity, whose policies it did not have")
        entity_id = ""
    lease = lease or {}
    auth: Mapping[str, Any] = lease.get("auth") or {}
    meta = dict(token.get("meta") or {})
    issued, created = moment(lease.get("issue_time")), float(given("creation_time"))
    return TokenEntry(
        accessor=str(token["accessor"]),
        policies=policies,
        path=path,
        creation_time=max(created, min(issued, created + 0.999)),  # a lease is written a little later than its token
        parent=tenant.tokens.hash(token["parent"]) if token.get("parent") else "",
        display_name=str(given("display_name") or ""),
        meta=meta,
        num_uses=given("num_uses"),
        creation_ttl=seconds(token.get("ttl")),
        explicit_max_ttl=seconds(given("explicit_max_ttl")),
        period=seconds(token.get("period")),
        renewable=bool(auth.get("renewable")),
        bound_cidrs=tuple(token.get("bound_cidrs") or ()),
        role=str(token.get("role") or ""),
        entity_id=entity_id,
        expire_time=moment(lease.get("expire_time")),
        last_renewal=moment(lease.get("last_renewal_time")),
        namespace=namespace,
        internal=_internal(tenant, path, auth.get("internal_data") or {}, meta),
        login_role=str(lease.get("login_role") or ""),
        lease=lease_id if lease else "",
        key=tenant.tokens.hash(token["id"]),
    )


def _internal(tenant: Tenant, path: str, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
    """What the auth method that has issued a token needs for its renewal."""
    found = tenant.router.match(path)
    if found is None or found[0].entry.table != "auth" or path.startswith("auth/token/"):
        return {}
    return found[0].engine.adopted_login(internal, meta)


async def _take_roles(old: OldNamespace) -> None:
    """Take over the token roles, and the keys for batch tokens."""
    async with old.changing() as txn:
        txn.put(batch_keys(old.tenant.namespace.prefix), dump_keys(old.server.barrier.keys))
        storage = old.tenant.storage(txn, "auth/token/")
        for name in old.keys("sys/token/roles/"):
            path = f"auth/token/roles/{name}"
            with reported(old, path):
                if given := old.json(f"sys/token/roles/{name}"):
                    report_unknown(old, path, given, _OF_ROLES)
                    storage.put(f"roles/{name}", orjson.dumps(_role(name, given)))
                    old.took("auth/token/", 1)


def _role(name: str, given: Mapping[str, Any]) -> Role:
    def either(setting: str) -> Any:
        return given.get(f"token_{setting}") or given.get(setting)

    def names(setting: str) -> tuple[str, ...]:
        return tuple(given.get(setting) or ())

    return Role(
        name,
        allowed_policies=names("allowed_policies"),
        allowed_policies_glob=names("allowed_policies_glob"),
        disallowed_policies=names("disallowed_policies"),
        disallowed_policies_glob=names("disallowed_policies_glob"),
        orphan=bool(given.get("orphan")),
        renewable=bool(given.get("renewable")),
        path_suffix=str(given.get("path_suffix") or ""),
        allowed_entity_aliases=names("allowed_entity_aliases") or None,
        token_explicit_max_ttl=seconds(either("explicit_max_ttl")),
        token_period=seconds(either("period")),
        token_bound_cidrs=tuple(either("bound_cidrs") or ()),
        token_num_uses=int(given.get("token_num_uses") or 0),
        token_no_default_policy=bool(given.get("token_no_default_policy")),
        token_type=TOKEN_TYPES[int(given.get("token_type") or 0)] or "default-service",
        old_names=tuple(each for each in ("bound_cidrs", "explicit_max_ttl", "period") if given.get(each)),
    )
