"""Measures how long a single callback blocks the event loop, during which no other request can be served."""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager


class Steps:
    """The longest event loop step so far. ``longest`` is in CPU seconds, so it does not depend on machine load."""

    def __init__(self) -> None:
        self.longest = 0.0
        self.longest_handle = ""

    def record(self, seconds: float, handle: asyncio.Handle) -> None:
        if seconds > self.longest:
            self.longest, self.longest_handle = seconds, repr(handle)

    def check(self, seconds: float = 0.05) -> None:
        """Fail if a step took longer than ``seconds``. One request may delay another by at most 50 ms."""
        assert self.longest < seconds, f"{self.longest * 1000:.0f} ms in {self.longest_handle}"


@contextmanager
def no_garbage_collection() -> Iterator[None]:
    """Disable garbage collection, which could hit any step and is slow because the tests hold many objects."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


@asynccontextmanager
async def watched_steps() -> AsyncIterator[Steps]:
    """Time the steps of the standard asyncio event loop within the block, with garbage collection disabled."""
    steps, run = Steps(), asyncio.Handle._run

    def timed(handle: asyncio.Handle) -> None:
        began = time.thread_time()
        try:
            run(handle)
        finally:
            steps.record(time.thread_time() - began, handle)

    asyncio.Handle._run = timed  # type: ignore[method-assign]
    try:
        with no_garbage_collection():
            await asyncio.sleep(0)  # The block must begin and end at a step boundary.
            yield steps
            await asyncio.sleep(0)
    finally:
        asyncio.Handle._run = run  # type: ignore[method-assign]
