"""Migrates the client count configuration and the monthly activity log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ...framework.adoption import reported
from ..clients import ledger
from ..clients.config import CHOICES, CONFIG_KEY, ClientCounting
from ..clients.ledger import Client, Kind, month_of
from ..mounts.layout import ROOT
from .old_namespace import OldNamespace
from .proto import EntityActivityLog

_FOLDER: Final = "sys/counters/activity/"
_PLACE: Final = "sys/internal/counters/activity"
_KINDS: Final[dict[str, Kind]] = {"entity": "entity", "non-entity-token": "non-entity-token", "pki-acme": "pki-acme"}


async def take_clients(root: OldNamespace) -> None:
    """Migrate the client count configuration and the clients that were active in each month."""
    config = root.json(f"{_FOLDER}config") or {}
    if (enabled := config.get("enabled")) in CHOICES:
        months = config.get("retention_months")
        counting = ClientCounting(enabled, 48 if months is None else int(months))
        await root.tenant.store.change({CONFIG_KEY: counting.dump()})
    for name in root.keys(f"{_FOLDER}log/entity/"):
        with reported(root, f"{_PLACE}/{name}"):
            month = float(name.partition("/")[0])
            clients = list(_clients(root.message(EntityActivityLog, f"{_FOLDER}log/entity/{name}"), month))
            async with root.changing() as txn:
                await ledger.add(txn, clients)
            root.took(_PLACE, len(clients))


def _clients(segment: EntityActivityLog, month: float) -> Iterator[Client]:
    """Yield the clients in an activity log segment of the month that starts at ``month``.

    Records written by older servers lack some fields.
    """
    for record in segment.clients:
        kind = _KINDS.get(record.client_type or ("non-entity-token" if record.non_entity else "entity"))
        if kind is not None:
            usage_time = float(record.usage_time)
            usage_time = usage_time if month_of(usage_time) == month_of(month) else month
            namespace = record.namespace_id or ROOT.id
            yield Client(record.client_id, kind, namespace, record.mount_accessor, float(record.timestamp), usage_time)
