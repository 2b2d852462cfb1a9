"""The write connection of a cluster member: it acquires the lease, commits under it, and releases it."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from math import inf

import asyncpg

from ...common.errors import CaveauError, OutcomeUnknown, StoreError
from ..raft.interface import NotLeader
from .cluster_rows import LEASE_KEY, Lease, encode_row, open_member_session
from .commits import Commit
from .database import SCHEMA_VERSION, Database
from .errors import DATABASE_ERRORS, is_disconnect

_RECONNECT_TIMEOUT_SECONDS = 10.0
_RETRY_INTERVAL_SECONDS = 0.1
_CONNECTION_CHECK_INTERVAL_SECONDS = 1.0


class LeaseWriter:
    """Runs all statements that change the leader table, one at a time."""

    def __init__(self, database: Database, session_lock: int, on_lease_lost: Callable[[str], None]) -> None:
        """``on_lease_lost`` is called with the reason if a commit shows that the lease can no longer be used."""
        self._database, self._session_lock, self._on_lease_lost = database, session_lock, on_lease_lost
        self._connection: asyncpg.Connection | None = None
        self._lock = asyncio.Lock()
        self.backend_pid = 0
        """The process ID of the connection in the database."""
        self.lease: Lease | None = None
        """The lease that this server holds."""
        self.last_commit = 0
        """The number of the last commit that is known to be durable, while this server holds the lease."""
        self.unsettled_epoch = 0
        """The last epoch in which the outcome of a commit stayed unknown. It can still commit until the epoch ends."""
        leader, entries = database.leader_name, database.name
        self._acquire_sql = (
            f"WITH won AS (UPDATE {leader} SET epoch = $1, schema = greatest(schema, {SCHEMA_VERSION})"  # noqa: S608 - quoted, here and below
            " WHERE epoch = $1::bigint - 1 AND commits = $2 RETURNING 1)"
            f" INSERT INTO {entries} SELECT $3, $4 FROM won"
            " ON CONFLICT (key) DO UPDATE SET value = excluded.value RETURNING 1"
        )
        self._release_sql = (
            f"WITH fence AS (UPDATE {leader} SET epoch = epoch WHERE epoch = $1 RETURNING 1)"  # noqa: S608
            f" UPDATE {entries} SET value = $3 FROM fence WHERE key = $2"
        )
        self._confirm_sql = f"UPDATE {leader} SET commits = commits WHERE epoch = $1 AND commits = $2 RETURNING 1"  # noqa: S608

    async def keep_connected(self) -> None:
        """Keep the connection open until cancelled. At a takeover, the database or its pooler may have none left."""
        while True:
            with suppress(*DATABASE_ERRORS, CaveauError):  # the follower reports outages
                async with self._lock:
                    await self._connect()
            await asyncio.sleep(_CONNECTION_CHECK_INTERVAL_SECONDS)

    async def acquire(self, lease: Lease) -> bool:
        """Start the epoch of ``lease``, unless the database has moved on from the state that it is based on.

        Returns whether the lease was acquired. Raises StoreError or one of DATABASE_ERRORS.
        """
        async with self._lock:
            try:
                rows = await (await self._connect()).fetch(
                    self._acquire_sql, lease.epoch, lease.commits, LEASE_KEY, encode_row(lease)
                )
            except BaseException:
                self.abandon()
                raise
            if rows:
                self.lease, self.last_commit = lease, lease.commits
            return bool(rows)

    async def release(self) -> None:
        """Wait for the commit in flight, and then record that the next leader need not wait for this one.

        The server must have stopped serving as the leader. Raises StoreError or one of DATABASE_ERRORS.
        """
        async with self._lock:
            lease, self.lease = self.lease, None
            if lease is not None:
                row = encode_row(replace(lease, released=True))
                connection = await self._connect()
                await connection.execute(self._release_sql, lease.epoch, LEASE_KEY, row)

    def abandon(self) -> None:
        """Stop using the lease without telling the database, and fail the commit in flight."""
        self.lease = None
        self._disconnect()

    async def write(self, commit: Commit) -> int:
        """Run a commit durably, resending it after a reconnect if necessary, and return its number.

        Raises OutcomeUnknown if it may have been written, and NotLeader or one of DATABASE_ERRORS if it was not.
        """
        lease = self.lease
        async with self._lock:
            if lease is None or self.lease is not lease:
                raise NotLeader(None)
            number, in_doubt, reason = self.last_commit + 1, False, "this server is no longer the leader"
            deadline = inf  # set by the first failure
            while (connection := await self._reconnect(lease, deadline)) is not None:
                try:
                    # If a resent commit is rejected, the first attempt may have succeeded. The check for that is
                    # itself a write, for two reasons. It waits for the row lock of an attempt that is still running.
                    # And it waits for a synchronous replica, which an attempt stops doing if its session is terminated.
                    if await commit(connection, lease.epoch, number) or (
                        in_doubt and await connection.fetch(self._confirm_sql, lease.epoch, number)
                    ):
                        self.last_commit = number
                        return number
                    break
                except Exception as error:
                    is_broken = isinstance(error, DATABASE_ERRORS) and is_disconnect(error)
                    if not in_doubt and not is_broken and isinstance(error, asyncpg.PostgresError | StoreError):
                        raise  # the database has rolled it back
                    reason, in_doubt = str(self._database.to_store_error(error)), True
                    if not is_broken:
                        break
                    self._disconnect()
                    deadline = min(deadline, asyncio.get_running_loop().time() + _RECONNECT_TIMEOUT_SECONDS)
                    await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
            # A commit in doubt may still be on its way to the database, so its number must not be used again in this
            # epoch. Giving up the lease makes the next commit wait for a new epoch, which fences it.
            if in_doubt:
                self.unsettled_epoch = lease.epoch
            if self.lease is lease:
                self._on_lease_lost("a commit was rejected, or could not reach the database")
            raise OutcomeUnknown(reason) if in_doubt else NotLeader(None)

    async def _reconnect(self, lease: Lease, deadline: float) -> asyncpg.Connection | None:
        """Return the connection, and wait for a new one if it is broken. Return None on timeout, at the loop time
        ``deadline``, or if ``lease`` is lost.
        """
        loop = asyncio.get_running_loop()
        deadline = min(deadline, loop.time() + _RECONNECT_TIMEOUT_SECONDS)
        while self.lease is lease and loop.time() < deadline:
            try:
                connection = await self._connect()
            except DATABASE_ERRORS:
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
            else:
                return connection if self.lease is lease else None
        return None

    async def _connect(self) -> asyncpg.Connection:
        """Return the connection, and open one if necessary. Raises StoreError or one of DATABASE_ERRORS."""
        connection = self._connection
        if connection is None or connection.is_closed():
            connection = self._connection = await open_member_session(self._database, self._session_lock)
            self.backend_pid = await connection.fetchval("SELECT pg_backend_pid()")  # a pooler reports another one
        return connection

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.terminate()
