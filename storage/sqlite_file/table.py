"""Reads the entries of an SQLite store, and provides the statements that write them."""

import asyncio
import errno
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import chain
from pathlib import Path
from threading import Lock
from urllib.parse import quote

from ...common.errors import DamagedFile, StoreError
from ..physical.listing import key_range, prefix_end

MAX_STATEMENT_ROWS, MAX_STATEMENT_BYTES = 1000, 64 << 10
"""Limits for a single statement. Larger groups are written in a transaction, because SQLite creates a journal file to
be able to undo a larger statement."""
PUT_SQL = "INSERT INTO entries VALUES (?, ?)"
"""Writes or deletes one entry."""
VALUE_SIZE = "CASE typeof(v) WHEN 'integer' THEN (SELECT length(v) FROM large WHERE id = kv.v) ELSE length(v) END"
"""The size of the value of a row of ``kv``. SQLite does not read the value for it."""
RAFT_STATE_PATTERN = f"state-{'[0-9a-f]' * 16}.sqlite3"  # not a copy that the owner has made
OWN_RAFT_SNAPSHOT_PREFIX = "own-snapshot/own-"
DATABASE_FILE_NAME = "caveau.sqlite3"
"""Name of the file in the directory of a ``storage "sqlite"``."""
CACHE_SIZE_PRAGMA = "PRAGMA cache_size = -256"
"""Cache size of each connection in KiB. It is small because there is a cache of decrypted entries above it, and the
system's cache below."""
SECURE_DELETE_PRAGMA = "PRAGMA secure_delete = FAST"
"""Deleted data is overwritten only in pages that are written anyway. Otherwise (the default in Debian's SQLite) pages
would be written twice more, just to erase ciphertext."""

sqlite3.register_adapter(bytes, bytes)  # otherwise sqlite3 looks up an adapter per value, doubling the time
_GET = "SELECT v FROM entries WHERE k = ?"
_GET_OR_LENGTH = (  # the length instead of a long value
    "SELECT CASE typeof(v) WHEN 'integer' THEN"
    " (SELECT CASE WHEN length(v) > 1000000 THEN length(v) ELSE v END FROM large WHERE id = kv.v)"
    " ELSE v END FROM kv WHERE k = ?"
)
_RANGE = "SELECT CASE WHEN k >= ? AND k < ? THEN k END FROM kv WHERE k >= ? ORDER BY k"  # NULL outside the range
_KEYS = "SELECT k FROM kv WHERE k >= ? AND k < ? AND (? OR typeof(k) = 'text') ORDER BY k LIMIT ?"
_AROUND = (  # One statement, because each takes and releases a lock on the file.
    "SELECT k, 0 FROM (SELECT k FROM kv WHERE k < ?1 ORDER BY k DESC LIMIT 2)"
    " UNION ALL SELECT k, 1 FROM (SELECT k FROM kv WHERE k >= ?1 ORDER BY k LIMIT 2)"
)
_OUT_OF_ORDER = "its keys are out of order"
_MAX_KEY = b""  # SQLite sorts every blob after every text
_NAMES_PER_YIELD = 500  # names listed before yielding to other tasks

_Keys = list[str]  # the class below has a method named list

_REPAIR_ADVICE = "stop the server and run `caveau operator repair`"
_COPY_ADVICE = "copy the data directory to another disk, and use the copy"
_ADVICE_BY_ERRNO = {
    errno.EIO: f". If the disk cannot read the file, {_REPAIR_ADVICE}",
    errno.EROFS: f". Linux makes a failing disk read-only: {_COPY_ADVICE}",
}
_MESSAGES_BY_ERROR = {
    "SQLITE_FULL": "the disk is full",
    "SQLITE_READONLY": "the file or its directory is read-only",
    "SQLITE_IOERR": "the disk reports an I/O error",
    "SQLITE_IOERR_READ": f"the disk cannot read the file: {_REPAIR_ADVICE}",
    "SQLITE_IOERR_CORRUPTFS": f"the disk cannot read the file: {_REPAIR_ADVICE}",
    "SQLITE_IOERR_SHORT_READ": f"the file is truncated: {_REPAIR_ADVICE}",
    "SQLITE_IOERR_SHMSIZE": "the disk is full",
    "SQLITE_CORRUPT": f"the file is damaged: {_REPAIR_ADVICE}",
    "SQLITE_NOTADB": f"the file is damaged or is not a database: {_REPAIR_ADVICE}",
    "SQLITE_CANTOPEN": (
        "the file cannot be opened: check that it and its directory are writable. If the disk has become read-only, "
        + _COPY_ADVICE
    ),
    "SQLITE_BUSY": "another process holds a lock on the file",
    "SQLITE_LOCKED": "another process holds a lock on the file",
    "SQLITE_TOOBIG": "a value is too big",
    "SQLITE_NOMEM": "out of memory",
}


