"""``sys/clock``: confirm the system time after a jump."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from ...framework import NoParams, update
from ...framework.clock import rfc3339
from ..access.requests.request import CoreRequest
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..clock.timekeeper import Timekeeper


class Dependencies(CommonDependencies, Protocol):
    timekeeper: Timekeeper


class ClockRoutes(SystemRoutes):
    server: Dependencies

    @update("clock/confirm", sudo=True)
    async def confirm_time(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Confirm that the system time of the active node is right, so that purges and rotations resume."""
        return {"time": rfc3339(int(self.server.timekeeper.confirm(req.root)))}
