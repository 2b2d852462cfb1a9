"""Reads the state in a snapshot. The contents are checked before they are trusted."""

import asyncio
import os
import sqlite3
from collections.abc import Awaitable, Iterable, Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

from ...common.errors import InvalidRequest, StoreError
from ...framework.batches import in_batches, row_size
from ...framework.storage import Batch
from ..encryption.seal_keys import KEYRING
from ..sqlite_file.large_files import IncrementalSyncFile
from ..sqlite_file.schema import CREATE, ENTRIES, KV, LARGE, run_in_transaction, version
from ..sqlite_file.table import VALUE_SIZE, Table, sqlite_store_error

_BATCH_BYTES = 1 << 18  # per transaction
_SIZES_SQL = f"SELECT k, {VALUE_SIZE} FROM kv ORDER BY k"  # noqa: S608 - a constant


class State:
    """The SQLite state file of a snapshot, as a read-only ``Physical`` store."""

    def __init__(self, path: Path, *, is_verified: bool = False) -> None:
        """Open the file at ``path``, and validate all of it unless it ``is_verified``. Raises InvalidRequest.

        This is slow, so do not call it on the event loop.
        """
        self._path = path
        try:
            self._reader = open_reader(path)
            try:
                if not is_verified:
                    _validate(self._reader)
            except BaseException:
                self._reader.close()
                raise
        except (sqlite3.Error, UnicodeDecodeError) as error:
            raise InvalidRequest(f"the state in the snapshot cannot be read: {error}") from None
        self._table = Table(path, self._reader)

    async def open(self) -> None:
        """Do nothing: the constructor has opened the file."""

    async def close(self) -> None:
        self._reader.close()

    async def get(self, key: str) -> bytes | None:
        return _get(self._path, self._reader, key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        return await self._table.list(prefix, after, limit)

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Reject the batch: return a future that raises StoreError, because a snapshot is read-only."""
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        done.set_exception(StoreError("a snapshot is read-only"))
        return done

    def sizes(self) -> Iterator[tuple[str, int]]:
        """Yield all keys in order, each with the size of its entry in bytes."""
        try:
            with closing(open_reader(self._path)) as reader:
                yield from reader.execute(_SIZES_SQL)
        except sqlite3.Error as error:
            raise sqlite_store_error(self._path, error) from error

    def entries(self) -> Iterator[tuple[str, bytes]]:
        """Yield all keys in order, each with its ciphertext. Rewriting the same value produces a different
        ciphertext.
        """
        try:
            with closing(open_reader(self._path)) as reader:
                yield from reader.execute("SELECT k, v FROM entries ORDER BY k")
        except sqlite3.Error as error:
            raise sqlite_store_error(self._path, error) from error


def read_entries(path: Path, *keys: str) -> list[bytes | None]:
    """Read entries from a state file that was already validated. Raises StoreError on failure.

    This blocks on disk I/O, so do not call it on the event loop.
    """
    with closing(open_reader(path)) as reader:
        return [_get(path, reader, key) for key in keys]


def build_state(path: Path, entries: Iterable[tuple[bytes, bytes]]) -> None:
    """Write a state to an empty file. Raises ValueError, OSError and sqlite3.Error."""
    with closing(sqlite3.connect(path, isolation_level=None)) as writer:
        writer.execute("PRAGMA journal_mode = OFF")
        writer.execute("PRAGMA synchronous = OFF")
        run_in_transaction(writer, CREATE)
        with IncrementalSyncFile(os.open(path, os.O_WRONLY | os.O_CLOEXEC)) as file:
            for rows in in_batches(((key.decode(), value) for key, value in entries), row_size, _BATCH_BYTES):
                file.expect(sum(map(row_size, rows)))
                writer.execute("BEGIN")
                writer.executemany("INSERT INTO entries VALUES (?, ?)", rows)
                writer.execute("COMMIT")
                file.record_size(path.stat().st_size)


def change_entries(path: Path, changes: Batch) -> None:
    """Write or delete entries in a state that nobody has opened. Raises StoreError."""
    try:
        with closing(sqlite3.connect(path, isolation_level=None)) as writer:
            writer.executemany("INSERT INTO entries VALUES (?, ?)", changes.items())
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error


def _get(path: Path, reader: sqlite3.Connection, key: str) -> bytes | None:
    """Return the value of ``key`` in a SQLite database, or None. ``path`` is only used in error messages."""
    try:
        row = reader.execute("SELECT v FROM entries WHERE k = ?", (key,)).fetchone()
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error
    return None if row is None else row[0]


class EntryReader:
    """Reads single entries of an unpacked state without an event loop. Raises sqlite3.Error and StoreError."""

    def __init__(self, path: Path) -> None:
        """Raises InvalidRequest if the file is not a database."""
        try:
            self._path, self._reader = path, open_reader(path)
        except sqlite3.Error as error:
            raise InvalidRequest(f"the state in the snapshot cannot be read: {error}") from None

    def get(self, key: str) -> bytes | None:
        value = _get(self._path, self._reader, key)
        return value if isinstance(value, bytes) else None

    def keys_between(self, after: str, before: str) -> list[str]:
        return [key for (key,) in self._reader.execute("SELECT k FROM kv WHERE k > ? AND k < ?", (after, before))]

    def close(self) -> None:
        self._reader.close()


def open_reader(path: Path) -> sqlite3.Connection:
    """Open an immutable state file read-only. Different threads may use the connection, one at a time."""
    # Without "immutable", SQLite cannot read a file in WAL mode from a read-only directory.
    reader = sqlite3.connect(
        f"file:{quote(str(path.absolute()))}?mode=ro&immutable=1", uri=True, isolation_level=None,
        check_same_thread=False,
    )  # fmt: skip
    if version(reader) == 1:  # format 1 has neither this table nor this view
        reader.execute("CREATE TEMP TABLE large (id, v)")
        reader.execute("CREATE TEMP VIEW entries AS SELECT k, v FROM kv")
    for pragma in ("trusted_schema = OFF", "cell_size_check = ON", "query_only = ON"):
        reader.execute(f"PRAGMA {pragma}")
    return reader


def _validate(reader: sqlite3.Connection) -> None:
    """Raise InvalidRequest unless the state is an intact, initialized Caveau store."""
    schema = {KV} if version(reader) == 1 else {KV, LARGE, ENTRIES}
    if not schema <= {sql for (sql,) in reader.execute("SELECT sql FROM sqlite_master")}:
        raise InvalidRequest("the state in the snapshot is not a Caveau store")
    ((verdict,),) = reader.execute("PRAGMA integrity_check(1)")
    if verdict != "ok":
        raise InvalidRequest(f"the state in the snapshot is damaged: {verdict}")
    if reader.execute("SELECT 1 FROM entries WHERE typeof(k) != 'text' OR typeof(v) != 'blob' LIMIT 1").fetchone():
        raise InvalidRequest("the state in the snapshot is damaged: an entry has a key or value of the wrong type")
    if reader.execute("SELECT 1 FROM kv WHERE k = ?", (KEYRING,)).fetchone() is None:
        raise InvalidRequest("the state in the snapshot has no keyring: it is from a server that was not initialized")
