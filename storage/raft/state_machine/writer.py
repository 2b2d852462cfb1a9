"""Writes the file of a state, and at the same time moves SQLite's log into it.

SQLite restarts its log, so that it does not grow, if all of it is moved while nobody is writing.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from ....framework.files import sync_path
from ...copying import SLICE
from ...mover import Mover
from ...schema import convert
from ...table import ERASE, PAGES, insert
from . import state_file as file
from .state_file import POSITION

Rows = Mapping[str, bytes | None]
Row = tuple[str, bytes | None]
Position = tuple[int, int]
"""Index and term of an entry."""
Statement = tuple[str, Sequence[Sequence[object]]]
"""A statement, and the sets of values with which it is run."""

_TOGETHER, _FEW = 256, 8
"""Number of rows in a statement: the maximum, and the number below which smaller statements are not worthwhile. Between
two statements, the thread has to get the GIL, for which it competes with others."""
_PAGE_BITS = 12
_LONG = 4000 << _PAGE_BITS
"""Maximum size in bytes of SQLite's log after a restart of the log."""
_DUE = 250
"""The log is moved after this many written pages. After a power failure, a restart has to repeat at most this much. A
commit that syncs at the same time waits for at most this many pages."""


class Writer:
    """The writer of one file. Raises sqlite3.Error and OSError. Neither ``write`` nor ``move`` may be called by two
    threads at once."""

    def __init__(self, path: Path) -> None:
        """Raises StoreError if this is not a file with Caveau's state."""
        self.path = path
        self.connection = self._connect()
        try:
            file.check(path, self.connection)
            convert(self.connection)
        except BaseException:
            self.connection.close()
            raise
        self._mover = Mover(path)
        # Stays open, because closing any descriptor of a file releases SQLite's locks on it (fcntl(2)).
        self._file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self._written = 0  # approximate number of pages
        self._anew = False  # SQLite restarts its log with the next write

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False, cached_statements=24)
        for pragma in ("synchronous = NORMAL", "checkpoint_fullfsync = ON", "wal_autocheckpoint = 0"):
            connection.execute(f"PRAGMA {pragma}")
        connection.execute(PAGES)
        connection.execute(ERASE)
        return connection

    def write(self, rows: Rows, position: Position, besides: Iterable[Statement] = ()) -> None:
        """Write everything or nothing."""
        if self._anew:
            self._shorten()
        self.run(
            [
                *((statement, [values]) for statement, values in map(insert, _parts(sorted(rows.items())))),
                *besides,
                ("UPDATE about SET position = ?", [(POSITION.pack(*position),)]),
            ]
        )
        self._written += len(rows) + 1 + (sum(len(value or b"") for value in rows.values()) >> _PAGE_BITS)

    def run(self, todo: Iterable[Statement]) -> None:
        """Run statements in one transaction."""
        connection = self.connection
        connection.execute("BEGIN IMMEDIATE")
        try:
            for statement, values in todo:
                connection.executemany(statement, values)
            connection.execute("COMMIT")
        except BaseException:
            connection.rollback()
            raise

    def _shorten(self) -> None:
        """Make SQLite truncate its log if it has grown while the state was copied. This happens in small steps, because
        others need the disk too."""
        self._anew = False
        limit = max(self._log().stat().st_size - SLICE, _LONG)
        self.connection.execute(f"PRAGMA journal_size_limit = {limit}").fetchall()

    @property
    def due(self) -> bool:
        """Whether it is time to ``move``."""
        return self._written >= _DUE

    def move(self) -> None:
        """Make everything durable that was written before the call."""
        self._written = 0
        sync_path(self._log())
        pages, moved = self._mover.move()
        self._anew = moved == pages  # while the state is being copied, little can be moved

    def _log(self) -> Path:
        return Path(f"{self.path}-wal")

    def close(self) -> None:
        self._mover.close()
        self.connection.close()
        os.close(self._file)


def _parts(rows: Sequence[Row]) -> Iterator[Sequence[Row]]:
    """Split ``rows`` into parts with only a few different lengths: SQLite keeps a prepared statement for each length,
    together with the last values."""
    at = 0
    while left := len(rows) - at:
        size = min(_TOGETHER, max(_FEW, 1 << left.bit_length() - 1))
        yield rows[at : at + size]
        at += min(size, left)
