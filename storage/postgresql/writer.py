"""The write connection of a server that uses the database exclusively, without ``ha_enabled``.

It holds an advisory lock, which is released when the connection closes, so there is only one leader at a time. Becoming
the leader also increments the *epoch* in the leader table, which acts as a fencing token: a group of batches is written
only if the epoch is still its server's, so a server that was cut off without noticing can no longer write. The same
statement records the group's sequence number. If the connection breaks during a write, this number shows whether the
group was written. It is read after the lock has been reacquired, because by then the old connection and its statement
have terminated.
"""

import asyncio
import contextlib
import logging

import asyncpg
from sqlalchemy import select, update

from ...common.errors import OutcomeUnknown, StoreError, StoreInUse, StoreUnreachable
from ...framework.concurrency import tasks
from ...framework.concurrency.tasks import wait_at_most
from .commits import LOST_WRITES, Commit
from .database import Database
from .errors import DATABASE_ERRORS, is_disconnect, require_writable
from .tables import to_sql

_log = logging.getLogger(__name__)

RECONNECT_TIMEOUT_SECONDS = 10.0
"""How many seconds requests wait for a broken connection to be replaced."""
HEARTBEAT_SECONDS = 2.0
"""The interval between health checks of an idle connection, and the timeout of each check, in seconds."""
_RETRY_INTERVAL_SECONDS = 0.25

_LOCK_SQL = "SELECT pg_try_advisory_lock(to_regclass($1::text)::oid::bigint)"


