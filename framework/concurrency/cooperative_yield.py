"""Cooperative yielding for long work on the event loop, so that requests can run in between."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from time import perf_counter
from weakref import WeakKeyDictionary

_ITERATION_BUDGET_SECONDS = 0.004
# how long a slice may delay a request; about as long as the request itself takes on a small machine
_TIME_SLICE_SECONDS = 0.00025


class CooperativeYield:
    """Yields to the event loop whenever a long task has used up its time slice."""

    def __init__(self) -> None:
        self._started_at = perf_counter()

    async def maybe_yield(self) -> None:
        """Yield to the event loop if the time slice is used up. Call this between steps of the work."""
        if perf_counter() - self._started_at > _TIME_SLICE_SECONDS:
            await asyncio.sleep(0)
            self._started_at = perf_counter()


class LoopIterationBudget:
    """Tracks how long the current iteration of the event loop has run. No other request is handled until it ends."""

    def __init__(self) -> None:
        self._started_at = 0.0

    def is_exhausted(self) -> bool:
        """Return whether this iteration has run so long that the caller should yield. Timing starts at the first
        call.
        """
        now = perf_counter()
        if not self._started_at:
            self._started_at = now
            asyncio.get_running_loop().call_soon(self._reset)
        return now - self._started_at > _ITERATION_BUDGET_SECONDS

    def _reset(self) -> None:
        self._started_at = 0.0


_long_steps: WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakKeyDictionary()


@asynccontextmanager
async def long_step() -> AsyncIterator[None]:
    """Serialize indivisible steps of tens of milliseconds, such as joining 31 MB, so that requests run between them."""
    async with _long_steps.setdefault(asyncio.get_running_loop(), asyncio.Lock()):
        yield
        await asyncio.sleep(0)
