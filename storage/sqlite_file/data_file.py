"""Reads the SQLite file of a store directly, also if it is damaged or the disk is full.

Everything here blocks on disk I/O, so do not call it on the event loop.
"""

import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Protocol, runtime_checkable

from ...common.errors import DamagedFile
from ...common.host.paths import exists
from ...framework.storage import Batch
from . import digest
from .table import Table, connect, damaged_file, sqlite_store_error

Row = tuple[bytes, bytes]
"""A key and its ciphertext. The key is not decoded, because a damaged one may not be UTF-8."""

_SELECT = "SELECT CAST(k AS BLOB), CASE typeof(v) WHEN 'integer' THEN v ELSE CAST(v AS BLOB) END FROM kv "
_ALL_SQL = _SELECT + "ORDER BY k"
_AFTER_SQL = _SELECT + "WHERE k > CAST(? AS TEXT) ORDER BY k LIMIT ?"
_BEFORE_SQL = _SELECT + "WHERE k <= CAST(? AS TEXT) ORDER BY k DESC LIMIT 1"
_BELOW_SQL = _SELECT + "WHERE k < CAST(? AS TEXT) ORDER BY k DESC LIMIT 1"
_LAST_KEY = b"\xff"  # sorts after all UTF-8 text
_STEPS_PER_PAUSE = 10_000  # instructions of SQLite's virtual machine
_EVICT_SCRIPT = (
    "import os, sys\nfor path in sys.argv[1:]: os.posix_fadvise(os.open(path, 0), 0, 0, os.POSIX_FADV_DONTNEED)"
)


class StoredRows:
    """One state of a store, which can be read repeatedly. It has every row that is still readable.

    ``changes`` are committed writes that are not in the file yet, and ``index`` is that of the last commit.
    """

    def __init__(self, reader: sqlite3.Connection, changes: Batch | None = None, index: int = 0) -> None:
        self.reader, self.index = reader, index
        self._changes = {key.encode(): value for key, value in (changes or {}).items()}
        self.gaps: list[tuple[bytes, bytes]] = []
        """After an iteration: the pairs of keys between which rows may be missing."""
        self.owner: object = None
        """An object that must stay alive so that the file is not deleted."""

    def __iter__(self) -> Iterator[Row]:
        for key, value in self._file_rows():
            if key not in self._changes:
                yield key or b"", self._large_value(value) if isinstance(value, int) else value or b""
        yield from ((key, value) for key, value in self._changes.items() if value is not None)

    def has_damaged_pages(self) -> bool:
        """Return whether rows may be missing. This reads the whole file."""
        return bool(_page_problem(self.reader)) or not digest.matches(self.reader)

    def commit_counter(self) -> dict[str, int]:
        """Return the number of commits by store ID. Only ``sqlite`` storage counts them, to detect lost commits."""
        with suppress(sqlite3.DatabaseError):
            match self.reader.execute("SELECT store, count FROM commits").fetchone():
                case [int(store), int(count)]:
                    return {str(store): count}
        return {}

    def _large_value(self, row_id: int) -> bytes:
        """Return a value from the table ``large``. A lost value is empty, so that its entry is damaged, not absent."""
        row = self._fetch_one("SELECT CAST(v AS BLOB) FROM large WHERE id = ?", row_id)
        return row[0] if row and isinstance(row[0], bytes) else b""

    def _file_rows(self) -> Iterator[tuple[bytes, bytes | int]]:
        """Yield the rows of ``kv``, and continue behind each damaged page."""
        last, self.gaps = b"", []
        try:
            for row in self.reader.execute(_ALL_SQL):
                if not row[0] or row[0] <= last:  # a key or a page is in the wrong place, and the right one is unknown
                    self.gaps = [(b"", _LAST_KEY)]
                last = row[0] or last
                yield row
        except sqlite3.DatabaseError as error:
            _raise_unless_damage(error)
        else:
            return
        # A cursor reads ahead, so its error also loses the last intact row. From here on, each row is read separately.
        while last != _LAST_KEY:
            row = self._fetch_one(_AFTER_SQL, last, 1)
            if row and row[0] and row[0] > last:
                # A damaged interior page can make a search skip rows without an error, so the way back is checked.
                previous = self._fetch_one(_BELOW_SQL, row[0])
                is_adjacent = previous and previous[0] and previous[0] <= last
                if not (is_adjacent or (self.gaps and self.gaps[-1][1] == row[0])):
                    self.gaps.append((last, row[0]))
                last = row[0]
                yield row
                continue
            # The next page is damaged, and its keys are unknown. Search for the nearest position behind it that can be
            # read, and go back from there to the other side of the damage.
            resume = next((key for key in _positions_after(last) if self._fetch_one(_AFTER_SQL, key, 1)), _LAST_KEY)
            row, upper = self._fetch_one(_BEFORE_SQL, resume), resume + b"\0"
            if resume == _LAST_KEY and row and row[0] == last:
                return  # this is the last row
            while row and row[0] and last < row[0] < upper:
                yield row
                upper = row[0]
                row = self._fetch_one(_BELOW_SQL, upper)
            if upper > resume:
                upper = (self._fetch_one(_AFTER_SQL, resume, 1) or (_LAST_KEY,))[0]
            self.gaps.append((last, upper))
            last = resume

    def _fetch_one(self, statement: str, *values: object) -> tuple[bytes, bytes | int] | None:
        """Return the first row of a query, or None if there is none or it is on a damaged page."""
        try:
            row: tuple[bytes, bytes | int] | None = self.reader.execute(statement, values).fetchone()
        except sqlite3.DatabaseError as error:
            _raise_unless_damage(error)
            return None
        return row

    def close(self) -> None:
        self.reader.close()
        self.owner = None


