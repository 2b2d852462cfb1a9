"""The way to wait for a condition that offers no event: ``until`` in a function, and ``eventually`` in a coroutine.

Both return the first true result of the condition. Their timeout only ends a test that would otherwise hang, so it is
long enough for a very busy machine.
"""

import asyncio
import inspect
import time
from collections.abc import Callable
from typing import Any

TIMEOUT_SECONDS = 240.0

_Errors = type[Exception] | tuple[type[Exception], ...]


class NeverTrueError(AssertionError):
    """The wait has ended, and the condition does not hold."""


def until(
    condition: Callable[[], Any],
    seconds: float = TIMEOUT_SECONDS,
    problem: Callable[[], object] = str,
    *,
    ignoring: _Errors = FileNotFoundError,
    unless: Callable[[], object] = bool,
) -> Any:
    """Wait until ``condition`` holds. An error in ``ignoring`` means that it does not hold yet.

    The test fails after ``seconds``, or as soon as ``unless`` holds, for example because a server has exited. The
    failure shows the result of ``problem``, such as that server's log.
    """
    deadline, pause, error = time.monotonic() + seconds, 0.01, None
    while True:
        hopeless = unless() or time.monotonic() > deadline  # Checked first, so that the condition gets a last try.
        try:
            if result := condition():
                return result
        except ignoring as ignored:
            error = ignored
        if hopeless:
            raise NeverTrueError(f"the condition did not come true\n{problem()}") from error
        time.sleep(pause)
        pause = min(pause * 1.2, 0.05)


async def eventually(
    condition: Callable[[], Any],
    seconds: float = TIMEOUT_SECONDS,
    problem: Callable[[], object] = str,
    *,
    ignoring: _Errors = FileNotFoundError,
) -> Any:
    """Like ``until``, but ``condition`` may return an awaitable.

    Only the event loop's clock is used, so this also works on simulated time.
    """
    error = None
    try:
        async with asyncio.timeout(seconds) as timeout:
            while True:
                try:
                    result = condition()
                    if inspect.isawaitable(result):
                        result = await result
                    if result:
                        return result
                except ignoring as ignored:
                    error = ignored
                await asyncio.sleep(0.005)
    except TimeoutError:
        if not timeout.expired():
            raise
    raise NeverTrueError(f"the condition did not come true\n{problem()}") from error
