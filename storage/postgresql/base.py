"""What the PostgreSQL store does with and without ``ha_enabled``: reads, group commits and snapshots.

Keys are ``bytea``, because PostgreSQL then compares them byte by byte, whatever the collation of the database, and
accepts any text.
"""

import asyncio
import logging
import os
import shutil
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from secrets import token_hex
from time import perf_counter
from typing import Any

from sqlalchemy import any_, func, select

from ...common.errors import StoreError
from ...framework.metrics import Key, Timing
from ...framework.storage import Batch
from ..physical.group_commit import CommitGroup, GroupCommitter, failed_commit
from ..physical.listing import key_range, prefix_end
from .commits import Commit, CommitStatements
from .database import END_OF_ENTRIES, Database
from .errors import DATABASE_ERRORS, is_disconnect
from .tables import argument, to_sql

_log = logging.getLogger(__name__)

_MAX_READ_ATTEMPTS = 3  # for reads, because idle connections in the pool may have broken
_IDENTITY_QUERY = (
    "SELECT oid, to_regclass($1::text)::oid, has_function_privilege('pg_control_system()', 'execute')"
    " FROM pg_database WHERE datname = current_database()"
)


class BaseStore(ABC):
    """A physical store in two tables of a database. Subclasses decide which server may write."""

    key_limit = 2600
    """Maximum length of a key in bytes: an index entry can take at most a third of a page."""

    def __init__(self, database: Database, *, create: bool, logs_changes: bool) -> None:
        """With ``create``, missing tables are created. For ``logs_changes``, see ``CommitStatements``."""
        self._database = database
        self._create = create
        self._is_open = False
        self._snapshot_lock = asyncio.Lock()  # each snapshot needs a connection outside the pool
        self._statements = CommitStatements(database, logs_changes=logs_changes)
        self._groups = GroupCommitter(self._write_group, self._database.to_store_error)
        self._commits = Timing(Key("postgresql.commit"))
        self._rows = Timing(Key("postgresql.commit_entries"), scale=1.0)
        self.timings = (self._commits, self._rows)
        self.scratch = Path(os.environ.get("TMPDIR") or "/tmp") / f"caveau-{token_hex(16)}"  # noqa: S108 - unguessable
        """A directory for the temporary files of snapshots. This store has no directory of its own."""
        name, key, value = database.name, database.entries.c.key, database.entries.c.value
        self._get_sql = to_sql(select(value).where(key == argument(1)))
        self._get_many_sql = to_sql(select(key, value).where(key == any_(argument(1))))
        self._sizes_sql = to_sql(select(key, func.length(value)).where(key == any_(argument(1))))
        in_range = key > argument(1), key >= argument(2), key < argument(3)
        self._keys_sql = to_sql(select(key).where(*in_range).order_by(key).limit(argument(4)))
        # One index look-up for each name: the contents of a folder are skipped.
        self._list_sql = (
            "WITH RECURSIVE step (low, name) AS (SELECT $1::bytea, NULL::bytea UNION ALL"  # noqa: S608 - quoted
            # After a folder, continue with the key in which the slash is replaced by the next character.
            " SELECT CASE slash WHEN 0 THEN key || '\\x00' ELSE substring(key for $3 + slash - 1) || '\\x30' END,"
            " CASE slash WHEN 0 THEN substring(key from $3 + 1) ELSE substring(key from $3 + 1 for slash) END"
            f" FROM step, LATERAL (SELECT key FROM {name} WHERE key >= low AND key < $2 ORDER BY key LIMIT 1) AS hit,"
            " LATERAL (SELECT position('\\x2f'::bytea in substring(key from $3 + 1)) AS slash) AS cut)"
            " SELECT name FROM step WHERE name IS NOT NULL LIMIT $4"
        )

    @abstractmethod
    async def _write(self, commit: Commit) -> int:
        """Run a commit and return its number. Raises StoreError or one of DATABASE_ERRORS."""

    @abstractmethod
    async def _wait_until_readable(self, *, after_disconnect: bool) -> None:
        """Wait briefly until a read can be attempted. Raises StoreError if it cannot."""

    @property
    def statements(self) -> tuple[str, ...]:
        """The SQL statements that create the tables, for operators who create them manually."""
        return self._database.statements

    async def _connect(
        self, attempt: Callable[[], Awaitable[None]], should_retry: Callable[[StoreError], bool], pause: float
    ) -> None:
        """Open the store with ``attempt``, and repeat it after ``pause`` seconds while ``should_retry`` accepts the
        error. Raises StoreError.
        """
        self._database.open()
        logged_reason = ""
        try:
            while not self._is_open:
                try:
                    await attempt()
                    self._is_open = True
                except (*DATABASE_ERRORS, StoreError) as error:
                    reason = self._database.to_store_error(error)
                    if not should_retry(reason):
                        raise reason from error
                    if logged_reason != str(reason):
                        logged_reason = str(reason)
                        _log.warning("this server is waiting to start: %s", logged_reason)
                    await asyncio.sleep(pause)
        except BaseException:
            await self._database.close()
            raise

    async def _disconnect(self) -> None:
        """Close all connections, and delete the scratch directory."""
        self._is_open = False
        await self._database.close()
        await asyncio.to_thread(shutil.rmtree, self.scratch, ignore_errors=True)

    def _require_open(self) -> None:
        if not self._is_open:
            raise StoreError("postgresql: the store is not open")

    # Reading

    async def get(self, key: str) -> bytes | None:
        """Return the value stored under ``key``, or None if it does not exist."""
        rows = await self._read(self._get_sql, key.encode())
        return rows[0][0] if rows else None

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Return the sorted names directly under ``prefix`` that come after ``after``, with a trailing slash for
        folders. A ``limit`` of 0 returns all.
        """
        low, high = key_range(prefix, after)
        end = END_OF_ENTRIES if high is None else high.encode()
        rows = await self._read(self._list_sql, low.encode(), end, len(prefix.encode()), limit or None)
        return [name.decode() for (name,) in rows]

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys, at any depth, that start with ``prefix`` and sort after ``after``."""
        end = prefix_end(prefix).encode() if prefix else END_OF_ENTRIES
        rows = await self._read(self._keys_sql, after.encode(), prefix.encode(), end, limit)
        return [key.decode() for (key,) in rows]

    async def read_ahead(self, keys: Sequence[str]) -> dict[str, bytes]:
        """Read several keys in a single round trip, and return the values of those that exist."""
        rows = await self._read(self._get_many_sql, [key.encode() for key in keys])
        return {key.decode(): value for key, value in rows}

    async def sizes(self, keys: Sequence[str]) -> dict[str, int]:
        rows = await self._read(self._sizes_sql, [key.encode() for key in keys])
        return {key.decode(): size for key, size in rows}

    async def database_identity(self) -> Sequence[object]:
        """Return values that differ after a dump was loaded elsewhere, but not after a restart or a failover."""
        database, table, may_read_control_file = (await self._read(_IDENTITY_QUERY, self._database.name))[0]
        if not may_read_control_file:
            return database, table
        # Two new clusters can assign the same OIDs.
        return database, table, (await self._read("SELECT system_identifier FROM pg_control_system()"))[0][0]

    async def _read(self, statement: str, *values: object) -> Sequence[Any]:
        """Run a query on a pooled connection and return its rows, retrying if the connection is broken. Raises
        StoreError on failure.
        """
        self._require_open()
        for attempt in range(_MAX_READ_ATTEMPTS):
            await self._wait_until_readable(after_disconnect=attempt > 0)
            try:
                return await self._database.fetch(statement, *values)
            except DATABASE_ERRORS as error:
                if attempt == _MAX_READ_ATTEMPTS - 1 or not is_disconnect(error):
                    raise self._database.to_store_error(error) from error
        raise AssertionError

    # Writing

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Queue a batch for the next group commit, and return an awaitable that completes once it is written. That
        raises StoreError if the store is not open.
        """
        if not self._is_open:
            return failed_commit(StoreError("postgresql: the store is not open"))
        return self._groups.commit(batch)

    async def _write_group(self, group: CommitGroup) -> None:
        """Write a commit group to the database, notify its waiters, and record commit metrics."""
        started = perf_counter()
        if group.rows:
            await self._write(self._statements.for_batch(group.rows))
        group.done.set_result(None)
        self._commits.observe(perf_counter() - started)
        self._rows.observe(len(group.rows))

    # Snapshots

    async def snapshot(self, path: str) -> int:
        """Copy all entries to a new SQLite file at ``path``, and return the number of the last commit in it."""
        from .snapshots import save_entries

        self._require_open()
        try:
            async with self._snapshot_lock:
                return await save_entries(self._database, Path(path))
        except DATABASE_ERRORS as error:
            raise self._database.to_store_error(error) from error

    @asynccontextmanager
    async def restoring(self, path: str) -> AsyncIterator[Callable[[], Awaitable[int]]]:
        """Check that the snapshot at ``path`` fits this store, and provide the function that replaces all entries with
        it in one transaction. Raises StoreError.
        """
        from .snapshots import check_key_lengths, restore_commit

        self._require_open()
        await asyncio.to_thread(check_key_lengths, Path(path), self.key_limit)
        number = 0

        async def replace_entries() -> None:
            nonlocal number
            try:
                number = await self._write(restore_commit(self._database, Path(path)))
            except DATABASE_ERRORS as error:
                raise self._database.to_store_error(error) from error

        async def switch() -> int:
            await self._groups.run_exclusively(replace_entries)
            return number

        yield switch