def file_uri(path: Path) -> str:
    """Like ``Path.as_uri``, which would load the standard library's HTTP client and mail parser: a megabyte."""
    return f"file://{quote(bytes(path.absolute()))}"


def connect(path: Path) -> sqlite3.Connection:
    """Open a read-only connection. Other threads may use it too, one at a time."""
    uri = f"{file_uri(path)}?mode=rw"  # a missing file must not be created
    reader = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)
    reader.execute("PRAGMA query_only = ON")
    reader.execute(CACHE_SIZE_PRAGMA)
    reader.execute(_GET, ("",)).fetchall()
    return reader


def build_insert(rows: Sequence[tuple[str | None, bytes | None]]) -> tuple[str, list[str | bytes | None]]:
    """Return a single INSERT statement for all rows, and its parameters.

    Beyond eight rows, the last one is repeated up to a multiple of eight. SQLite then caches only a few prepared
    statements, which are large, instead of one for every length.
    """
    padded = list(rows)
    padded += [padded[-1]] * (-len(padded) % 8 if len(padded) > 8 else 0)
    return "INSERT INTO entries VALUES (?,?)" + ",(?,?)" * (len(padded) - 1), list(chain.from_iterable(padded))


class Table:
    """The table, read through one connection directly on the thread of the event loop."""

    def __init__(self, path: Path, reader: sqlite3.Connection) -> None:
        """Wrap the connection ``reader`` to the database file at ``path``."""
        self.path = path
        self.reader = reader
        self._thread_reader: sqlite3.Connection | None = None
        self._check_reader: sqlite3.Connection | None = None
        self._check_lock = Lock()

    @classmethod
    def open(cls, path: Path) -> Table:
        """Open the table of an existing file for reading. Raises StoreError."""
        try:
            return cls(path, connect(path))
        except sqlite3.Error as error:
            raise sqlite_store_error(path, error) from error

    def get(self, key: str) -> bytes | int | None:
        """Return the value at ``key``, or only its length if it exceeds 1 MB. Raises StoreError on failure.

        Reading such a value would block the event loop for too long, so call ``get_in_thread`` for it.
        """
        try:
            row = self.reader.execute(_GET_OR_LENGTH, (key,)).fetchone()
        except sqlite3.Error as error:
            raise sqlite_store_error(self.path, error) from error
        return None if row is None else row[0] if type(row[0]) is int else as_ciphertext(row[0])

    def neighbors(self, key: str) -> Sequence[str]:
        """Return the stored keys on both sides of the position of ``key``. Raises DamagedFile if the keys around that
        position are out of order, because a search may then miss an entry.
        """
        try:
            rows = self.reader.execute(_AROUND, (key,)).fetchall()
        except sqlite3.Error as error:
            raise sqlite_store_error(self.path, error) from error
        before, after = ([stored for stored, side in rows if side == wanted] for wanted in (0, 1))
        self._check_order([*reversed(before), key, *after])
        return before[:1] + after[:1]

    def _check_order(self, keys: _Keys) -> None:
        """Raise DamagedFile unless ``keys`` are sorted. Damage to a row's header can also change the type of a key."""
        if {*map(type, keys)} != {str} or keys != sorted(keys):
            raise damaged_file(self.path, _OUT_OF_ORDER)

    def get_in_thread(self, key: str) -> bytes | None:
        """Return the value at ``key``, whatever its size. Call this in a worker thread. Raises StoreError on failure.

        It uses a separate connection, so that the event loop does not have to wait for the main one.
        """
        try:
            if self._thread_reader is None:
                self._thread_reader = connect(self.path)
            row = self._thread_reader.execute(_GET, (key,)).fetchone()
        except sqlite3.Error as error:
            raise sqlite_store_error(self.path, error) from error
        return None if row is None else as_ciphertext(row[0])

    def drop_cached_pages(self) -> None:
        """Make the next reads come from the file."""
        for connection in filter(None, (self.reader, self._thread_reader)):
            connection.execute("PRAGMA shrink_memory")

    @contextmanager
    def check_connection(self) -> Iterator[sqlite3.Connection]:
        """Provide the connection for long checks in a worker thread, with an empty cache. Raises sqlite3.Error.

        It stays open, because opening one as root makes SQLite set the owner of the WAL, which is a write to the disk.
        """
        with self._check_lock:
            if self._check_reader is None:
                self._check_reader = connect(self.path)
            try:
                yield self._check_reader
            finally:
                self._check_reader.set_progress_handler(None, 0)
                self._check_reader.execute("PRAGMA shrink_memory")

    def close(self) -> None:
        """Close all read connections, after aborting a check that is in progress."""
        if self._check_lock.locked() and self._check_reader is not None:
            self._check_reader.interrupt()
        with self._check_lock:
            for connection in (self._check_reader, self._thread_reader, self.reader):
                if connection is not None:
                    connection.close()

    def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys under ``prefix`` that sort after ``after``, at any depth.

        Raises DamagedFile if the keys under ``prefix`` are out of order. A walk through the whole store gets all keys
        that are text as they are, because its purpose may be to find damage.
        """
        start = max(prefix, after + "\0")
        # The extra row reveals a damaged last key, after which the next call would continue at the wrong position.
        values = (start, prefix_end(prefix) if prefix else _MAX_KEY, bool(prefix), limit + 1)
        try:
            keys = [key for (key,) in self.reader.execute(_KEYS, values)]
        except sqlite3.Error as error:
            raise sqlite_store_error(self.path, error) from error
        if prefix:
            self._check_order([prefix, *keys])
            # A damaged key can also make the scan start too late or end too early. It is then next to that position.
            self.neighbors(start)
            if 0 < len(keys) <= limit:
                self.neighbors(keys[-1] + "\0")
        return keys[:limit]

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """List the children of ``prefix``. A long listing yields to other tasks, and may include what they commit.

        Raises DamagedFile if it passes a damaged key between two keys of ``prefix``. One at either end may belong to a
        neighboring folder, so only ``neighbors`` reveals it.
        """
        low, high = key_range(prefix, after)
        names: list[str] = []
        start, last, pause_at = len(prefix), "", _NAMES_PER_YIELD
        while True:
            room = min(limit or pause_at, pause_at) - len(names)
            try:
                with closing(self.reader.execute(_RANGE, (prefix, high or _MAX_KEY, low))) as rows:
                    for (key,) in rows:  # This runs for every name of every listing, so it calls no Python function.
                        if key is None:
                            if next(rows, (None,))[0] is None:
                                return names
                            raise damaged_file(self.path, _OUT_OF_ORDER)
                        name = key[start:]
                        if "/" in name:
                            name = name[: name.index("/") + 1]
                        if name <= last or not room:
                            break
                        names.append(last := name)
                        room -= 1
                    else:
                        return names
            except sqlite3.Error as error:
                raise sqlite_store_error(self.path, error) from error
            if name < last:
                raise damaged_file(self.path, _OUT_OF_ORDER)
            if limit and len(names) == limit:
                return names
            low = key_range(prefix, last)[0]  # This skips the other keys of a folder.
            if len(names) == pause_at:  # The cursor is closed, because it would keep its snapshot.
                pause_at += _NAMES_PER_YIELD
                await asyncio.sleep(0)


def as_ciphertext(value: object) -> bytes:
    """Return the value of an existing row. If damage has changed its type, return bytes that do not decrypt.

    In particular, a reference to a missing row of ``large`` yields NULL, which must not look like an absent entry.
    """
    return value if type(value) is bytes else b""


def damaged_file(path: Path, problem: str) -> DamagedFile:
    """Create the error for damage that SQLite's own reads do not report."""
    return DamagedFile(path, f"{path}: {_MESSAGES_BY_ERROR['SQLITE_CORRUPT']} ({problem})")


