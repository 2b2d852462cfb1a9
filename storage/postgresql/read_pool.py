"""The connections for reads. Their number follows the load, because other applications share the database."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import asyncpg

from ...common.errors import StoreError
from ...framework.concurrency import tasks
from .errors import is_disconnect

IDLE_SECONDS = 5.0
"""An unused connection is closed after this time, unless it is the last one."""
_WAIT_SECONDS = 30.0  # for a free connection
_MAINTENANCE_INTERVAL_SECONDS = 1.0


class ReadPool:
    """Between one and ``size`` connections, of which at most ``max_idle`` are unused.

    A pooler or ``max_connections`` can keep a new connection waiting indefinitely. A read therefore never waits for a
    particular one: a background task opens one at a time, and the read takes whichever connection is free first. One
    connection always stays open, so that a server can take over while other clients occupy all remaining ones.
    """

    def __init__(self, connect: Callable[[], Awaitable[asyncpg.Connection]], size: int, max_idle: int) -> None:
        self._connect, self._size, self._max_idle = connect, max(1, size), max(1, max_idle)
        self._loop = asyncio.get_running_loop()
        self._busy: set[asyncpg.Connection] = set()
        self._idle: deque[tuple[asyncpg.Connection, float]] = deque()  # each with the time of its last use, in order
        self._waiters: deque[asyncio.Future[asyncpg.Connection]] = deque()
        self._wakeup = asyncio.Event()
        self._task = asyncio.create_task(self._maintain(), name="maintain the database connections")

    async def close(self) -> None:
        """Close all connections, and fail the reads that are waiting. No read may start afterwards."""
        self._fail_waiters(StoreError("postgresql: the store is not open"))
        await tasks.cancel_and_wait(self._task)
        self.drop_connections()

    def drop_connections(self) -> None:
        """Close all connections, which fails the queries in flight."""
        for connection in self._busy:
            connection.terminate()
        self._drop_idle()

    async def fetch(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query and return its rows. Raises StoreError or one of DATABASE_ERRORS.

        If the caller is cancelled, asyncpg cancels the query in the database before the connection runs another one.
        """
        connection = self._take_idle() or await self._wait_for_connection()
        try:
            rows: Sequence[Any] = await connection.fetch(statement, *values)
            return rows
        except Exception as error:
            if is_disconnect(error):
                connection.terminate()
                self._drop_idle()  # they have probably broken too
            raise
        finally:
            self._release(connection)

    def _take_idle(self) -> asyncpg.Connection | None:
        """Return the most recently used connection, so that the others can expire."""
        while self._idle:
            connection, _ = self._idle.pop()
            if not connection.is_closed():
                self._busy.add(connection)
                return connection
        return None

    async def _wait_for_connection(self) -> asyncpg.Connection:
        waiter: asyncio.Future[asyncpg.Connection] = self._loop.create_future()
        self._waiters.append(waiter)
        if len(self._busy) < self._size:
            self._wakeup.set()
        try:
            async with asyncio.timeout(_WAIT_SECONDS):
                return await waiter
        except BaseException:
            if waiter.done() and not waiter.cancelled() and waiter.exception() is None:
                self._release(waiter.result())  # it was handed over just before the cancellation
            raise

    def _release(self, connection: asyncpg.Connection) -> None:
        """Give a connection to the read that has waited longest, or keep it for later."""
        self._busy.discard(connection)
        if connection.is_closed():
            self._wakeup.set()
        elif self._has_waiters():
            self._busy.add(connection)
            self._waiters.popleft().set_result(connection)
        elif len(self._idle) < self._max_idle:
            self._idle.append((connection, self._loop.time()))
        else:
            connection.terminate()

    def _has_waiters(self) -> bool:
        while self._waiters and self._waiters[0].done():
            self._waiters.popleft()
        return bool(self._waiters)

    def _fail_waiters(self, error: Exception) -> None:
        while self._has_waiters():
            self._waiters.popleft().set_exception(error)

    def _drop_idle(self) -> None:
        while self._idle:
            self._idle.pop()[0].terminate()
        self._wakeup.set()

    async def _maintain(self) -> None:
        """Open connections while reads are waiting or none is left, and close those that are no longer used."""
        while True:
            self._wakeup.clear()
            self._idle = deque(entry for entry in self._idle if not entry[0].is_closed())
            while len(self._idle) > 1 and self._loop.time() - self._idle[0][1] > IDLE_SECONDS:
                self._idle.popleft()[0].terminate()
            count = len(self._busy) + len(self._idle)
            if count and (count >= self._size or not self._has_waiters()):
                await tasks.wait_at_most(_MAINTENANCE_INTERVAL_SECONDS, self._wakeup)
                continue
            try:
                self._release(await self._connect())
            except Exception as error:  # the reads report it
                if self._busy:  # these connections can serve the reads, so do not keep asking a full database for more
                    await asyncio.sleep(_MAINTENANCE_INTERVAL_SECONDS)
                else:
                    self._fail_waiters(error)
                    self._wakeup.clear()
                    await tasks.wait_at_most(_MAINTENANCE_INTERVAL_SECONDS, self._wakeup)
