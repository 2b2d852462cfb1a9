"""Migrates the client count configuration and the monthly activity log."""

from collections.abc import Iterator
from typing import Final

from ....framework.adoption import skip_on_error
from ...audit.client_counts import ledger
from ...audit.client_counts.config import CHOICES, CONFIG_KEY, ClientCounting
from ...audit.client_counts.ledger import Client, Kind, month_of
from ...mounts.layout import ROOT
from .old_namespace import OldNamespace
from .proto import EntityActivityLog

_ACTIVITY_PREFIX: Final = "sys/counters/activity/"
_API_PATH: Final = "sys/internal/counters/activity"
_CLIENT_TYPES: Final[dict[str, Kind]] = {
    "entity": "entity",
    "non-entity-token": "non-entity-token",
    "pki-acme": "pki-acme",
}


async def migrate_client_counts(root: OldNamespace) -> None:
    """Migrate the client count configuration and the clients that were active in each month."""
    config = root.json(f"{_ACTIVITY_PREFIX}config") or {}
    if (enabled := config.get("enabled")) in CHOICES:
        months = config.get("retention_months")
        counting = ClientCounting(enabled, 48 if months is None else int(months))
        await root.tenant.store.change({CONFIG_KEY: counting.dump()})
    for name in root.keys(f"{_ACTIVITY_PREFIX}log/entity/"):
        with skip_on_error(root, f"{_API_PATH}/{name}"):
            month = float(name.partition("/")[0])
            clients = list(
                _segment_clients(root.read_message(EntityActivityLog, f"{_ACTIVITY_PREFIX}log/entity/{name}"), month)
            )
            async with root.transaction() as txn:
                await ledger.add(txn, clients)
            root.record_migrated(_API_PATH, len(clients))


def _segment_clients(segment: EntityActivityLog, month: float) -> Iterator[Client]:
    """Yield the clients in an activity log segment of the month that starts at ``month``.

    Records written by older Vault servers lack some fields.
    """
    for record in segment.clients:
        kind = _CLIENT_TYPES.get(record.client_type or ("non-entity-token" if record.non_entity else "entity"))
        if kind is not None:
            usage_time = float(record.usage_time)
            usage_time = usage_time if month_of(usage_time) == month_of(month) else month
            namespace = record.namespace_id or ROOT.id
            yield Client(record.client_id, kind, namespace, record.mount_accessor, float(record.timestamp), usage_time)
