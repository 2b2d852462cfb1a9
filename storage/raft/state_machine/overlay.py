"""The readable view of the state machine: a write buffer in memory on top of the SQLite table.

A commit waits only until the log is durable, not for SQLite, which is slower than the disk. The buffered changes are
written to the file later, in one transaction.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import filterfalse
from pathlib import Path
from threading import Lock

from ...physical.listing import changes_under, merge_changes
from ...sqlite_file.data_file import check_structure
from ...sqlite_file.table import Table
from .base import Update
from .writer import Position, Rows

_FLUSH_THRESHOLD_ROWS = 500
_FLUSH_THRESHOLD_BYTES = 256 << 10


class ChangedRows(dict[str, bytes | None]):
    """Changed rows by key, with None for a deletion, and with fast lookup by prefix. Keys must never be removed."""

    __slots__ = ("_sorted",)

    def __init__(self, *rows: dict[str, bytes | None]) -> None:
        super().__init__(*rows)
        self._sorted: list[str] = []  # the keys that were inserted first, in sorted order

    def under(self, prefix: str, after: str = "") -> dict[str, bool]:
        """Map the keys that start with ``prefix`` and sort after ``after`` to whether they exist."""
        return changes_under(self, self._sorted, prefix, after)


class Overlay:
    """A table with buffered changes on top of it. Except for ``get_in_thread``, reads must run on the event loop."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._rows = ChangedRows()
        self._flushing = ChangedRows()  # being written
        self._size_bytes = 0
        self._position: Position | None = None  # position of the changes that are not in the file
        self._lock = Lock()

    @property
    def path(self) -> Path:
        """The SQLite file of the underlying table."""
        return self._table.path

    @property
    def buffer_fill(self) -> float:
        """The size of the buffer relative to the flush threshold, in rows or bytes, whichever is higher."""
        return max(len(self._rows) / _FLUSH_THRESHOLD_ROWS, self._size_bytes / _FLUSH_THRESHOLD_BYTES)

    def add(self, update: Update) -> None:
        """Buffer the rows of an update, and record its index and term."""
        with self._lock:
            self._rows.update(update.rows)
            self._size_bytes += update.size_bytes
            self._position = update.index, update.term

    @contextmanager
    def flushing(self) -> Iterator[tuple[Rows, Position | None]]:
        """Yield the buffered rows and their position (None if there are none), for the block to write to the file. They
        stay readable meanwhile, and return to the buffer if the block raises."""
        with self._lock:
            self._flushing, self._rows, self._size_bytes = self._rows, ChangedRows(), 0
            position, self._position = self._position, None
        try:
            yield self._flushing, position
        except BaseException:
            with self._lock:
                self._rows = ChangedRows({**self._flushing, **self._rows})
                self._position = self._position or position
            raise
        finally:
            self._flushing = ChangedRows()

    def buffered(self) -> tuple[dict[str, bytes | None], Position | None]:
        """Return a copy of the buffered rows, and their position. No flush may be in progress."""
        with self._lock:
            return dict(self._rows), self._position

    # Reading

    def check_structure(self, pause: Callable[[], bool]) -> None:
        """Check the file. See ``check_structure``."""
        check_structure(self._table, pause)

    def drop_cached_pages(self) -> None:
        self._table.drop_cached_pages()

    def neighbors(self, key: str) -> Sequence[str]:
        """Return the keys next to ``key`` in the file. See ``Table.neighbors``."""
        return self._table.neighbors(key)

    def get(self, key: str) -> bytes | int | None:
        """Read a value from the buffer or the table. As in ``Table.get``, an integer stands for a value that is too
        large to read on the event loop."""
        for rows in (self._rows, self._flushing):
            if key in rows:
                return rows[key]
        return self._table.get(key)

    def get_in_thread(self, key: str) -> bytes | None:
        """Read a value of any size from the buffer or the table. For use on a worker thread."""
        for rows in (self._rows, self._flushing):
            if key in rows:
                return rows[key]
        return self._table.get_in_thread(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """List the names under ``prefix``, including buffered changes. A long listing yields to other tasks, and may
        include what they commit."""
        changed = self._changes_under(prefix)
        names = await self._table.list(prefix, after, limit + len(changed) if limit else 0)
        return await merge_changes(names, changed, prefix, after, limit, self.list)

    def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` sorted keys that start with ``prefix`` and sort after ``after``, including buffered
        changes."""
        changed = self._changes_under(prefix, after)
        stored = self._table.keys(prefix, after, limit + len(changed))
        is_exhausted = len(stored) < limit + len(changed)
        added = (key for key, exists in changed.items() if exists and (is_exhausted or key <= stored[-1]))
        return sorted([*filterfalse(changed.__contains__, stored), *added])[:limit]

    def _changes_under(self, prefix: str, after: str = "") -> dict[str, bool]:
        """Map the buffered keys under ``prefix`` and after ``after`` to whether they exist."""
        newest = self._rows.under(prefix, after)  # first, since another thread may be about to write them
        return self._flushing.under(prefix, after) | newest

    def close(self) -> None:
        self._table.close()
