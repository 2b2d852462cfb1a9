"""Verifies a migration by comparing the objects of the old server with those in the new store.

Every old object must be in the new store, be listed in the report with a reason, or have expired. The check reads the
new store itself instead of trusting the code that wrote it.
"""

from collections.abc import AsyncIterator

from ....framework.formats.protobuf import Empty
from ...access.policy.policies import RESERVED_POLICIES
from ...mounts.mounts import SINGLETONS
from .old_namespace import OldNamespace

CheckedObject = tuple[str, str, bool]
"""An object's kind, its API path as used in the report, and whether the new server has it."""


async def count_objects(old: OldNamespace) -> None:
    """Count the old namespace's objects by kind in the report, recording whether each is in the new store."""
    for objects in (_check_namespaces, _check_mounts, _check_policies, _check_identity, _check_tokens, _check_leases):
        async for kind, path, present in objects(old):
            old.report.count(kind, f"{old.tenant.namespace.path}{path}", present=present)


async def _check_namespaces(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each child namespace of the old namespace, and whether it was migrated."""
    for uuid in old.keys("core/namespaces/"):
        path = old.json(f"core/namespaces/{uuid}")["path"]
        yield (
            "namespaces",
            path.removeprefix(old.tenant.namespace.path),
            old.tenant.namespaces.tree.by_path(path) is not None,
        )


async def _check_mounts(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each secrets engine and auth method that is not built in, and whether it was migrated."""
    for mount in old.mounts():
        if mount.point not in (*SINGLETONS, "auth/token/"):
            kind = "auth methods" if mount.table == "auth" else "secrets engines"
            yield kind, mount.point, old.tenant.router.get(mount.point) is not None


async def _check_policies(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each ACL policy and password policy, and whether it was migrated."""
    names = set(await old.tenant.policies.names(old.tenant.store))
    for name in old.keys("sys/policy/"):
        if name not in RESERVED_POLICIES:
            yield "policies", f"sys/policies/acl/{name}", name in names
    names = set(await old.tenant.passwords.names(old.tenant.store))
    for name in old.keys("sys/password_policy/"):
        yield "password policies", f"sys/policies/password/{name}", name in names


async def _check_identity(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each entity and group, and whether it was migrated."""
    identity, store = old.tenant.identity, old.tenant.store
    folder = next((f"logical/{mount.uuid}/packer/" for mount in old.mounts() if mount.point == "identity/"), "")
    for bucket in old.keys(f"{folder}buckets/"):
        for id_, _ in old.read_bucket(Empty, f"{folder}buckets/{bucket}"):
            yield "entities", f"identity/entity/id/{id_}", await identity.entities.get(store, id_) is not None
    for bucket in old.keys(f"{folder}group/buckets/"):
        for id_, _ in old.read_bucket(Empty, f"{folder}group/buckets/{bucket}"):
            yield "groups", f"identity/group/id/{id_}", await identity.groups.get(store, id_) is not None


async def _check_tokens(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each token, and whether it was migrated."""
    tokens, store = old.tenant.tokens, old.tenant.store
    for name in old.keys("sys/token/id/"):
        if token := old.json(f"sys/token/id/{name}"):
            migrated = await tokens.by_key(store, tokens.hash(token["id"]))
            yield "tokens", f"auth/token/accessors/{token.get('accessor')}", migrated is not None


async def _check_leases(old: OldNamespace) -> AsyncIterator[CheckedObject]:
    """Yield each secret lease, and whether it was migrated. Token leases are migrated with their tokens."""
    for name in old.keys("sys/expire/id/"):
        if (lease := old.json(f"sys/expire/id/{name}")) and lease.get("secret"):
            id_ = str(lease["lease_id"])
            yield "leases", id_, await old.tenant.leases.get(old.tenant.store, id_) is not None


_KNOWN_PREFIXES = {
    "": {
        "audit", "auth", "core", "logical", "namespaces", "raftchunking", "sys",
        "pki-certificate-counts",  # used only for billing
    },
    "core/": {
        # migrated
        "audit", "auth", "cluster", "index-header-hmac-key", "keyring", "local-audit", "local-auth", "local-mounts",
        "login", "mounts", "namespaces", "plugin-catalog", "raft",
        # The new server creates its own, or these hold data only while the old server is running.
        "canary-keyring", "hsm", "initialize-lock", "leader", "lock", "master", "migration", "poison-pill",
        "recovery-config", "recovery-key", "recovery-keys-backup", "recovery-seal-config", "root-key", "seal-config",
        "seal-gen-info", "shamir-kek", "unseal-keys-backup", "upgrade", "versions", "wrapping",
    },
    "sys/": {
        "audited-headers-config", "config", "expire", "external-keys", "login-mfa", "mfa", "password_policy", "policy",
        "policy-egp", "policy-rgp", "quotas", "token", "uiconfig",
        "counters", "uiconfig_plaintext",  # client counts (migrated); a copy for use while sealed
        "billing",  # used only for billing
    },
}  # fmt: skip


def report_unknown(old: OldNamespace) -> None:
    """Report storage prefixes of the old server that this version does not recognize, so that nothing is lost
    silently.
    """
    for folder, known_names in _KNOWN_PREFIXES.items():
        for name in old.server.barrier.names(old.prefix + folder):
            if name.rstrip("/") not in known_names:
                old.warn(f"{folder}{name}", "this version of Caveau does not recognize this data")
