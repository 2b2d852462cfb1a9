"""The rows and advisory locks through which the servers of a cluster coordinate, and the session that uses them.

The rows are in the table of the entries, under keys that no entry can have. A cluster therefore needs no further
table or privilege, and listings and snapshots never contain the rows. They are not encrypted.

- The *lease* names the server that started the current epoch.
- Each unsealed server rewrites its *member* row as a heartbeat.
- The *change log* lists the keys of each recent commit (see ``commits``).

There are two kinds of advisory locks. Every server that may lead shares the *store lock*, which a server without
``ha_enabled`` needs exclusively. And each session holds its server's *session lock*, which shows to the others
that the server's process is still connected.
"""

from collections.abc import Collection, Mapping
from dataclasses import fields
from typing import Any

import asyncpg
import orjson
from sqlalchemy import select

from ...common.records import record_class
from ..physical.listing import prefix_end
from .commits import CHANGE_LOG_PREFIX, change_log_key, changed_keys
from .database import END_OF_ENTRIES, Database
from .errors import require_writable
from .tables import argument, to_sql

LEASE_KEY = END_OF_ENTRIES + b"lease"
_MEMBER_PREFIX = END_OF_ENTRIES + b"members/"
_MEMBERS_END = END_OF_ENTRIES + prefix_end("members/").encode()
_MAX_MEMBERS = 1000
_MAX_FETCHED_COMMITS = 10_000  # a standby that is further behind reloads everything
_TABLE_OID = "to_regclass($1::text)::oid"  # of the leader table, which identifies the store in advisory locks
_ADVISORY_LOCKS = (
    "pg_locks WHERE locktype = 'advisory' AND granted"
    " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
)
_ASYNC_COMMIT = "set_config('synchronous_commit', 'off', true)"  # for rows that may be lost in a crash


@record_class(frozen=True, slots=True)
class Lease:
    """The leader of ``epoch``. It has no expiry time, because servers measure time only on their own clocks."""

    epoch: int
    node: str
    address: str  # of the node's cluster port, or "" if it has none
    session_lock: int
    commits: int  # the number of the last commit before the epoch
    transferred: bool  # whether the previous leader had released its lease
    released: bool = False  # whether the node has stopped serving as the leader


@record_class(frozen=True, slots=True)
class Member:
    """An unsealed server, as of its last heartbeat."""

    node: str
    address: str
    info: Mapping[str, Any]  # what the server reports about itself
    heartbeat: int  # a counter
    leads: int  # the epoch whose lease it holds, or 0
    key_term: int  # the newest encryption key that it has loaded


@record_class(frozen=True, slots=True)
class DatabaseState:
    """The state of the database at one moment. ``lease`` is None unless a member of a cluster started ``epoch``."""

    epoch: int
    commits: int
    lease: Lease | None


def encode_row(record: Lease | Member) -> bytes:
    return orjson.dumps({field.name: getattr(record, field.name) for field in fields(record)})


def _decode_row[R: (Lease, Member)](record_type: type[R], row: bytes | None) -> R | None:
    """Parse a row, ignoring the fields that a newer release has added. Return None if it is missing or damaged."""
    try:
        values = orjson.loads(row or b"")
        return record_type(**{field.name: values[field.name] for field in fields(record_type)})
    except ValueError, TypeError, KeyError:
        return None


async def open_member_session(
    database: Database, session_lock: int, lock_timeout: float | None = None
) -> asyncpg.Connection:
    """Open a connection that holds a server's session lock. Raises StoreError or one of DATABASE_ERRORS."""
    connection = await database.open_session(lock_timeout)
    try:
        lock_sql = f"SELECT pg_advisory_lock_shared({_TABLE_OID}::integer, $2)"
        await connection.execute(lock_sql, database.leader_name, session_lock)
    except BaseException:
        connection.terminate()
        raise
    return connection


