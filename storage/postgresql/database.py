"""A PostgreSQL database: its two tables, and this server's connections to it."""

import logging
from collections.abc import Sequence
from typing import Any

import asyncpg
from sqlalchemy import select

from ...common.errors import InvalidRequest, StoreError
from ...framework.clients.postgresql_url import Url
from .errors import to_store_error
from .leader_row import LeaderRow
from .read_pool import ReadPool
from .sessions import Sessions
from .tables import column_types, creation_statements, define_tables, quote_identifier, to_sql

_log = logging.getLogger(__name__)

SCHEMA_VERSION = 2
"""The highest version of the tables that this release can use. Versions 1 and 2 have the same columns. A
cluster sets version 2, which means that a leader may have a read lease."""
INITIAL_SCHEMA_VERSION = 1
READ_LEASE_SECONDS = 0.7
"""How long a leader serves reads from its cache after it sent a query that confirmed its epoch."""
TAKEOVER_WAIT_SECONDS = 0.8
"""How long a new leader waits for its predecessor's read lease to expire. The margin allows for clocks that run at
different speeds."""
END_OF_ENTRIES = b"\xff"
"""Sorts after the keys of all entries, because UTF-8 never contains this byte. The cluster's rows begin with it."""
_COLUMNS_QUERY = (
    "SELECT attname::text, atttypid::regtype::text FROM pg_attribute"
    " WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped"
)


class Database:
    """A database and the names of the tables in it."""

    def __init__(self, url: str, table: str, leader_table: str, max_reads: int, idle: int) -> None:
        """Configure a pool for ``max_reads`` concurrent reads, with at most ``idle`` unused connections.

        Raises InvalidRequest if the URL or a table name is invalid.
        """
        try:
            self.url = Url(url)
        except InvalidRequest as error:
            raise InvalidRequest(f'storage "postgresql": {error}') from None
        self.name, self.leader_name = quote_identifier(table), quote_identifier(leader_table)
        self.entries, self.leader = define_tables(table, leader_table)
        self._idle = idle
        self._max_reads = max_reads
        self._sessions = Sessions(self.url)
        self._reads: ReadPool | None = None
        self.leader_row = LeaderRow()

    def open(self) -> None:
        """Create the pool, which connects in the background."""
        self._reads = ReadPool(self.open_session, self._max_reads, self._idle)

    async def close(self) -> None:
        """Close all connections, including those in use."""
        reads, self._reads = self._reads, None
        if reads is not None:
            await reads.close()
        self.drop_connections()

    def drop_connections(self) -> None:
        """Terminate all connections, so that no query keeps waiting for a database that has stopped responding."""
        self._sessions.drop_all()

    def drop_read_connections(self) -> None:
        """Call this after reconnecting. The pool may still be connected to a former primary, whose data is stale."""
        self._pool().drop_connections()

    async def open_session(self, lock_timeout: float | None = None) -> asyncpg.Connection:
        """Open a connection outside the pool, which the caller must terminate.

        Raises one of DATABASE_ERRORS, or StoreError if the store is not open.
        """
        connection = await self._sessions.open(lock_timeout)
        if self._reads is None:  # closed meanwhile
            connection.terminate()
            self._pool()  # raises
        return connection

    async def fetch(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query and return its rows. Raises one of DATABASE_ERRORS, or StoreError if the store is not open."""
        return await self._pool().fetch(statement, *values)

    def _pool(self) -> ReadPool:
        if self._reads is None:
            raise StoreError("postgresql: the store is not open")
        return self._reads

    # The tables

    @property
    def statements(self) -> tuple[str, ...]:
        """The statements that create the tables."""
        return creation_statements(self.entries, self.leader, INITIAL_SCHEMA_VERSION)

    async def prepare(self, create: bool) -> int:
        """Create missing tables if ``create`` is set, check that the tables are Caveau's, and return their version.

        Raises StoreError or one of DATABASE_ERRORS.
        """
        if create and not await self._columns(self.leader_name) and not await self._columns(self.name):
            connection = await self.open_session()
            try:
                # A single string is a single transaction. If several servers start together, one of them creates the
                # tables. The error of the others depends on when they notice: it can also be about a table's row type.
                await connection.execute("; ".join(self.statements))
            except asyncpg.UniqueViolationError, asyncpg.DuplicateTableError, asyncpg.DuplicateObjectError:
                _log.info("another server has just created the tables")
            finally:
                connection.terminate()
        for name, table in ((self.name, self.entries), (self.leader_name, self.leader)):
            columns = await self._columns(name)
            if not columns:
                raise StoreError(f"postgresql: the table {name} is missing: create it, or remove skip_create_table")
            if columns != column_types(table):
                raise StoreError(
                    f"postgresql: the table {name} has unexpected columns and probably belongs to another application: "
                    "choose another table name"
                )
        await self.fetch(to_sql(select(self.entries).limit(0)))  # fails while maintenance locks the table
        ((schema,),) = await self.fetch(to_sql(select(self.leader.c.schema))) or ((0,),)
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
        return dict(await self.fetch(_COLUMNS_QUERY, name))

    def to_store_error(self, error: BaseException) -> StoreError:
        return to_store_error(error, self.url.host)
