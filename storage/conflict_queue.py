"""A queue that serializes transactions that keep conflicting.

If many requests change the same list concurrently, each commit forces all the others to retry. Without a queue, this
would be slow, and some would starve.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar

_MAX_WAIT_SECONDS = 5.0  # bounded, because the lock holder may be waiting for this transaction
_has_turn = ContextVar("_has_turn", default=False)


class ConflictQueue:
    def __init__(self) -> None:
        self._lock = asyncio.Lock()

    async def acquire(self) -> Callable[[], None] | None:
        """Wait for the lock, and return the function that releases it. After a timeout, proceed without the lock.

        Return None if this transaction is nested in one that has already passed the queue.
        """
        if _has_turn.get():
            return None
        acquired = False
        with suppress(TimeoutError):
            async with asyncio.timeout(_MAX_WAIT_SECONDS):
                acquired = await self._lock.acquire()
        context_token = _has_turn.set(True)  # inherited by nested transactions

        def release() -> None:
            _has_turn.reset(context_token)
            if acquired:
                self._lock.release()

        return release