class Writer:
    """Holds the leadership from ``start_networking`` to ``close``, unless another server acquires it. Reconnects
    automatically."""

    def __init__(self, database: Database, *, patience: float, heartbeat: float) -> None:
        """Create the writer. ``patience`` is the reconnect timeout and ``heartbeat`` the health check interval, both in
        seconds.
        """
        self._database = database
        self._reconnect_timeout = patience
        self._heartbeat = heartbeat
        self._connection: asyncpg.Connection | None = None
        self._epoch = 0
        self._last_group = 0  # number of the last group that is known to be written
        self._recorded = 0  # number of the last group in the database when the connection was made
        self._sending = False
        self._statement_lock = asyncio.Lock()  # one statement at a time
        self._up = asyncio.Event()
        self._down = asyncio.Event()
        self._disconnected_at = 0.0  # when the connection broke
        self._reason: StoreError = StoreUnreachable("postgresql: not connected")
        self._lost: StoreError | None = None
        self._monitor_task: asyncio.Task[None] | None = None
        leader = database.leader
        counters = epoch, commits = leader.c.epoch, leader.c.commits
        self._new_epoch_sql = to_sql(update(leader).values(epoch=epoch + 1).returning(*counters))
        self._state_sql = to_sql(select(*counters))
        self._confirm_sql = to_sql(update(leader).values(commits=commits).returning(*counters))

    @property
    def is_leader(self) -> bool:
        """Whether this server currently has a connection with the lock, as far as it knows."""
        return self._connection is not None

    async def start_networking(self) -> None:
        """Acquire the leader lock and start a new epoch.

        Raises StoreInUse if another server holds the lock, and otherwise StoreError or one of DATABASE_ERRORS.
        """
        connection = await self._connect()
        if connection is None:
            raise StoreInUse("postgresql: the store is in use by another server: stop that server, or set ha_enabled")
        try:
            self._epoch, self._last_group = await self._query_leader_row(connection, self._new_epoch_sql)
        except BaseException:
            connection.terminate()
            raise
        self._use_connection(connection, self._last_group)
        self._monitor_task = tasks.essential(asyncio.create_task(self._monitor_connection()))

    async def close(self) -> None:
        """Release the leader lock, so that another server can acquire it."""
        monitor_task, self._monitor_task = self._monitor_task, None
        await tasks.cancel_and_wait(monitor_task)
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.terminate()
        self._lost = self._lost or StoreError("postgresql: the store is not open")
        self._up.set()

    async def deposed(self) -> StoreError:
        """Wait until this server has permanently lost the leadership, and return the reason."""
        while self._lost is None:
            self._down.clear()
            await self._down.wait()
        return self._lost

    async def connected(self) -> asyncpg.Connection:
        """Return the connection. If it is broken, wait for a new one for a limited time. Raises StoreError."""
        while (connection := self._connection) is None:
            if self._lost is not None:
                raise self._lost
            remaining = self._disconnected_at + self._reconnect_timeout - asyncio.get_running_loop().time()
            if remaining <= 0:
                raise StoreUnreachable(str(self._reason))
            await wait_at_most(remaining, self._up)
        return connection

    async def write(self, commit: Commit) -> int:
        """Run a commit durably, resending it after a reconnect if necessary, and return its number.

        Raises OutcomeUnknown if it may have been written, and StoreError or one of DATABASE_ERRORS if it was not.
        """
        number = self._last_group + 1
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
                    async with self._statement_lock:
                        written = await commit(connection, self._epoch, number)
                except DATABASE_ERRORS as error:
                    if not is_disconnect(error):
                        raise
                    self._drop(connection, error)
                    continue
                except BaseException as error:
                    self._drop(connection, error)
                    raise
                if not written:
                    raise self._step_down("another server has become the leader")
                break
        finally:
            self._sending = False
        self._last_group = number
        return number

    # The connection

    async def _connect(self) -> asyncpg.Connection | None:
        """Connect and try to acquire the lock. Return None if another connection holds it.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        connection = await self._database.open_session()
        try:
            if await connection.fetchval(_LOCK_SQL, self._database.leader_name):
                return connection
            # If the epoch is unchanged, this server's old session still holds the lock, and is being terminated.
            epoch, _ = await self._query_leader_row(connection, self._state_sql)
            if self._epoch and epoch != self._epoch:
                self._step_down("another server has become the leader")
        except BaseException:
            connection.terminate()
            raise
        connection.terminate()
        return None

    async def _query_leader_row(self, connection: asyncpg.Connection, statement: str) -> tuple[int, int]:
        """Run ``statement`` on the leader table, and return the epoch and the number of commits.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        result = await connection.fetch(statement)
        if not result:
            raise self._database.missing_row_error()
        ((epoch, commits),) = result
        return epoch, commits

    def _use_connection(self, connection: asyncpg.Connection, recorded: int) -> None:
        """Start writing on a connection that holds the lock. ``recorded`` is the last group number in the database."""
        self._recorded = recorded
        self._connection = connection
        self._up.set()
        closed = StoreUnreachable("postgresql: the database closed the connection")
        connection.add_termination_listener(lambda _: self._drop(connection, closed))

    def _drop(self, connection: asyncpg.Connection, error: BaseException) -> None:
        """Discard a connection that can no longer be used."""
        if self._connection is None or self._connection is not connection:
            return
        self._connection = None
        self._up.clear()
        self._disconnected_at = asyncio.get_running_loop().time()
        self._reason = self._database.to_store_error(error)
        self._down.set()
        connection.terminate()
        _log.warning("lost the write connection, reconnecting: %s", self._reason)

    def _step_down(self, reason: str) -> StoreError:
        """Give up the leadership permanently, wake all waiters, and return the error that explains why."""
        self._lost = self._lost or StoreError(f"postgresql: this server is no longer the leader: {reason}")
        if self._connection is not None:
            self._drop(self._connection, self._lost)
        self._up.set()
        self._down.set()
        return self._lost

    async def _monitor_connection(self) -> None:
        """Check the connection regularly, and replace it if it breaks."""
        while self._lost is None:
            if self._connection is not None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._heartbeat):
                        await self._wait_down()
                await self._ping()
                continue
            try:
                await self._reconnect()
            except Exception as error:  # any error may be transient
                self._record_failure(error)
            if self._connection is None:
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)

    def _record_failure(self, error: Exception) -> None:
        """Record why reconnecting failed, for the log and for the requests that fail meanwhile."""
        reason = self._database.to_store_error(error)
        if str(reason) != str(self._reason):
            _log.warning("failed to re-establish the write connection: %s", reason)
        self._reason = reason

    async def _wait_down(self) -> None:
        """Wait until the connection is lost."""
        while self._connection is not None:
            self._down.clear()
            await self._down.wait()

    async def _ping(self) -> None:
        """Ping the connection if it is idle, and drop it if the ping fails."""
        connection = self._connection
        if connection is None or self._statement_lock.locked():
            return
        async with self._statement_lock:
            try:
                async with asyncio.timeout(self._heartbeat):
                    require_writable(await connection.fetchval("SHOW transaction_read_only"))
            except DATABASE_ERRORS as error:
                self._drop(connection, error)

    async def _reconnect(self) -> None:
        """Reconnect and reacquire the lock. Step down if another server has been leader, or if commits were lost."""
        connection = await self._connect()
        if connection is None:
            self._record_failure(StoreUnreachable("postgresql: another connection holds the write lock"))
            return
        try:
            # A commit in doubt may be visible without being replicated. A write waits for the synchronous replica.
            statement = self._confirm_sql if self._sending else self._state_sql
            epoch, recorded = await self._query_leader_row(connection, statement)
        except BaseException:
            connection.terminate()
            raise
        if epoch != self._epoch:
            self._step_down("another server was the leader in the meantime")
        elif not self._last_group <= recorded <= self._last_group + self._sending:
            self._step_down(LOST_WRITES)
        else:
            self._database.drop_read_connections()
            self._use_connection(connection, recorded)
            _log.info("reconnected to the database")
            return
        connection.terminate()
