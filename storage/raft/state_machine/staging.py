"""A state that arrives through the log in parts. It is collected in a separate file, which finally replaces the current
state.

The file records how far it is complete, and is always on disk before the state that refers to it. After a power
failure, the log repeats some parts. They are then recognized, and none is missing. The file is deleted only when a
state that does not need it is on disk.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from pathlib import Path

from ....framework.errors import StoreError
from ....framework.files import sync_path
from ...schema import convert
from ...table import ERASE, PAGES, PUT
from ..interface import Configuration
from . import state_file as file

_PAGES_LOG = 256
"""When SQLite's log has this number of pages, a commit moves it into the file. This happens in small steps within the
commits, because a restore waits for them anyway before the next part comes."""


class Staged:
    """All methods raise sqlite3.Error and OSError."""

    def __init__(self, folder: Path, since: int) -> None:
        """``since``: index of the entry that started the restore."""
        self.since = since
        self.path = folder / f"staged-{since:016x}.sqlite3"
        self._connection: sqlite3.Connection | None = None
        self._last = 0

    def begin(self) -> None:
        file.create(self.path, self.since)
        self.open(self.since)

    def open(self, needed: int) -> None:
        """Open an existing file, which must be complete up to ``needed``. Raises StoreError."""
        if not self.path.exists():
            raise StoreError(f"{self.path} is missing: a restore was under way")
        connection = self._connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False)
        for pragma in ("synchronous = FULL", "fullfsync = ON", f"wal_autocheckpoint = {_PAGES_LOG}"):
            connection.execute(f"PRAGMA {pragma}")
        connection.execute(PAGES)
        connection.execute(ERASE)
        convert(connection)
        sync_path(self.path.parent)
        ((position,),) = connection.execute("SELECT position FROM about")
        self._last, _ = file.POSITION.unpack(position)
        if self._last < needed:
            raise StoreError(f"{self.path} is an old copy: it ends at entry {self._last}, and {needed} was in it")

    def put(self, index: int, term: int, rows: Mapping[str, bytes | None]) -> None:
        """Add rows durably."""
        if index <= self._last:
            return
        connection = self._opened()
        connection.execute("BEGIN IMMEDIATE")
        try:
            connection.executemany(PUT, rows.items())
            connection.execute("UPDATE about SET position = ?", (file.POSITION.pack(index, term),))
            connection.execute("COMMIT")
        except BaseException:
            connection.rollback()
            raise
        self._last = index

    def become(self, path: Path, index: int, term: int, installed: int, members: Configuration) -> None:
        """Turn this file into the state at ``path``, as of ``index``, durably."""
        values = (file.POSITION.pack(index, term), installed, *file.packed(members))
        self._opened().execute("UPDATE about SET position = ?, installed = ?, members = ?, members_index = ?", values)
        self.close()
        file.rename(self.path, path)

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _opened(self) -> sqlite3.Connection:
        if self._connection is None:  # an earlier attempt to replace the state has failed
            self.open(self._last)
        assert self._connection is not None
        return self._connection
