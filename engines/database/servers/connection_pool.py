"""A pool of database connections."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

_ACQUIRE_TIMEOUT_SECONDS = 20.0  # How long to wait for a free connection.
_CLOSE_TIMEOUT_SECONDS = 5.0


class ConnectionPool:
    """A bounded connection pool that, unlike asyncpg's, can be closed while it is in use.

    After that, every connection is closed when it is returned.
    """

    def __init__(self, size: int, idle: int | None = None, lifetime: float = 0.0) -> None:
        """Allow ``size`` connections, of which ``idle`` (None: all) are kept open, each for ``lifetime`` seconds (0: no
        limit).
        """
        self._slots = asyncio.Semaphore(size)
        self._unreserved_slots = asyncio.Semaphore(max(size - 1, 1))
        self._max_idle = size if idle is None else idle
        self._lifetime = lifetime
        self._idle: list[tuple[Any, float]] = []  # each with the time at which it was opened
        self._closed = False

    @contextlib.asynccontextmanager
    async def acquire(self, connect: Callable[[], Awaitable[Any]], *, may_block: bool = False) -> AsyncIterator[Any]:
        """Yield an idle connection, or a new one from ``connect``. Raises TimeoutError if none becomes free in time.

        The connection is closed if the block raises, because its state is then unknown. Callers that ``may_block`` on
        a lock in the database leave one connection to the others, unless the pool has only one.
        """
        async with contextlib.AsyncExitStack() as slots:
            async with asyncio.timeout(_ACQUIRE_TIMEOUT_SECONDS):
                if may_block:
                    await slots.enter_async_context(self._unreserved_slots)
                await slots.enter_async_context(self._slots)
            session, opened_at = await self._get_or_connect(connect)
            try:
                yield session
            except BaseException:
                # this also cancels a statement, which could otherwise take effect much later
                await _close_quietly(session)
                raise
            if self._closed or self._is_expired(opened_at) or len(self._idle) >= self._max_idle:
                await _close_quietly(session)
            else:
                self._idle.append((session, opened_at))

    async def _get_or_connect(self, connect: Callable[[], Awaitable[Any]]) -> tuple[Any, float]:
        """Return an idle connection or a new one, and the time at which it was opened."""
        while self._idle:
            session, opened_at = self._idle.pop()
            if not session.is_closed():
                if not self._is_expired(opened_at):
                    return session, opened_at
                await _close_quietly(session)
        return await connect(), asyncio.get_running_loop().time()

    def _is_expired(self, opened_at: float) -> bool:
        """Return whether a connection that was opened at ``opened_at`` has exceeded its lifetime."""
        return self._lifetime > 0 and asyncio.get_running_loop().time() - opened_at > self._lifetime

    async def close(self) -> None:
        """Mark the pool as closed and close its idle connections, without waiting for those in use."""
        self._closed = True
        idle, self._idle = self._idle, []
        for session, _ in idle:
            await _close_quietly(session)


async def _close_quietly(session: Any) -> None:
    with contextlib.suppress(Exception):  # The connection is closed even if this fails.
        await session.close(timeout=_CLOSE_TIMEOUT_SECONDS)
