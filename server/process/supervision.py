"""Keeps the server process healthy: periodic upkeep, and an exit if a part has failed that cannot recover."""

import asyncio
import itertools
import os
from typing import TYPE_CHECKING, Any

from ...common.errors import CaveauError
from ...common.host import memory
from ...framework.concurrency.tasks import FATAL
from ...framework.metrics import INTERVAL
from .memory_upkeep import MemoryUpkeep

if TYPE_CHECKING:
    from ..core import Core

_EXIT_TIMEOUT_SECONDS = 20.0  # the shutdown may wait for the part that has failed


class ExitOnFailure:
    """The exception handler of the running loop. It requests a shutdown, so that a service manager restarts the server,
    if an essential task fails or nothing handles a MemoryError. ``error`` is then the reason.
    """

    def __init__(self, shutdown_requested: asyncio.Event) -> None:
        self._shutdown_requested = shutdown_requested
        self.error: CaveauError | None = None
        asyncio.get_running_loop().set_exception_handler(self._handle)

    def _handle(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        cause = context.get("exception")
        # A MemoryError can interrupt any code halfway. If it is in a connection, closing that is enough.
        is_fatal = context.pop(FATAL, False) or (isinstance(cause, MemoryError) and "transport" not in context)
        if is_fatal and self.error is None:
            self._shutdown_requested.set()
            loop.call_later(_EXIT_TIMEOUT_SECONDS, os._exit, 1)
            self.error = CaveauError(f"a part of the server has failed with {type(cause).__name__}: start it again")
        loop.default_exception_handler(context)


async def roll_metrics_periodically(core: Core) -> None:
    """Roll the metrics over at each interval boundary, and look after the memory, until cancelled."""
    from ..telemetry.runtime import measure_gc_pauses

    upkeep = MemoryUpkeep(core)
    with measure_gc_pauses(core.metrics):
        for interval in itertools.count():
            upkeep.check_swap()
            await asyncio.sleep(INTERVAL - core.clock.time() % INTERVAL)
            core.metrics.end_interval(core.clock.time())
            upkeep.tidy()
            if not interval:  # not earlier, because it would delay the start
                await memory.limit_free_memory()
