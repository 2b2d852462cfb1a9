"""Stages a snapshot that is being restored through the log. Its chunks are collected in a separate file, which finally
replaces the state machine.

The file records its last index, and is always durable before the state machine that refers to it. After a power failure
the log replays some chunks, which are then skipped. The file is deleted only when a state machine that does not need it
is durable.
"""

import sqlite3
from collections.abc import Mapping
from pathlib import Path

from ....common.errors import StoreError
from ....common.host.files import sync_path
from ....common.host.paths import exists
from ...sqlite_file.schema import convert
from ...sqlite_file.table import CACHE_SIZE_PRAGMA, PUT_SQL, SECURE_DELETE_PRAGMA
from ..interface import Configuration
from . import state_file

_WAL_AUTOCHECKPOINT_PAGES = 256
"""SQLite checkpoints in small steps inside the commits, because a restore waits for each chunk anyway."""


class StagedSnapshot:
    """The file of one restore. All methods may raise sqlite3.Error and OSError."""

    def __init__(self, directory: Path, start_index: int) -> None:
        """``start_index``: index of the entry that started the restore."""
        self.start_index = start_index
        self.path = directory / f"staged-{start_index:016x}.sqlite3"
        self._connection: sqlite3.Connection | None = None
        self._last_index = 0

    def create(self) -> None:
        """Create and open an empty staging file."""
        state_file.create(self.path, self.start_index)
        self.open(self.start_index)

    def open(self, required_index: int) -> None:
        """Open the existing file. Raises StoreError if it is missing, or ends before ``required_index``."""
        if not exists(self.path):
            raise StoreError(f"{self.path} is missing, but a snapshot restore was in progress")
        connection = self._connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False)
        for pragma in ("synchronous = FULL", "fullfsync = ON", f"wal_autocheckpoint = {_WAL_AUTOCHECKPOINT_PAGES}"):
            connection.execute(f"PRAGMA {pragma}")
        connection.execute(CACHE_SIZE_PRAGMA)
        connection.execute(SECURE_DELETE_PRAGMA)
        convert(connection)
        sync_path(self.path.parent)
        ((position,),) = connection.execute("SELECT position FROM about")
        self._last_index, _ = state_file.POSITION.unpack(position)
        if self._last_index < required_index:
            raise StoreError(
                f"{self.path} is an old copy: it ends at entry {self._last_index}, but should contain "
                f"entry {required_index}"
            )

    def put(self, index: int, term: int, rows: Mapping[str, bytes | None]) -> None:
        """Durably add the chunk of the entry at ``index``, unless the file already has it."""
        if index <= self._last_index:
            return
        connection = self._connected()
        connection.execute("BEGIN IMMEDIATE")
        try:
            connection.executemany(PUT_SQL, rows.items())
            connection.execute("UPDATE about SET position = ?", (state_file.POSITION.pack(index, term),))
            connection.execute("COMMIT")
        except BaseException:
            connection.rollback()
            raise
        self._last_index = index

    def promote(self, path: Path, index: int, term: int, snapshot_index: int, configuration: Configuration) -> None:
        """Record the position and configuration in the file, close it, and durably rename it to the state file
        ``path``."""
        values = (
            state_file.POSITION.pack(index, term),
            snapshot_index,
            *state_file.configuration_columns(configuration),
        )
        self._connected().execute(
            "UPDATE about SET position = ?, installed = ?, members = ?, members_index = ?", values
        )
        self.close()
        state_file.rename_durably(self.path, path)

    def close(self) -> None:
        """Close the SQLite connection to the staged file, if it is open. The file is not deleted."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _connected(self) -> sqlite3.Connection:
        """Return the connection, and reopen it if necessary."""
        if self._connection is None:  # an earlier attempt to replace the state has failed
            self.open(self._last_index)
        assert self._connection is not None
        return self._connection
