"""Writes to the SQLite file of a state machine, and checkpoints SQLite's own WAL concurrently.

SQLite restarts its WAL, which keeps it from growing, if a checkpoint completes while nobody is writing.
"""

import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from ....common.host.files import sync_path
from ....framework.batches import BATCH_BYTES, row_size
from ...sqlite_file import digest
from ...sqlite_file.checkpointer import Checkpointer
from ...sqlite_file.large_files import TRUNCATE_STEP_BYTES
from ...sqlite_file.row_ids import use_random_ids
from ...sqlite_file.schema import convert
from ...sqlite_file.table import CACHE_SIZE_PRAGMA, PUT_SQL, SECURE_DELETE_PRAGMA, build_insert
from . import state_file
from .state_file import POSITION

Rows = Mapping[str, bytes | None]
Row = tuple[str, bytes | None]
Position = tuple[int, int]
"""Index and term of an entry."""
Statement = tuple[str, Sequence[Sequence[object]]]
"""A statement, and the sets of values with which it is run."""

_MAX_ROWS_PER_STATEMENT, _MIN_ROWS_PER_STATEMENT = 256, 8
"""Large statements are faster, because between two statements the thread has to compete for the GIL."""
_PAGE_BITS = 12
_MAX_IDLE_WAL_BYTES = 4000 << _PAGE_BITS
"""The size to which SQLite's WAL is gradually truncated after it has grown."""
_CHECKPOINT_INTERVAL_PAGES = 250
"""Limits how much a restart has to replay after a power failure, and how long a checkpoint delays a concurrent fsync of
the Raft log."""


class Writer:
    """The writer of one file. Raises sqlite3.Error and OSError. ``write`` and ``checkpoint`` may run concurrently with
    each other, but not with themselves."""

    def __init__(self, path: Path) -> None:
        """Raises StoreError if the file is not a state machine that this version can read."""
        self.path = path
        self.connection = self._connect()
        try:
            state_file.check(path, self.connection)
            convert(self.connection)
            digest.create_if_absent(self.connection, digest.RAFT_POSITION)
            use_random_ids(self.connection)
        except BaseException:
            self.connection.close()
            raise
        self._checkpointer = Checkpointer(path)
        # Stays open, because closing any descriptor of a file releases SQLite's locks on it (fcntl(2)).
        self._descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self._dirty_pages = 0  # approximate number of pages
        self._wal_will_restart = False  # SQLite restarts its log with the next write

    def _connect(self) -> sqlite3.Connection:
        """Open a connection that neither syncs its commits nor checkpoints automatically."""
        connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False, cached_statements=24)
        for pragma in ("synchronous = NORMAL", "checkpoint_fullfsync = ON", "wal_autocheckpoint = 0"):
            connection.execute(f"PRAGMA {pragma}")
        connection.execute(CACHE_SIZE_PRAGMA)
        connection.execute(SECURE_DELETE_PRAGMA)
        # To be able to undo one statement of a transaction, SQLite copies each page that it changes. In a temporary
        # file, these copies are almost half of the bytes of a flush.
        connection.execute("PRAGMA temp_store = MEMORY")
        return connection

    def write(self, rows: Rows, position: Position, extra_statements: Iterable[Statement] = ()) -> None:
        """Write ``rows``, the extra statements and the new position in one transaction."""
        if self._wal_will_restart:
            self._shrink_wal()
        size = sum(len(value or b"") for value in rows.values())
        ordered = sorted(rows.items())
        inserts: list[Statement]
        if size > BATCH_BYTES:
            # SQLite makes six copies of the values in a statement with several rows, and two of a single row. It keeps
            # the last values of each statement, so the large rows come first.
            ordered.sort(key=lambda row: row_size(row) <= BATCH_BYTES)
            inserts = [(PUT_SQL, ordered)]
        else:
            inserts = [(sql, [values]) for sql, values in map(build_insert, _split_rows(ordered))]
        self.execute([*inserts, *extra_statements, ("UPDATE about SET position = ?", [(POSITION.pack(*position),)])])
        self._dirty_pages += len(rows) + 1 + (size >> _PAGE_BITS)

    def execute(self, statements: Iterable[Statement]) -> None:
        """Execute each SQL statement for all its rows of parameters, in one transaction that is rolled back on any
        error.
        """
        connection = self.connection
        connection.execute("BEGIN IMMEDIATE")
        try:
            for statement, values in statements:
                connection.executemany(statement, values)
            connection.execute("COMMIT")
        except BaseException:
            connection.rollback()
            raise

    def _shrink_wal(self) -> None:
        """Make SQLite truncate its WAL by one step, in case it grew during a copy. Small steps leave the disk
        available."""
        self._wal_will_restart = False
        limit = max(self._wal_path().stat().st_size - TRUNCATE_STEP_BYTES, _MAX_IDLE_WAL_BYTES)
        self.connection.execute(f"PRAGMA journal_size_limit = {limit}").fetchall()

    @property
    def checkpoint_due(self) -> bool:
        """Whether enough pages have been written since the last checkpoint."""
        return self._dirty_pages >= _CHECKPOINT_INTERVAL_PAGES

    def checkpoint(self) -> None:
        """Make all earlier writes durable, and copy as much of SQLite's WAL as possible into the database file."""
        self._dirty_pages = 0
        sync_path(self._wal_path())
        pages, checkpointed = self._checkpointer.checkpoint()
        self._wal_will_restart = checkpointed == pages  # a copy in progress blocks most of it

    def empty_wal(self) -> bool:
        """Truncate SQLite's WAL, unless a reader needs it, and return whether it is empty. No write may be running."""
        self._checkpointer.empty_wal()
        return not self._wal_path().stat().st_size

    def _wal_path(self) -> Path:
        return Path(f"{self.path}-wal")

    def close(self) -> None:
        """Close the checkpointer, the SQLite connection and the file descriptor."""
        self._checkpointer.close()
        self.connection.close()
        os.close(self._descriptor)


def _split_rows(rows: Sequence[Row]) -> Iterator[Sequence[Row]]:
    """Split ``rows`` into slices of only a few different lengths, because SQLite caches a prepared statement for each
    length, together with its last values."""
    start = 0
    while remaining := len(rows) - start:
        size = min(_MAX_ROWS_PER_STATEMENT, max(_MIN_ROWS_PER_STATEMENT, 1 << remaining.bit_length() - 1))
        yield rows[start : start + size]
        start += min(size, remaining)
