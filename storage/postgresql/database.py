"""Manages the connections to a PostgreSQL database and its two tables, and translates its errors.

asyncpg makes the connections and, like libpq, uses ``PGPASSWORD``, ``~/.pgpass`` and so on. SQLAlchemy pools them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any

import asyncpg
from sqlalchemy import event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine
from sqlalchemy.pool import AsyncAdaptedQueuePool

from ...framework.errors import InvalidRequest, StoreError, StoreUnreachable
from ...framework.postgresql_url import Url

_log = logging.getLogger(__name__)

SCHEMA_VERSION = 2
"""The highest version of the tables that this release can use. Versions 1 and 2 have the same columns. Releases
without leases accept only version 1, so version 2 guarantees that none of them becomes active."""
INITIAL_SCHEMA_VERSION = 1
READ_LEASE_SECONDS = 0.7
"""How long a leader serves reads from its cache after it sent a query that confirmed its epoch."""
TAKEOVER_WAIT_SECONDS = 0.8
"""How long a new leader waits for its predecessor's read lease to expire. The margin allows for clocks that run at
different speeds."""
END_OF_ENTRIES = b"\xff"
"""Sorts after the keys of all entries, because UTF-8 never contains this byte. The cluster's rows begin with it."""
DATABASE_ERRORS = (
    SQLAlchemyError,
    asyncpg.PostgresError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,  # if the database terminates an idle session just before it is used
    OSError,
    TimeoutError,
)
"""The errors that using a connection can raise."""
_MAX_IDENTIFIER_BYTES = 63  # PostgreSQL truncates longer ones

_COLUMNS = {"key": "bytea", "value": "bytea"}
_LEADER_COLUMNS = {"id": "integer", "schema": "integer", "epoch": "bigint", "commits": "bigint"}
_COLUMNS_QUERY = (
    "SELECT attname::text, atttypid::regtype::text FROM pg_attribute"
    " WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped"
)
_SESSION_SQL = (
    "SELECT set_config('default_transaction_isolation', 'read committed', false),"
    # Turn it on if it is off for this user. Any other setting is at least as safe.
    " CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', false) END"
)
_SETTINGS_SQL = (  # only existing ones: PostgreSQL 11 has no tcp_user_timeout
    "SELECT set_config(name, value, false)"
    " FROM unnest($1::text[], $2::text[]) AS wanted (name, value) JOIN pg_settings USING (name)"
)
_IDLE_TRANSACTION_TIMEOUT = "60s"  # releases the locks of a frozen server if no other server may terminate its session

_MESSAGES_BY_SQLSTATE = {
    "08": "the connection was lost",
    "28": "the user or the password is wrong, or pg_hba.conf does not allow connections from this server",
    "3D000": "the database does not exist: create it",
    "42501": (
        "the user lacks a permission: allow it to create tables in its schema, or create the tables and "
        "grant it all privileges on them"
    ),
    "42P01": "a table is missing: remove skip_create_table, or create the table",
    "3F000": "there is no schema to create tables in: create it, or set the user's search_path",
    "53100": "the disk of the database is full",
    "53200": "the database is out of memory",
    "53300": "the database has too many connections: lower max_parallel, or raise its max_connections",
    "25006": "the database is read-only: set connection_url to the primary",
    "57P01": "the database is shutting down",
    "57P02": "the database has crashed and is recovering",
    "57P03": "the database is starting up",
}


