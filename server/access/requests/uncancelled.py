"""Runs work that must not stop half-way, even if the request that started it is cancelled."""

import asyncio
from collections.abc import Awaitable

from ....framework.concurrency import tasks

_running_tasks = tasks.Group()


def run_to_completion[T](work: Awaitable[T]) -> asyncio.Future[T]:
    """Start ``work`` in a task that completes even if the caller is cancelled, and return a future for its result."""
    outcome: asyncio.Future[T] = asyncio.get_running_loop().create_future()
    _running_tasks.spawn(_run(work, outcome))
    return outcome


async def _run[T](work: Awaitable[T], outcome: asyncio.Future[T]) -> None:
    """Run ``work``, and pass its result or exception to the future ``outcome``.

    The task itself never fails, to avoid a reference cycle: after a timeout, the error's traceback leads back to the
    task. For the same reason, this frame, which references the future, is removed from the traceback.
    """
    try:
        result = await work
    except asyncio.CancelledError:
        outcome.cancel()
        raise
    except BaseException as error:
        if not outcome.done():
            outcome.set_exception(error.with_traceback(error.__traceback__ and error.__traceback__.tb_next))
    else:
        if not outcome.done():
            outcome.set_result(result)
