"""Migrates secret leases. They keep their IDs and their expiration times."""

from collections import Counter
from collections.abc import Mapping
from typing import Any

from ....framework.adoption import epoch_seconds, seconds, skip_on_error
from ....framework.batches import in_batches
from ....storage.transactions.store import Transaction
from ...access.leases.lease import DAY_SECONDS, MAX_ERROR_LENGTH, MAX_REVOKE_ATTEMPTS, LeaseEntry
from ...access.tokens.tokens import TokenEntry
from ...namespaces.tenant import Tenant
from .old_namespace import OldNamespace

_BATCH_TOKEN_TYPE = 2  # Vault's stored value for batch tokens


async def migrate_leases(old: OldNamespace) -> None:
    """Migrate the secret leases of a namespace. The tokens, which include their own leases, must be migrated first."""
    without_mount = Counter[str]()
    for names in in_batches(old.keys("sys/expire/id/")):
        entries = []
        async with old.transaction() as txn:
            for name in names:
                if (lease := old.json(f"sys/expire/id/{name}")) and lease.get("secret"):
                    with skip_on_error(old, str(lease.get("lease_id"))):
                        entries.append(await _convert_lease(txn, old.tenant, lease))
            for entry in entries:
                old.tenant.leases.add(txn, entry)
        old.record_migrated("sys/leases/", len(entries))
        without_mount.update(entry.path for entry in entries if old.tenant.router.match(entry.id) is None)
    for path, count in without_mount.items():
        old.warn(
            path,
            f"the credentials of its {count} leases cannot be revoked without the mount; they will be "
            "listed as irrevocable",
        )


async def _convert_lease(txn: Transaction, tenant: Tenant, lease: Mapping[str, Any]) -> LeaseEntry:
    """Convert an old lease to a ``LeaseEntry``. The lease expires immediately if its token no longer exists."""
    id_, secret, now = str(lease["lease_id"]), lease["secret"], tenant.clock.time()
    internal = dict(secret.get("internal_data") or {})
    kind = str(internal.pop("secret_type", ""))
    route = tenant.router.match(id_)
    adopted = (kind, internal) if route is None else route[0].engine.adopted_lease(kind, internal)
    token = await _owning_token(txn, tenant, lease)
    expire_time, error = epoch_seconds(lease.get("expire_time")), str(lease.get("revokeErr") or "")[:MAX_ERROR_LENGTH]
    if error or (token is None and lease.get("client_token")):
        expire_time = min(expire_time or now, now)
    is_batch = token is not None and token.type == "batch"
    return LeaseEntry(
        id_,
        adopted[0] if adopted else "",
        issue_time=epoch_seconds(lease.get("issue_time")),
        expire_time=expire_time,
        due=now + DAY_SECONDS if error else expire_time,
        ttl=seconds(secret.get("lease")),
        max_ttl=seconds(secret.get("max_ttl")),
        renewable=bool(secret.get("renewable")) and adopted is not None,
        internal=adopted[1] if adopted else {},
        token="" if token is None else token.parent if is_batch else token.key,
        bound=token.expire_time if token is not None and is_batch else 0.0,
        last_renewal=epoch_seconds(lease.get("last_renewal_time")),
        failures=MAX_REVOKE_ATTEMPTS if error else 0,
        error=error,
    )


async def _owning_token(txn: Transaction, tenant: Tenant, lease: Mapping[str, Any]) -> TokenEntry | None:
    """Return the migrated token that owns a lease, or None if it does not exist."""
    token_id = str(lease.get("client_token") or "")
    if lease.get("token_type") == _BATCH_TOKEN_TYPE:
        return await tenant.tokens.lookup(txn, token_id)
    return await tenant.tokens.by_key(txn, tenant.tokens.hash(token_id))  # even if expired: both are then revoked
