"""Helpers for background tasks: tracking, cancellation, retries and locks."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from itertools import count
from typing import Any, override
from weakref import WeakValueDictionary

from ...common.backoff import Backoff
from ...common.errors import CaveauError, forget_traceback
from ..problems import Job, Problems

FATAL = "fatal"
"""The key that marks a failure as one that must stop the server, in the context of the loop's exception handler."""


class Group(set[asyncio.Task[Any]]):
    """A set of running tasks. It keeps them alive, because asyncio holds only weak references."""

    def named(self, prefix: str) -> list[asyncio.Task[Any]]:
        """Return the unfinished tasks whose names begin with ``prefix``."""
        return [task for task in self if task.get_name().startswith(prefix)]

    def spawn[T](self, work: Coroutine[Any, Any, T], name: str | None = None) -> asyncio.Task[T]:
        """Start a task, and keep it in the set until it finishes."""
        task = asyncio.create_task(work, name=name)
        self.add(task)
        task.add_done_callback(self.discard)
        return task


def essential[T](task: asyncio.Task[T]) -> asyncio.Task[T]:
    """Mark a long-running task that nothing restarts. If it fails unexpectedly, the server exits."""
    task.add_done_callback(_report_failure)
    return task


def _report_failure(task: asyncio.Task[Any]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        is_fatal = not isinstance(error, CaveauError)  # such as Sealed, after which the task is no longer needed
        message = f"the task {task.get_name()!r} failed"
        task.get_loop().call_exception_handler({"message": message, "exception": error, FATAL: is_fatal})


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel the tasks and wait for them to finish. None stands for a task that was never started."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


async def shield[T](work: Awaitable[T]) -> T:
    """Return the result of ``work``, which continues if the caller is cancelled.

    After a cancellation, ``asyncio.shield`` logs any error of the work, even one that is expected and that another
    waiter handles. Here, asyncio logs an error only if nobody retrieves it.
    """
    future = asyncio.ensure_future(work)
    if not future.done():
        await asyncio.wait([future])
    return future.result()


async def wait_at_most(seconds: float | None, event: asyncio.Event) -> None:
    """Wait for an event for at most ``seconds``."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


async def retry_until_success(
    work: Callable[[], Awaitable[object]], problem: str, pause: float, max_pause: float = 0.0, *, job: Job | None = None
) -> None:
    """Retry ``work`` until it succeeds, whatever it raises. Errors go to ``job``, prefixed with ``problem``.

    The backoff starts at ``pause`` seconds, and doubles up to ``max_pause``.
    """
    job = job or Problems().job("maintenance")  # outside a server, errors are only logged
    try:
        for failures in count(1):
            try:
                await work()
                return
            except Exception as error:
                job.fail(f"{problem}; this will be retried", error)
                forget_traceback(error)
            await asyncio.sleep(Backoff(pause, max_pause).delay(failures))
    finally:
        job.clear()  # also if the work was cancelled, because it is no longer needed


class SharedFuture[T](asyncio.Future[T]):
    """A future that cancelling one waiter does not cancel. Unlike ``shield``, it needs no future per waiter."""

    @override
    def cancel(self, msg: object = None) -> bool:
        return False


class NamedLocks:
    """One lock per name, for operations on an external system that must not overlap: ``async with locks("name"):``."""

    def __init__(self) -> None:
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    def __call__(self, name: str) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())