def _raise_unless_damage(error: sqlite3.Error) -> None:
    """Raise StoreError for an error other than damage, such as an I/O error, after which no row may be skipped."""
    if not isinstance(converted := sqlite_store_error(Path("the stored data"), error), DamagedFile):
        raise converted from error


def _positions_after(key: bytes) -> Iterator[bytes]:
    """Yield ascending positions behind ``key``, at growing distances from it."""
    key = key or b"\0"
    for length in reversed(range(len(key))):
        for byte in range(key[length] + 1, _LAST_KEY[0]):
            yield key[:length] + bytes([byte])


@runtime_checkable
class HasDataFile(Protocol):
    """A physical store that keeps its entries in a local SQLite file."""

    def data_file(self) -> Path:
        """Return the current file. Raises StoreError if the store is not open."""

    def neighbors(self, key: str) -> Sequence[str]:
        """See ``Table.neighbors``. This is fast enough for the event loop."""

    def check_structure(self, pause: Callable[[], bool]) -> None:
        """Call ``check_structure`` on the current file."""

    def is_suspect(self) -> bool:
        """Return whether the file had not been closed, or showed signs of damage, when the store was opened."""

    async def drop_cached_pages(self) -> None:
        """Empty SQLite's caches, which hide damage."""

    async def reset_digest(self, error: int | None = None) -> None:
        """Run ``digest.reset_statement``. Raises StoreError."""

    def stored_rows(self) -> StoredRows:
        """Open the current state without writing anything. Until it is closed, SQLite's WAL can only grow. Raises
        StoreError.
        """


@runtime_checkable
class HasLog(Protocol):
    """A physical store that has a Raft log."""

    def check_log(self, pause: Callable[[], bool]) -> dict[Path, str]:
        """Return a description for each damaged file of the log. For ``pause``, see ``check_structure``. Raises
        StoreError.
        """


@runtime_checkable
class RetainsLog(Protocol):
    """A physical store that can heal itself from a local snapshot and its log."""

    def taking_snapshot(self) -> AbstractContextManager[None]:
        """Retain the log for the duration of the block."""

    async def retain_log_since(self, snapshot: Path, index: int) -> None:
        """Make a verified snapshot the base of the store's exact copy. Errors are only logged."""


def begin_reading(path: Path) -> sqlite3.Connection:
    """Open a connection that sees the current state of the file, and no later commits. Raises StoreError."""
    try:
        reader = connect(path)
        reader.execute("BEGIN")
        reader.execute("SELECT 1 FROM sqlite_master").fetchone()
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error
    return reader


def check_structure(table: Table, pause: Callable[[], bool]) -> None:
    """Read the whole file, and check its pages, the order of its keys and its digest. Raises StoreError.

    ``pause`` is called regularly. It may sleep, and it aborts the check by returning True.
    """
    if not exists(path := table.path):
        raise damaged_file(path, "it was deleted")
    try:
        with table.check_connection() as reader:
            reader.set_progress_handler(pause, _STEPS_PER_PAUSE)
            if problem := _page_problem(reader):
                raise damaged_file(path, problem)
            previous = ""
            for (key,) in reader.execute("SELECT k FROM kv"):  # older versions of SQLite do not check the order
                if not isinstance(key, str) or key <= previous:
                    raise damaged_file(path, "its keys are out of order")
                previous = key
            if not digest.matches(reader):
                raise digest.DigestMismatch(path)
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error


def _page_problem(reader: sqlite3.Connection) -> str:
    """Run SQLite's integrity check, and return the first problem or an empty string."""
    try:
        ((verdict,),) = reader.execute("PRAGMA integrity_check(1)")
    except sqlite3.DatabaseError as error:
        _raise_unless_damage(error)
        return str(error)
    return "" if verdict == "ok" else str(verdict).splitlines()[-1]


def evict_from_page_cache(path: Path) -> None:
    """Ask the operating system to drop its cached copy of a database, so that the next reads come from the disk.

    Another process must do this. If this process closed a descriptor of the file, SQLite would lose its locks on it.
    """
    if sys.platform != "darwin":
        with suppress(OSError):  # the check is still useful without this
            subprocess.run(  # noqa: S603 - this interpreter, with a constant script
                [sys.executable, "-I", "-S", "-B", "-c", _EVICT_SCRIPT, path, f"{path}-wal"],
                stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False,
            )  # fmt: skip
