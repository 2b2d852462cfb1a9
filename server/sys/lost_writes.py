"""``sys/storage/lost-writes``: acknowledge that writes may have been lost in a repair."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...framework import NoParams, delete
from ..access.requests.request import CoreRequest
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..maintenance.integrity.monitor import StorageMonitor


class Dependencies(CommonDependencies, Protocol):
    storage_monitor: StorageMonitor


class LostWritesRoutes(SystemRoutes):
    server: Dependencies

    @delete("storage/lost-writes", sudo=True, writes=False, node="this")
    async def acknowledge_lost_writes(self, req: CoreRequest, p: NoParams) -> None:
        """Acknowledge that writes may have been lost, so that this node stops warning about it."""
        await self.server.storage_monitor.acknowledge_lost_writes()
