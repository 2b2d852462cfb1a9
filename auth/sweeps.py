"""Background removal of expired entries (tidy operations)."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from ..framework import Context
from ..framework.concurrency import tasks

_log = logging.getLogger(__name__)
_INTERVAL_SECONDS = 3600


class Sweeper:
    """Runs one background tidy task at a time. A task returns how many entries it removed.

    ``description`` names the entries in log messages.
    """

    def __init__(self, context: Context, description: str) -> None:
        self._context, self._description = context, description
        self._next_run = context.clock.monotonic() + _INTERVAL_SECONDS
        self.task: asyncio.Task[None] | None = None

    def start(self, work: Callable[[], Awaitable[int]]) -> bool:
        """Start ``work`` in the background. Return False if a sweep is already running."""
        if self.task is not None and not self.task.done():
            return False
        self._next_run = self._context.clock.monotonic() + _INTERVAL_SECONDS
        self.task = asyncio.create_task(
            self._run(work), name=f"tidy {self._description} of {self._context.mount_point}"
        )
        return True

    def start_if_due(self, work: Callable[[], Awaitable[int]]) -> None:
        """Start ``work`` if at least an hour has passed since the last sweep started."""
        if self._context.clock.monotonic() >= self._next_run:
            self.start(work)

    async def close(self) -> None:
        await tasks.cancel_and_wait(self.task)

    async def _run(self, work: Callable[[], Awaitable[int]]) -> None:
        """Run a tidy operation, and log how many entries it removed."""
        mount_point = self._context.mount_point
        job = self._context.job("tidy", "cleanup")
        with job.attempt(f"failed to tidy some {self._description} of {mount_point}; the server will retry"):
            removed = await work()
            _log.info("tidied %d %s of %s", removed, self._description, mount_point)
