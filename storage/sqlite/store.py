"""The embedded store: a single SQLite file in WAL mode, durable on commit.

Reads are direct calls on the thread of the event loop (about 5 microseconds). Commits are written in groups by
aiosqlite on a separate thread. Each group is a single statement in autocommit mode, because every C call on that thread
ends with a wait for the GIL. In a prototype with 32 writers, 2 keys and 20 us of work for each batch (one run of 2.5 s
each), executemany between BEGIN and COMMIT wrote 5,900 batches/s, and one multi-row statement 7,400. synchronous =
NORMAL with an fdatasync of the WAL for each group was no faster (7,200). It is ruled out anyway, because a failed sync
could no longer be undone.
"""

import asyncio
import fcntl
import os
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from threading import Thread
from time import perf_counter
from typing import Any, Self

import aiosqlite
import orjson

from ...common.errors import InvalidRequest, StoreError, StoreInUse
from ...common.host.files import sync_path
from ...common.host.paths import exists, list_directory
from ...framework.metrics import Key, Timing
from ...framework.storage import Batch
from ...framework.wire import parse_bool
from ..damage.commit_counter import CREATE_COUNTER, READ_COUNTER, CommitCounter
from ..damage.sqlite_files import prepare_sqlite
from ..encryption.seal_keys import SEAL_KEYS
from ..location import Location, file_errors
from ..physical.group_commit import MAX_GROUP_BYTES, CommitGroup, GroupCommitter, failed_commit
from ..physical.unknown_settings import warn_of_unknown
from ..raft.interface import Configuration
from ..raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopyFile, read_rows
from ..sqlite_file import digest
from ..sqlite_file.data_file import StoredRows, begin_reading, check_structure
from ..sqlite_file.large_files import copy_database
from ..sqlite_file.row_ids import use_random_ids
from ..sqlite_file.schema import CREATE, FORMAT, REMOVE, SQLITE_APPLICATION_ID, convert, run_in_transaction, version
from ..sqlite_file.table import (
    CACHE_SIZE_PRAGMA,
    DATABASE_FILE_NAME,
    MAX_STATEMENT_BYTES,
    MAX_STATEMENT_ROWS,
    PUT_SQL,
    SECURE_DELETE_PRAGMA,
    VALUE_SIZE,
    Table,
    as_ciphertext,
    build_insert,
    connect,
    copy_error,
    file_uri,
    sqlite_store_error,
)
from ..sqlite_file.wal import wal_path
from .checkpoint_scheduler import CheckpointScheduler

_GET_MANY_SQL = "SELECT k, v FROM entries WHERE k IN (SELECT value FROM json_each(?))"
_SIZES_SQL = f"SELECT k, {VALUE_SIZE} FROM kv WHERE k IN (SELECT value FROM json_each(?))"  # noqa: S608 - a constant


