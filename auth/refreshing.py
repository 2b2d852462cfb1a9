"""Data of another service that is fetched again now and then, beside the logins that use it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from ..framework import tasks
from ..framework.clock import Clock
from ..framework.errors import CaveauError
from ..framework.http_client import DEFAULT_TIMEOUT_SECONDS


class Refreshing:
    """Fetches the data of its owner, with all who need it waiting for the same attempt.

    A service that is slow or down holds up nobody who has old data: they wait for a moment, and from then on not at
    all until the service answers again.
    """

    def __init__(self, clock: Clock, pause: float, patience: float) -> None:
        """``pause``: minimum number of seconds between two attempts. ``patience``: how many seconds logins wait that
        can use the old data."""
        self._clock, self._pause, self._patience = clock, pause, patience
        self._tried = 0.0
        self._slow = False  # whether the last attempt has failed or took long
        self._task: asyncio.Task[str] | None = None

    async def close(self) -> None:
        await tasks.end(self._task)

    async def refresh(self, fetch: Callable[[], Awaitable[None]], *, usable: bool, needed: bool = False) -> str:
        """Fetch the data, and return the reason if that has failed. ``fetch`` raises CaveauError then. ``usable``:
        whether there is old data; attempts then pause. ``needed``: wait for the end of the attempt all the same."""
        if self._task is None or self._task.done():
            if usable and abs(self._clock.time() - self._tried) <= self._pause:  # the clock may have been put back
                return ""
            self._tried = self._clock.time()
            self._task = asyncio.create_task(self._attempt(fetch), name="fetch data for logins again")
        task, waits = self._task, needed or not usable
        if self._slow and not waits:
            return ""
        await asyncio.wait({task}, timeout=None if waits else self._patience)
        if not task.done():
            self._slow = True
            return ""
        return "the configuration has changed, please try again" if task.cancelled() else task.result()

    async def _attempt(self, fetch: Callable[[], Awaitable[None]]) -> str:
        try:
            async with asyncio.timeout(DEFAULT_TIMEOUT_SECONDS):
                await fetch()
        except (CaveauError, TimeoutError) as error:
            self._tried, self._slow = self._clock.time(), True
            return str(error) or "no answer in time"
        self._slow = False
        return ""
