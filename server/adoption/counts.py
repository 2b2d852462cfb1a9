"""Compares what the old server has with what was taken over, by the kinds that operators know by name.

Every object of the old server must be in the new store, or be named in the report with the reason, or have ended. This
looks at the store itself, whatever the code believes that has written there.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from ...framework.protobuf import Empty
from ..mounts.mounts import SINGLETONS
from ..policy.policies import RESERVED
from .old_namespace import OldNamespace

Object = tuple[str, str, bool]
"""Its kind, its path in the API as the report has it, and whether the new server has it."""


async def count(old: OldNamespace) -> None:
    for objects in (_namespaces, _mounts, _policies, _identity, _tokens, _leases):
        async for kind, path, present in objects(old):
            old.report.count(kind, f"{old.tenant.namespace.path}{path}", present=present)


async def _namespaces(old: OldNamespace) -> AsyncIterator[Object]:
    for uuid in old.keys("core/namespaces/"):
        path = old.json(f"core/namespaces/{uuid}")["path"]
        yield "namespaces", path.removeprefix(old.tenant.namespace.path), old.tenant.namespaces.at(path) is not None


async def _mounts(old: OldNamespace) -> AsyncIterator[Object]:
    for mount in old.mounts():
        if mount.point not in (*SINGLETONS, "auth/token/"):
            kind = "auth methods" if mount.table == "auth" else "secrets engines"
            yield kind, mount.point, old.tenant.router.get(mount.point) is not None


async def _policies(old: OldNamespace) -> AsyncIterator[Object]:
    names = set(await old.tenant.policies.names(old.tenant.store))
    for name in old.keys("sys/policy/"):
        if name not in RESERVED:
            yield "policies", f"sys/policies/acl/{name}", name in names
    names = set(await old.tenant.passwords.names(old.tenant.store))
    for name in old.keys("sys/password_policy/"):
        yield "password policies", f"sys/policies/password/{name}", name in names


async def _identity(old: OldNamespace) -> AsyncIterator[Object]:
    identity, store = old.tenant.identity, old.tenant.store
    folder = next((f"logical/{mount.uuid}/packer/" for mount in old.mounts() if mount.point == "identity/"), "")
    for number in old.keys(f"{folder}buckets/"):
        for id_, _ in old.packed(Empty, f"{folder}buckets/{number}"):
            yield "entities", f"identity/entity/id/{id_}", await identity.entities.get(store, id_) is not None
    for number in old.keys(f"{folder}group/buckets/"):
        for id_, _ in old.packed(Empty, f"{folder}group/buckets/{number}"):
            yield "groups", f"identity/group/id/{id_}", await identity.groups.get(store, id_) is not None


async def _tokens(old: OldNamespace) -> AsyncIterator[Object]:
    tokens, store = old.tenant.tokens, old.tenant.store
    for name in old.keys("sys/token/id/"):
        if token := old.json(f"sys/token/id/{name}"):
            here = await tokens.by_key(store, tokens.hash(token["id"]))
            yield "tokens", f"auth/token/accessors/{token.get('accessor')}", here is not None


async def _leases(old: OldNamespace) -> AsyncIterator[Object]:
    """The leases of secrets. Those of tokens are taken over with the tokens."""
    for name in old.keys("sys/expire/id/"):
        if (lease := old.json(f"sys/expire/id/{name}")) and lease.get("secret"):
            id_ = str(lease["lease_id"])
            yield "leases", id_, await old.tenant.leases.get(old.tenant.store, id_) is not None


_KNOWN = {
    "": {
        "audit", "auth", "core", "logical", "namespaces", "raftchunking", "sys",
        "pki-certificate-counts",  # numbers for invoices
    },
    "core/": {
        # taken over
        "audit", "auth", "cluster", "index-header-hmac-key", "keyring", "local-audit", "local-auth", "local-mounts",
        "login", "mounts", "namespaces", "plugin-catalog", "raft",
        # The new server has its own, or there is only something in it while the old one runs.
        "canary-keyring", "hsm", "initialize-lock", "leader", "lock", "master", "migration", "poison-pill",
        "recovery-config", "recovery-key", "recovery-keys-backup", "recovery-seal-config", "root-key", "seal-config",
        "seal-gen-info", "shamir-kek", "unseal-keys-backup", "upgrade", "versions", "wrapping",
    },
    "sys/": {
        "audited-headers-config", "config", "expire", "external-keys", "login-mfa", "mfa", "password_policy", "policy",
        "policy-egp", "policy-rgp", "quotas", "token", "uiconfig",
        "counters", "uiconfig_plaintext",  # clients, which are taken over; a copy for a sealed server
        "billing",  # numbers for invoices
    },
}  # fmt: skip


def report_unknown(old: OldNamespace) -> None:
    """Name what the old server has stored and this version does not know, so that nothing is lost without a word."""
    for folder, known in _KNOWN.items():
        for name in old.server.barrier.names(old.prefix + folder):
            if name.rstrip("/") not in known:
                old.leave(f"{folder}{name}", "this version does not know this data")