class Database:
    """A database and the names of the tables in it."""

    def __init__(self, url: str, table: str, leader_table: str, max_reads: int, idle: int) -> None:
        """Configure a pool for ``max_reads`` concurrent reads, whose ``idle`` connections stay open while unused.

        Raises InvalidRequest if the URL or a table name is invalid.
        """
        try:
            self.url = Url(url)
        except InvalidRequest as error:
            raise InvalidRequest(f'storage "postgresql": {error}') from None
        self.name, self.leader_name = quote_identifier(table), quote_identifier(leader_table)
        self._idle = idle
        self._max_reads = max_reads
        self._engine: AsyncEngine | None = None
        self._connections: set[asyncpg.Connection] = set()

    def open(self) -> None:
        """Create the pool. This does not connect yet."""
        self._engine = create_async_engine(
            "postgresql+asyncpg://",
            async_creator=self._connect,
            isolation_level="AUTOCOMMIT",  # every statement is a transaction, and needs only one round trip
            poolclass=AsyncAdaptedQueuePool,
            pool_reset_on_return=None,
            pool_use_lifo=True,
            hide_parameters=True,
            pool_size=self._idle,
            max_overflow=-1,  # never block in the pool: its waiters are not woken when it closes
        )
        self._read_semaphore = asyncio.Semaphore(self._max_reads)
        event.listen(self._engine.sync_engine, "handle_error", _classify_disconnect)

    async def close(self) -> None:
        """Close all connections, including those in use."""
        engine, self._engine = self._engine, None
        if engine is not None:
            await engine.dispose()
        self.drop_connections()

    def drop_connections(self) -> None:
        """Terminate all connections, so that no query keeps waiting for a database that has stopped responding."""
        for connection in tuple(self._connections):
            connection.terminate()

    async def connect(self) -> AsyncConnection:
        """Return a connection from the pool. Raises one of DATABASE_ERRORS, or StoreError if the pool is closed."""
        return await self._pool().connect()

    async def open_session(self) -> asyncpg.Connection:
        """Open a configured connection outside the pool, which the caller must terminate.

        Raises one of DATABASE_ERRORS, or StoreError if the pool is closed.
        """
        connection = await self._connect()
        try:
            await self.configure_session(connection)
        except BaseException:
            connection.terminate()
            raise
        return connection

    async def configure_session(self, connection: asyncpg.Connection) -> None:
        """Make a connection's commits durable, and let the database detect that its client is gone."""
        settings = {**self.url.session, "idle_in_transaction_session_timeout": _IDLE_TRANSACTION_TIMEOUT}
        await connection.execute(_SESSION_SQL)
        await connection.execute(_SETTINGS_SQL, list(settings), list(settings.values()))

    async def fetch(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query and return its rows. Raises one of DATABASE_ERRORS, or StoreError if the pool is closed."""
        async with self._read_semaphore, self._pool().connect() as connection:
            return await fetch_rows(connection, statement, *values)

    def _pool(self) -> AsyncEngine:
        """Return the SQLAlchemy engine that holds the connection pool. Raises StoreError if the store is not open."""
        if self._engine is None:
            raise StoreError("postgresql: the store is not open")
        return self._engine

    async def _connect(self) -> asyncpg.Connection:
        """Open a new connection, and track it so that ``close`` can terminate it."""
        connection = await self.url.connect()
        if self._engine is None:  # closed meanwhile
            connection.terminate()
            self._pool()  # raises
        self._connections.add(connection)
        connection.add_termination_listener(self._connections.discard)
        return connection

    # The tables

    @property
    def statements(self) -> tuple[str, ...]:
        """The statements that create the tables. EXTERNAL turns off compression, which is useless for ciphertext."""
        return (
            f"CREATE TABLE {self.name} (key bytea PRIMARY KEY, value bytea NOT NULL)",
            f"ALTER TABLE {self.name} ALTER value SET STORAGE EXTERNAL",
            f"CREATE TABLE {self.leader_name} (id integer PRIMARY KEY CHECK (id = 1), schema integer NOT NULL,"
            " epoch bigint NOT NULL, commits bigint NOT NULL)",
            f"INSERT INTO {self.leader_name} VALUES (1, {INITIAL_SCHEMA_VERSION}, 0, 0)",  # noqa: S608 - quoted
        )

    async def prepare(self, create: bool) -> int:
        """Create missing tables if ``create`` is set, check that the tables are Caveau's, and return their version.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        if create and not await self._columns(self.leader_name) and not await self._columns(self.name):
            async with self._pool().connect() as connection:
                try:
                    # A single string is a single transaction. If several servers start together, one of them creates
                    # the tables.
                    await driver_connection(connection).execute("; ".join(self.statements))
                except (asyncpg.UniqueViolationError, asyncpg.DuplicateTableError):
                    _log.info("another server has just created the tables")
        for name, expected in ((self.name, _COLUMNS), (self.leader_name, _LEADER_COLUMNS)):
            columns = await self._columns(name)
            if not columns:
                raise StoreError(f"postgresql: the table {name} is missing: create it, or remove skip_create_table")
            if columns != expected:
                raise StoreError(
                    f"postgresql: the table {name} has unexpected columns and probably belongs to another application: "
                    "choose another table name"
                )
        ((schema,),) = await self.fetch(f"SELECT schema FROM {self.leader_name}") or ((0,),)  # noqa: S608
        if schema > SCHEMA_VERSION:
            raise StoreError(f"postgresql: written by a newer Caveau (schema {schema}): upgrade this server")
        ((fsync,),) = await self.fetch("SHOW fsync")
        if fsync == "off":
            _log.warning("fsync is off in the database: a power failure can lose acknowledged writes")
        return int(schema)

    def missing_row_error(self) -> StoreError:
        """Return the error for a leader table without its row."""
        row = f"(1, {INITIAL_SCHEMA_VERSION}, 0, 0)"
        return StoreError(f"postgresql: the table {self.leader_name} is empty: add its row, {row}")

    async def _columns(self, name: str) -> dict[str, str]:
        """Return a table's column types by column name, or an empty mapping if the table does not exist."""
        return {row.attname: row.atttypid for row in await self.fetch(_COLUMNS_QUERY, name)}

    def to_store_error(self, error: BaseException) -> StoreError:
        """Convert an error to a StoreError that names the host and a remedy, and never contains a password or a
        value.
        """
        if isinstance(error, StoreError):
            return error
        state = sqlstate(error)
        cause = _MESSAGES_BY_SQLSTATE.get(state) or _MESSAGES_BY_SQLSTATE.get(state[:2])
        if cause is None:
            origin = getattr(error, "orig", None) or error
            reached = state or not isinstance(origin, OSError | TimeoutError)
            text = str(origin).partition("\n")[0].rpartition(">: ")[2] or type(origin).__name__
            cause = text if reached else f"it cannot be reached: {text}"
        message = f"postgresql at {self.url.host}: {cause}" + (f" ({state})" if state else "")
        return StoreUnreachable(message) if is_disconnect(error) else StoreError(message)


def quote_identifier(name: str) -> str:
    """Quote an SQL identifier. Raises InvalidRequest if it is empty, too long or contains NUL."""
    if not name or "\0" in name or len(name.encode()) > _MAX_IDENTIFIER_BYTES:
        raise InvalidRequest(
            f'storage "postgresql": a table name must be 1 to {_MAX_IDENTIFIER_BYTES} bytes long: {name!r}'
        )
    return '"' + name.replace('"', '""') + '"'


async def fetch_rows(connection: AsyncConnection, statement: str, *values: object) -> Sequence[Any]:
    """Run a statement with parameters ``$1`` and so on, and return its rows. Raises one of DATABASE_ERRORS."""
    return (await connection.exec_driver_sql(statement, values or None)).all()


def driver_connection(connection: AsyncConnection) -> asyncpg.Connection:
    """Return the underlying asyncpg connection."""
    assert connection.sync_connection is not None
    return connection.sync_connection.connection.driver_connection


def call_on_close(connection: AsyncConnection, callback: Callable[[], None]) -> None:
    """Call ``callback`` as soon as the connection is known to be closed."""
    driver_connection(connection).add_termination_listener(lambda _: callback())


def sqlstate(error: BaseException) -> str:
    """Return an error's SQLSTATE code (PostgreSQL's appendix A), or an empty string if the server sent none."""
    return str(getattr(getattr(error, "orig", None) or error, "sqlstate", None) or "")


def _classify_disconnect(context: ExceptionContext) -> None:
    """Make the pool replace all its connections if one has broken."""
    context.is_disconnect = is_disconnect(context.original_exception)


def is_disconnect(error: BaseException) -> bool:
    """Return whether an error left the connection unusable. Its last statement may still have been executed."""
    state = sqlstate(error)
    return not state or state[:2] == "08" or state[:3] == "57P"
