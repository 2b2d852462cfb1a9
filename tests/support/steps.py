"""Limits the work in one step of the event loop, during which no other request can be served.

The work is counted in function calls, which do not depend on the machine. Because a single call into C can take long,
a test that uses ``step_limit`` also has a variant that measures CPU time. That variant is a benchmark, marked ``long``.
"""

import asyncio
import gc
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from unittest.mock import patch

import pytest


@contextmanager
def no_garbage_collection() -> Iterator[None]:
    """Disable garbage collection, which could hit any step and is slow because the tests hold many objects."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def _calls(step: Callable[[], None]) -> int:
    events, previous = 0, sys.getprofile()

    def count(frame: object, event: str, argument: object) -> None:
        nonlocal events
        events += 1

    sys.setprofile(count)
    try:
        step()
    finally:
        sys.setprofile(previous)
    return events // 2  # A call and its return are two events.


def _cpu_milliseconds(step: Callable[[], None]) -> float:
    began = time.thread_time()
    step()
    return (time.thread_time() - began) * 1000


@pytest.fixture(params=["calls", pytest.param("milliseconds", marks=pytest.mark.long)])
def step_limit(request: pytest.FixtureRequest) -> Callable[..., object]:
    """A context manager that fails if a step of the standard event loop reaches the limit.

    Choose ``calls`` well below the number that the operation makes if it never yields.
    """

    @asynccontextmanager
    async def limited(*, calls: int, milliseconds: float = 50) -> AsyncIterator[None]:
        measure, limit = (_calls, calls) if request.param == "calls" else (_cpu_milliseconds, milliseconds)
        run, excessive = asyncio.Handle._run, []

        def measured(handle: asyncio.Handle) -> None:
            if (work := measure(partial(run, handle))) >= limit:
                excessive.append(f"{work:.0f} {request.param} in {handle!r}")

        with patch.object(asyncio.Handle, "_run", measured), no_garbage_collection():
            await asyncio.sleep(0)  # The block must begin and end at a step boundary.
            yield
            await asyncio.sleep(0)
        assert not excessive, excessive

    return limited
