"""The leader's connection, which is the only one that writes.

It holds an advisory lock, which is released when the connection closes, so there is only one leader at a time. Becoming
the leader also increments the *epoch* in the leader table, which acts as a fencing token: a group of batches is written
only if the epoch is still its server's, so a server that was cut off without noticing can no longer write. The same
statement records the group's sequence number. If the connection breaks during a write, this number shows whether the
group was written. It is read after the lock has been reacquired, because by then the old connection and its statement
have terminated.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from functools import partial

from sqlalchemy.ext.asyncio import AsyncConnection

from ...framework import tasks
from ...framework.errors import OutcomeUnknown, StoreError, StoreInUse, StoreUnreachable
from ...framework.tasks import wait_at_most
from .database import FAILURES, SCHEMA, Database, broken, driver, rows, watch

_log = logging.getLogger(__name__)

PATIENCE = 10.0
"""How many seconds requests wait for a broken connection to be replaced."""
HEARTBEAT = 2.0
"""The interval between health checks of an idle connection, and the timeout of each check, in seconds."""
_RETRY = 0.25

_LOCK = "SELECT pg_try_advisory_lock(to_regclass($1::text)::oid::bigint)"
_SESSION = (
    "SELECT set_config('default_transaction_isolation', 'read committed', false),"
    # Turn it on if it is off for this user. Any other setting is at least as safe.
    " CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', false) END"
)
_SETTINGS = (  # only existing ones: PostgreSQL 11 has no tcp_user_timeout
    "SELECT set_config(name, value, false)"
    " FROM unnest($1::text[], $2::text[]) AS wanted (name, value) JOIN pg_settings USING (name)"
)


class Writer:
    """Holds the leadership from ``open`` to ``close``, unless another server acquires it. Reconnects automatically."""

    def __init__(self, database: Database, *, lease: bool, patience: float, heartbeat: float) -> None:
        """Create the writer. Set ``lease`` if other servers are waiting to become the leader.

        With ``lease``, a server that has not reached the database for ``patience`` seconds must assume that it has lost
        the leadership. ``heartbeat`` is the health check interval in seconds.
        """
        self._database = database
        self._lease = lease
        self._patience = patience
        self._heartbeat = heartbeat
        self._connection: AsyncConnection | None = None
        self._process = 0  # process id of the connection on the database server
        self._epoch = 0
        self._number = 0  # number of the last group that is known to be written
        self._recorded = 0  # number of the last group in the database when the connection was made
        self._sending = False
        self._turn = asyncio.Lock()  # one statement at a time
        self._up = asyncio.Event()
        self._down = asyncio.Event()
        self._since = 0.0  # when the connection broke
        self._heard = 0.0  # when the database last responded on this connection
        self._reason: StoreError = StoreUnreachable("postgresql: not connected")
        self._lost: StoreError | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._ending = tasks.Group()  # connections that are being closed
        name = database.leader_name
        self._take = f"UPDATE {name} SET epoch = epoch + 1 RETURNING epoch, commits"  # noqa: S608
        self._state = f"SELECT epoch, commits FROM {name}"  # noqa: S608
        self._write = (
            f"WITH fence AS (UPDATE {name} SET commits = $2 WHERE epoch = $1 RETURNING 1),"  # noqa: S608
            f" removed AS (DELETE FROM {database.name} USING fence WHERE key = ANY($5)),"
            f" stored AS (INSERT INTO {database.name} SELECT row.* FROM fence, unnest($3::bytea[], $4::bytea[]) AS row"
            " ON CONFLICT (key) DO UPDATE SET value = excluded.value)"
            " SELECT 1 FROM fence"
        )

    @property
    def leads(self) -> bool:
        """Whether this server currently has a connection with the lock, as far as it knows."""
        return self._connection is not None

    async def open(self) -> None:
        """Acquire the leader lock and start a new epoch.

        Raises StoreInUse if another server holds the lock, and otherwise StoreError or one of DATABASE_ERRORS.
        """
        connection = await self._connect()
        if connection is None:
            raise StoreInUse("postgresql: another server has the store in use: stop that one, or set ha_enabled")
        try:
            self._epoch, self._number = await self._leader(connection, self._take)
        except BaseException:
            await _end(connection)
            raise
        self._adopt(connection, self._number)
        self._keeping = asyncio.create_task(self._keep())

    async def close(self) -> None:
        """Release the leader lock, so that another server can acquire it."""
        monitor_task, self._keeping = self._keeping, None
        await tasks.end(monitor_task)
        connection, self._connection = self._connection, None
        if connection is not None:
            await _end(connection)
        await asyncio.gather(*self._ending)
        self._lost = self._lost or StoreError("postgresql: the store is not open")
        self._up.set()

    async def deposed(self) -> StoreError:
        """Wait until this server has permanently lost the leadership, and return the reason."""
        while self._lost is None:
            self._down.clear()
            await self._down.wait()
        return self._lost

    async def connected(self) -> AsyncConnection:
        """Return the connection. If it is broken, wait for a new one for a limited time. Raises StoreError."""
        while (connection := self._connection) is None:
            if self._lost is not None:
                raise self._lost
            remaining = self._since + self._patience - asyncio.get_running_loop().time()
            if remaining <= 0:
                raise StoreUnreachable(str(self._reason))
            await wait_at_most(remaining, self._up)
        return connection

    async def write(self, keys: Sequence[bytes], values: Sequence[bytes], removed: Sequence[bytes]) -> None:
        """Write a group durably, resending it after a reconnect if necessary.

        Raises OutcomeUnknown if it may have been written, and StoreError or one of DATABASE_ERRORS if it was not.
        """
        number = self._number + 1
        try:
            while True:
                try:
                    connection = await self.connected()
                except StoreError as error:
                    if self._sending:
                        raise OutcomeUnknown(str(error)) from error
                    raise
                if self._sending and self._recorded == number:
                    break  # it was written, and only the response was lost
                self._sending = True
                try:
                    async with self._turn:
                        written = await rows(connection, self._write, self._epoch, number, keys, values, removed)
                except FAILURES as error:
                    if not broken(error):
                        raise
                    self._drop(connection, error)
                    continue
                except BaseException as error:
                    self._drop(connection, error)
                    raise
                if not written:
                    raise self._depose("another server has taken the lead")
                self._heard = asyncio.get_running_loop().time()
                break
        finally:
            self._sending = False
        self._number = number

    # The connection

    async def _connect(self) -> AsyncConnection | None:
        """Connect and try to acquire the lock. Return None if another connection holds it.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        connection, session = await self._database.connect(), self._database.url.session
        try:
            await rows(connection, _SESSION)
            await rows(connection, _SETTINGS, list(session), list(session.values()))
            ((locked,),) = await rows(connection, _LOCK, self._database.leader_name)
            if locked:
                ((self._process,),) = await rows(connection, "SELECT pg_backend_pid()")
                return connection
            epoch, _ = await self._leader(connection, self._state)
            if self._epoch and epoch == self._epoch:
                # The epoch is unchanged, so the lock is held by this server's old connection, which the database has
                # not yet noticed is dead.
                await rows(
                    connection,
                    "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND pid = $1",
                    self._process,
                )
            elif self._epoch:
                self._depose("another server has taken the lead")
        except BaseException:
            await _end(connection)
            raise
        await _end(connection)
        return None

    async def _leader(self, connection: AsyncConnection, statement: str) -> tuple[int, int]:
        """Run ``statement`` on the leader table, and return the epoch and the number of commits.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        result = await rows(connection, statement)
        if not result:
            name = self._database.leader_name
            raise StoreError(f"postgresql: the table {name} is empty: add its row, (1, {SCHEMA}, 0, 0)")
        ((epoch, commits),) = result
        return epoch, commits

    def _adopt(self, connection: AsyncConnection, recorded: int) -> None:
        """Start writing on a connection that holds the lock. ``recorded`` is the last group number in the database."""
        self._recorded = recorded
        self._heard = asyncio.get_running_loop().time()
        self._connection = connection
        self._up.set()
        watch(
            connection,
            partial(self._drop, connection, StoreUnreachable("postgresql: the database closed the connection")),
        )

    def _drop(self, connection: AsyncConnection, error: BaseException) -> None:
        """Discard a connection that can no longer be used."""
        if self._connection is not connection:
            return
        self._connection = None
        self._up.clear()
        self._since = asyncio.get_running_loop().time()
        self._reason = self._database.explain(error)
        self._down.set()
        self._ending.begin(_end(connection))
        _log.warning("the connection for writing broke, reconnecting: %s", self._reason)

    def _depose(self, reason: str) -> StoreError:
        """Give up the leadership permanently, wake all waiters, and return the error that explains why."""
        self._lost = self._lost or StoreError(f"postgresql: this server does not lead any more: {reason}")
        if self._connection is not None:
            self._drop(self._connection, self._lost)
        self._up.set()
        self._down.set()
        return self._lost

    async def _keep(self) -> None:
        """Check the connection regularly, and replace it if it breaks."""
        loop = asyncio.get_running_loop()
        while self._lost is None:
            if self._connection is not None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._heartbeat):
                        await self._wait_down()
                await self._look()
                continue
            limit = asyncio.timeout_at(self._heard + self._patience if self._lease else None)
            try:
                async with limit:
                    await self._again()
            except Exception as error:  # any error may be transient
                if not limit.expired():
                    self._explain(error)
            if self._connection is None:
                if self._lease and loop.time() - self._heard > self._patience:
                    self._depose(f"it could not reach the database for {self._patience:g} seconds; {self._reason}")
                    return
                await asyncio.sleep(_RETRY)

    def _explain(self, error: Exception) -> None:
        """Record why reconnecting failed, for the log and for the requests that fail meanwhile."""
        reason = self._database.explain(error)
        if str(reason) != str(self._reason):
            _log.warning("still without a connection for writing: %s", reason)
        self._reason = reason

    async def _wait_down(self) -> None:
        """Wait until the connection is lost."""
        while self._connection is not None:
            self._down.clear()
            await self._down.wait()

    async def _look(self) -> None:
        """Ping the connection if it is idle, and drop it if the ping fails."""
        connection = self._connection
        if connection is None or self._turn.locked():
            return
        async with self._turn:
            try:
                async with asyncio.timeout(self._heartbeat):
                    await rows(connection, "SELECT 1")
                self._heard = asyncio.get_running_loop().time()
            except FAILURES as error:
                self._drop(connection, error)

    async def _again(self) -> None:
        """Reconnect and reacquire the lock. Step down if another server has been leader, or if commits were lost."""
        connection = await self._connect()
        if connection is None:
            self._explain(StoreUnreachable("postgresql: another connection holds the lock for writing"))
            return
        try:
            epoch, recorded = await self._leader(connection, self._state)
        except BaseException:
            await _end(connection)
            raise
        if epoch != self._epoch:
            self._depose("another server has led meanwhile")
        elif not self._number <= recorded <= self._number + self._sending:
            self._depose("the database lacks what it had acknowledged: was it restored, or a replica promoted?")
        else:
            self._adopt(connection, recorded)
            _log.info("connected again")
            return
        await _end(connection)


async def _end(connection: AsyncConnection) -> None:
    """Close the connection permanently, which also releases its lock."""
    with contextlib.suppress(*FAILURES):  # it may have broken, and then SQLAlchemy has closed it
        driver(connection).terminate()
    with contextlib.suppress(*FAILURES):
        await connection.invalidate()
        await connection.close()