class SqliteStore:
    """A physical store in one SQLite file, which only one process at a time can use."""

    is_only_copy = True

    def __init__(self, path: str | os.PathLike[str], *, rollback_alarm: bool = False) -> None:
        """Create a store at ``path``.

        ``path`` is the database file if it ends in ``.db``, ``.sqlite`` or ``.sqlite3``. Otherwise it is a directory,
        in which the file is called ``caveau.sqlite3``. Missing files and directories are created with access for the
        owner only.
        """
        self.location = Location.of_sqlite(Path(path))
        self._path = self.location.path
        self.rollback_alarm = rollback_alarm
        self._counter = CommitCounter(0, 0, 0)
        self.index_at_start: int | None = None
        """The number of commits when the store was opened, or None if it was empty."""
        self.last_data_commit = 0
        """No later commit has changed more than the seal's entries, as the counting of encryptions does."""
        self._unseal_copy = UnsealCopyFile(self.location.side_file(UNSEAL_COPY), SEAL_KEYS)
        self._lock: int | None = None
        self._has_crashed = False
        self._table: Table | None = None
        self._writer: aiosqlite.Connection | None = None
        self._checkpoints: CheckpointScheduler | None = None
        self._prefetch_reader: aiosqlite.Connection | None = None  # opened when it is first needed
        self._prefetch_open_lock = asyncio.Lock()
        self._large_read_lock = asyncio.Lock()
        self._groups = GroupCommitter(self._write_group, lambda error: sqlite_store_error(self._path, error))
        self._commits, self._rows = Timing(Key("sqlite.commit")), Timing(Key("sqlite.commit_entries"), scale=1.0)
        self._checkpoint_timing = Timing(Key("sqlite.checkpoint"))
        self.timings = (self._commits, self._rows, self._checkpoint_timing)

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the store from its settings. Raises InvalidRequest if one is missing or invalid."""
        warn_of_unknown('storage "sqlite"', config.keys() - {"path", "rollback_alarm"})
        path = config.get("path")
        if not isinstance(path, str) or not path:
            raise InvalidRequest('storage "sqlite" requires path to be set to a directory or a file')
        try:
            rollback_alarm = parse_bool(config.get("rollback_alarm", False))
        except TypeError, ValueError:
            raise InvalidRequest('storage "sqlite": rollback_alarm must be true or false') from None
        return cls(path, rollback_alarm=rollback_alarm)

    @property
    def file(self) -> Path:
        """The file of the store, which may not exist yet."""
        return self._path

    def index_of(self, meta: Mapping[str, Any]) -> int:
        """Return the number of commits in a snapshot. Raises KeyError if it is from another store."""
        commits: int = meta["commits"][str(self._counter.store)]
        return commits

    async def open(self) -> None:
        """Lock and open the file, creating it if necessary. Raises StoreError."""
        try:
            await asyncio.to_thread(self._create_and_lock)
            await asyncio.to_thread(self._prepare_schema)
            writer = await asyncio.to_thread(_daemon_connection, self._path)
            self._writer = await writer
            for pragma in (
                "PRAGMA synchronous = FULL",  # syncs the WAL in each commit
                "PRAGMA fullfsync = ON",
                "PRAGMA checkpoint_fullfsync = ON",
                f"PRAGMA journal_size_limit = {MAX_GROUP_BYTES}",
                CACHE_SIZE_PRAGMA,
                SECURE_DELETE_PRAGMA,
            ):
                await writer.execute(pragma)
            await self._load_counter()
            self.index_at_start = self._counter.commits or None
            self._checkpoints = await CheckpointScheduler.open(self._path, writer, self._checkpoint_timing)
            self._checkpoints.run_exclusively = self._groups.run_exclusively
            self._table = await asyncio.to_thread(self._connect_reader)
        except BaseException as error:
            await self._release()
            raise (
                sqlite_store_error(self._path, error) if isinstance(error, OSError | sqlite3.Error) else error
            ) from None

    async def close(self) -> None:
        """Wait for pending commits, and then close the database and release it for other processes."""
        if self._checkpoints is not None:
            await self._checkpoints.stop_idle_checkpoints()
        await self._groups.drain()
        await self._release()

    async def get(self, key: str) -> bytes | None:
        """Return the value stored under ``key``, or None if it does not exist. Values over 1 MB are read without
        blocking the event loop.
        """
        value = self._require_table().get(key)
        if not isinstance(value, int):
            return value
        async with self._large_read_lock:  # otherwise the thread would load values faster than they are used
            return (await self.read_ahead([key])).get(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """List the children of ``prefix``. A long listing yields to other tasks, and may include what they commit."""
        return await self._require_table().list(prefix, after, limit)

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        return self._require_table().keys(prefix, after, limit)

    async def read_ahead(self, keys: Sequence[str]) -> dict[str, bytes]:
        """Read several keys in a worker thread, and return the values of those that exist.

        Reading a page takes milliseconds if it is not in memory or the disk is busy writing it.
        """
        return {key: as_ciphertext(value) for key, value in await self._select_keys(_GET_MANY_SQL, keys)}

    async def sizes(self, keys: Sequence[str]) -> dict[str, int]:
        return {row[0]: row[1] for row in await self._select_keys(_SIZES_SQL, keys)}

    async def _select_keys(self, statement: str, keys: Sequence[str]) -> Iterable[sqlite3.Row]:
        try:
            if (prefetch_reader := self._prefetch_reader) is None:
                prefetch_reader = await self._open_prefetch_reader()
            return await prefetch_reader.execute_fetchall(statement, (orjson.dumps(keys).decode(),))
        except (sqlite3.Error, ValueError) as error:  # ValueError: it was closed in the meantime
            raise sqlite_store_error(self._path, error) from error

    def data_file(self) -> Path:
        return self._require_table().path

    def neighbors(self, key: str) -> Sequence[str]:
        return self._require_table().neighbors(key)

    def check_structure(self, pause: Callable[[], bool]) -> None:
        check_structure(self._require_table(), pause)

    def is_suspect(self) -> bool:
        return self._has_crashed

    async def drop_cached_pages(self) -> None:
        self._require_table().drop_cached_pages()
        if self._prefetch_reader is not None:
            await self._prefetch_reader.execute("PRAGMA shrink_memory")

    async def reset_digest(self, error: int | None = None) -> None:
        async def reset() -> None:
            assert self._writer is not None
            with file_errors(self._path):
                await self._writer.execute(digest.reset_statement(digest.SQLITE_POSITION, error))

        self._require_table()
        await self._groups.run_exclusively(reset)

    def stored_rows(self) -> StoredRows:
        return StoredRows(begin_reading(self.data_file()))

    async def _open_prefetch_reader(self) -> aiosqlite.Connection:
        """Open the connection for reads in a worker thread, unless it is already open."""
        async with self._prefetch_open_lock:
            if self._prefetch_reader is None:
                self._require_table()
                prefetch_reader = await asyncio.to_thread(_daemon_connection, self._path)
                await prefetch_reader
                await prefetch_reader.execute("PRAGMA query_only = ON")
                await prefetch_reader.execute(CACHE_SIZE_PRAGMA)
                self._prefetch_reader = prefetch_reader
            return self._prefetch_reader

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Queue a batch for the next group commit, and return an awaitable that completes once it is durable. That
        raises StoreError if the store is not open.
        """
        if self._table is None:
            return failed_commit(StoreError(f"{self._path}: the store is not open"))
        return self._groups.commit(batch)

    @property
    def scratch(self) -> Path:
        """The directory for temporary snapshot files, next to the database file.

        It is hidden, because it can appear at any time, and would make ``cp data/*`` and ``rm data/*`` fail. That of an
        earlier release is used if it exists, which deletes its leftovers.
        """
        visible = self.location.side_file("scratch")
        return visible if os.path.lexists(visible) else visible.with_name(f".{visible.name}")

    async def snapshot(self, path: str) -> int:
        """Copy the store to a new file at ``path`` while commits continue. Return 0, as this store has no commit
        index.
        """
        self._require_table()

        def write() -> int:
            os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
            copy_database(self._path, Path(path))
            return 0

        try:
            return await asyncio.to_thread(write)
        except (OSError, sqlite3.Error) as error:
            raise copy_error(self._path, Path(path), error) from error

    @asynccontextmanager
    async def restoring(self, path: str) -> AsyncIterator[Callable[[], Awaitable[int]]]:
        """Yield a function that replaces all data with that of the state file at ``path``, in a single commit."""

        def prepare() -> None:
            with file_errors(self._path), closing(sqlite3.connect(path, isolation_level=None)) as state:
                use_random_ids(state)  # the rows are copied with their IDs

        async def switch() -> int:
            self._require_table()
            await self._groups.run_exclusively(lambda: self._replace(path))
            return 0

        await asyncio.to_thread(prepare)
        yield switch

    async def _replace(self, path: str) -> None:
        """Replace both tables with those of the SQLite file at ``path``, in one transaction."""
        writer, checkpoints = self._writer, self._checkpoints
        assert writer is not None
        assert checkpoints is not None
        try:
            await writer.execute("ATTACH ? AS other", (path,))
            try:
                await writer.execute("BEGIN IMMEDIATE")
                for statement in (
                    *REMOVE,
                    *CREATE,
                    "INSERT INTO kv SELECT k, v FROM other.kv",
                    "INSERT INTO large SELECT id, v FROM other.large",
                    *CREATE_COUNTER,
                    *digest.create_statements(digest.SQLITE_POSITION),
                    "UPDATE commits SET count = count + 1",
                    "COMMIT",
                ):
                    await writer.execute(statement)
            except BaseException:
                await writer.rollback()
                raise
            finally:
                await writer.execute("DETACH other")
            await self._load_counter()
            await asyncio.to_thread(self._replace_unseal_copy, path)
            await checkpoints.after_commit(0, await asyncio.to_thread(os.path.getsize, path))
        except sqlite3.Error as error:
            raise sqlite_store_error(self._path, error) from error

    def _replace_unseal_copy(self, restored: str) -> None:
        with closing(connect(Path(restored))) as state:
            self._unseal_copy.replace(read_rows(state, SEAL_KEYS), Configuration())

    async def _load_counter(self) -> None:
        """Read the commit counter from the database, and copy it into the lock file."""
        assert self._writer is not None
        (row,) = await self._writer.execute_fetchall(READ_COUNTER)
        self._record_counter(CommitCounter(*row))
        self.last_data_commit = self._counter.commits

    def _record_counter(self, counter: CommitCounter) -> None:
        assert self._lock is not None
        self._counter = counter
        counter.write(self._lock)

    async def _write_group(self, group: CommitGroup) -> None:
        """Write a group, complete its future, and start a checkpoint if one is due."""
        started = perf_counter()
        if group.rows:
            await self._write(group)
            store, commits, kv_root = self._counter
            self._record_counter(CommitCounter(store, commits + 1, kv_root))
            if not group.rows.keys() <= SEAL_KEYS:
                self.last_data_commit = commits + 1
            if not group.rows.keys().isdisjoint(SEAL_KEYS):
                await asyncio.to_thread(self._unseal_copy.update, group.rows, Configuration())
        group.done.set_result(None)
        self._commits.observe(perf_counter() - started)
        self._rows.observe(len(group.rows))
        assert self._checkpoints is not None
        await self._checkpoints.after_commit(len(group.rows), group.size)

    async def _write(self, group: CommitGroup) -> None:
        """Write a group atomically: in one statement if it is small, otherwise in an explicit transaction."""
        writer = self._writer
        # Sorted rows change a page only once before it leaves the small cache. For the first, see ``CREATE_COUNTER``.
        rows: list[tuple[str | None, bytes | None]] = [(None, None), *sorted(group.rows.items())]
        assert writer is not None
        if len(group.rows) <= MAX_STATEMENT_ROWS and group.size <= MAX_STATEMENT_BYTES:
            await writer.execute(*build_insert(rows))
            return
        await writer.execute("BEGIN IMMEDIATE")
        try:
            await writer.executemany(PUT_SQL, rows)
            await writer.execute("COMMIT")
        except BaseException:
            await writer.rollback()  # has no effect if SQLite has already rolled back
            raise

    def _create_and_lock(self) -> None:
        """Create missing files, and take the lock that keeps out other processes."""
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # The lock is on a separate file: closing the database file would drop the POSIX locks that SQLite has on it.
        lock = os.open(f"{self._path}.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(lock)
            if isinstance(error, BlockingIOError):
                raise StoreInUse(f"{self._path} is in use by another process: stop that process first") from None
            raise
        self._lock = lock
        self._has_crashed = exists(wal_path(self._path))
        prepare_sqlite(self.location)
        if (
            self._path.name == DATABASE_FILE_NAME
            and not exists(self._path)
            and any(list_directory(self._path.parent, "state-*.sqlite3"))
        ):
            raise StoreError(
                f'{self._path.parent} contains data of storage "raft", which the new storage "sqlite" '
                'would not use. Configure storage "raft", or choose another path and copy the data with '
                '"caveau operator migrate"'
            )
        os.close(os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
        self._path.chmod(0o600)  # its -wal and -shm files get the same mode

    def _prepare_schema(self) -> None:
        """Create the tables in a new file, convert an old one, and compare it with the unseal copy."""
        with closing(sqlite3.connect(self._path, isolation_level=None)) as connection:
            ((application,),) = connection.execute("PRAGMA application_id")
            ((tables,),) = connection.execute("SELECT count(*) FROM sqlite_master")
            if application != SQLITE_APPLICATION_ID and (application or version(connection) or tables):
                raise StoreError(f"{self._path} is a database of another application")
            if version(connection) > FORMAT:
                raise StoreError(
                    f"{self._path} was written by a newer Caveau (schema {version(connection)}): upgrade this server"
                )
            for pragma in ("PRAGMA journal_mode = WAL", "PRAGMA fullfsync = ON", SECURE_DELETE_PRAGMA):
                connection.execute(pragma)
            if application:
                convert(connection)
            else:
                run_in_transaction(connection, (*CREATE, f"PRAGMA application_id = {SQLITE_APPLICATION_ID}"))
            run_in_transaction(connection, CREATE_COUNTER)
            digest.create_if_absent(connection, digest.SQLITE_POSITION)
            use_random_ids(connection)
            self._unseal_copy.load()
            with suppress(sqlite3.DatabaseError):  # the server reports this when it reads or writes the same pages
                self._unseal_copy.reconcile(
                    connection, lambda rows: connection.executemany(PUT_SQL, rows.items()), Configuration()
                )

    def _connect_reader(self) -> Table:
        """Open the read connection, and sync the database's directory."""
        reader = connect(self._path)
        # The files exist now. Their directory entries must survive a power failure too.
        sync_path(self._path.parent)
        return Table(self._path, reader)

    async def _release(self) -> None:
        """Close all connections and release the lock."""
        table, self._table = self._table, None
        writer, self._writer = self._writer, None
        checkpoints, self._checkpoints = self._checkpoints, None
        prefetch_reader, self._prefetch_reader = self._prefetch_reader, None
        lock, self._lock = self._lock, None
        try:
            if table is not None:
                table.close()
            if prefetch_reader is not None:
                await prefetch_reader.close()
            if checkpoints is not None:
                await checkpoints.close()
            if writer is not None:
                await writer.close()  # closing the last connection checkpoints the WAL
        except sqlite3.Error as error:
            raise sqlite_store_error(self._path, error) from error
        finally:
            if lock is not None:
                os.close(lock)

    def _require_table(self) -> Table:
        """Return the table reader. Raises StoreError if the store is not open."""
        if self._table is None:
            raise StoreError(f"{self._path}: the store is not open")
        return self._table


def _daemon_connection(path: Path) -> aiosqlite.Connection:
    """Create an aiosqlite connection with a daemon thread, so that the process can exit without ``close``.

    A new thread is a daemon if the thread that creates it is one.
    """
    connections: list[aiosqlite.Connection] = []
    # Flash can destroy the whole block that it is writing. With psow=0, SQLite pads each commit in the WAL, so that the
    # next one does not share a block with it: https://sqlite.org/psow.html.
    uri = f"{file_uri(path)}?psow=0"
    creator = Thread(
        target=lambda: connections.append(aiosqlite.connect(uri, uri=True, isolation_level=None, cached_statements=24)),
        daemon=True,
    )
    creator.start()
    creator.join()
    return connections[0]