def sqlite_store_error(path: Path, error: BaseException) -> StoreError:
    """Convert an SQLite or OS error to a StoreError that names the file and suggests a remedy."""
    if isinstance(error, OSError):
        return StoreError(f"{path}: {error.strerror}{_ADVICE_BY_ERRNO.get(error.errno or 0, '')}")
    name = getattr(error, "sqlite_errorname", "")
    if not name and isinstance(error, sqlite3.OperationalError) and str(error).startswith("Could not decode"):
        return damaged_file(path, "it contains text that is not UTF-8")  # Python has no error code for this
    general = _MESSAGES_BY_ERROR.get("_".join(name.split("_")[:2]), str(error) or type(error).__name__)
    cause = _MESSAGES_BY_ERROR.get(name, general)
    message = f"{path}: {cause} ({name})" if name else f"{path}: {cause}"
    return DamagedFile(path, message) if is_corruption(error) else StoreError(message)


def copy_error(source: Path, target: Path, error: BaseException) -> StoreError:
    """Like ``sqlite_store_error``, for copying a database. SQLite does not say which of the two files has failed.

    Damage is that of ``source`` even if it is noticed in ``target``, because the pages are copied unchanged.
    """
    of_source = sqlite_store_error(source, error)
    is_unreadable = isinstance(of_source, DamagedFile) or getattr(error, "sqlite_errorname", "") == "SQLITE_IOERR_READ"
    return of_source if is_unreadable else sqlite_store_error(target, error)


def is_corruption(error: BaseException) -> bool:
    """Return whether an error of SQLite means that the database file is damaged, or has an unreadable block."""
    name = str(getattr(error, "sqlite_errorname", ""))
    # A short read is no error of the disk: a page of a long value is beyond the end of the file.
    return name.startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB", "SQLITE_IOERR_CORRUPTFS", "SQLITE_IOERR_SHORT_READ"))