class ClusterSession:
    """The connection on which a server watches its cluster. No method waits for a lock that a leader may hold.

    All methods raise StoreError or one of DATABASE_ERRORS, and only one may run at a time.
    """

    def __init__(self, database: Database, connection: asyncpg.Connection) -> None:
        self._database, self._connection = database, connection
        self.has_store_lock = False
        self._state_sql = (
            "SELECT ctid, current_setting('transaction_read_only'), epoch, commits,"  # noqa: S608 - quoted, here and below
            f" (SELECT value FROM {database.name} WHERE key = $1),"
            f" CASE WHEN commits - $3 BETWEEN 1 AND {_MAX_FETCHED_COMMITS} THEN ARRAY(SELECT value FROM {database.name}"
            " WHERE key > $2::bytea || int8send($3) AND key <= $2::bytea || int8send(commits)) END"
            f" FROM {database.leader_name} WHERE ctid >= $4"
        )
        key, values = database.entries.c.key, select(database.entries.c.value)
        self._members_sql = to_sql(
            values.where(key >= argument(1), key < argument(2)).order_by(key).limit(_MAX_MEMBERS)
        )
        self._lease_row: bytes | None = None  # parsed only when it changes, because standbys query for every read
        self._lease: Lease | None = None

    def close(self) -> None:
        """Close the connection, which releases its locks."""
        self._connection.terminate()

    async def read_state(self, after: int | None) -> tuple[DatabaseState, set[str] | None]:
        """Return the state of the database, and the keys that the commits after number ``after`` have changed.

        The keys are None if ``after`` is None, or if the change log lacks one of these commits.
        """
        row = await self._database.leader_row.fetch(
            self._connection, self._state_sql, LEASE_KEY, CHANGE_LOG_PREFIX, after
        )
        if row is None:
            raise self._database.missing_row_error()
        read_only, epoch, commits, lease_row, changes = row
        require_writable(read_only)
        if lease_row != self._lease_row:
            self._lease_row, self._lease = lease_row, _decode_row(Lease, lease_row)
        lease = self._lease if self._lease is not None and self._lease.epoch == epoch else None
        state = DatabaseState(epoch, commits, lease)
        if after is None or len(changes or ()) != commits - after:
            return state, None
        try:
            return state, changed_keys(changes or ())
        except ValueError, TypeError:
            return state, None

    # Members

    async def read_members(self) -> list[Member]:
        rows = await self._connection.fetch(self._members_sql, _MEMBER_PREFIX, _MEMBERS_END)
        return [member for (row,) in rows if (member := _decode_row(Member, row)) is not None]

    async def write_member(self, member: Member) -> None:
        await self._connection.execute(
            f"INSERT INTO {self._database.name} SELECT $1, $2 FROM {_ASYNC_COMMIT}"  # noqa: S608
            " ON CONFLICT (key) DO UPDATE SET value = excluded.value",
            _MEMBER_PREFIX + member.node.encode(),
            encode_row(member),
        )

    async def delete_members(self, nodes: Collection[str]) -> None:
        await self._delete("key = ANY($1)", [_MEMBER_PREFIX + node.encode() for node in nodes])

    async def prune_change_log(self, first: int, last: int) -> None:
        """Delete the change log from commit number ``first`` up to and including ``last``."""
        await self._delete("key >= $1 AND key <= $2", change_log_key(first), change_log_key(last))

    async def _delete(self, condition: str, *values: object) -> None:
        """Delete the rows that match ``condition``, except those that another session has locked."""
        name = self._database.name
        await self._connection.execute(
            f"DELETE FROM {name} USING {_ASYNC_COMMIT}"  # noqa: S608
            f" WHERE key = ANY(ARRAY(SELECT key FROM {name} WHERE {condition} FOR UPDATE SKIP LOCKED))",
            *values,
        )

    # Advisory locks

    async def try_store_lock(self) -> bool:
        """Share the store lock, unless a server holds it exclusively. Return whether this session has it."""
        if not self.has_store_lock:
            self.has_store_lock = await self._query_locks(f"SELECT pg_try_advisory_lock_shared({_TABLE_OID}::bigint)")
        return self.has_store_lock

    async def release_store_lock(self) -> None:
        if self.has_store_lock:
            await self._query_locks(f"SELECT pg_advisory_unlock_shared({_TABLE_OID}::bigint)")
            self.has_store_lock = False

    async def is_store_locked_exclusively(self) -> bool:
        return await self._query_locks(
            f"SELECT EXISTS (SELECT FROM {_ADVISORY_LOCKS}"  # noqa: S608
            f" AND classid = 0 AND objid = {_TABLE_OID} AND objsubid = 1 AND mode = 'ExclusiveLock')"
        )

    async def is_connected(self, session_lock: int) -> bool:
        """Return whether the server with this session lock has a session. The probe's own lock ends with the query."""
        return not await self._query_locks(f"SELECT pg_try_advisory_xact_lock({_TABLE_OID}::integer, $2)", session_lock)

    async def terminate_stalled_blockers(self, pid: int) -> bool:
        """Terminate the sessions of this cluster's servers that block the backend ``pid`` while they wait for their own
        client. Such a server was frozen or cut off in the middle of a transaction. Return whether there was one.
        """
        return await self._query_locks(
            "SELECT count(pg_terminate_backend(pid)) > 0 FROM pg_stat_activity"  # noqa: S608
            " WHERE pid = ANY(pg_blocking_pids($2)) AND wait_event_type = 'Client'"
            f" AND pid IN (SELECT pid FROM {_ADVISORY_LOCKS} AND classid = {_TABLE_OID} AND objsubid = 2)",
            pid,
        )

    async def _query_locks(self, statement: str, *values: object) -> bool:
        """Run a query that has the leader table's name as ``$1``, and return its boolean result."""
        return bool(await self._connection.fetchval(statement, self._database.leader_name, *values))
