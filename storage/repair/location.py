"""Finds and locks the files of a stopped server."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ...framework.errors import StoreError, StoreInUse
from ...framework.records import dataclass
from ..table import DATABASE_FILE_NAME

_DATABASE_SUFFIXES = {".db", ".sqlite", ".sqlite3"}


@dataclass(frozen=True, slots=True)
class Location:
    """Where a store is. ``database`` is the SQLite file with its entries, and may be missing."""

    database: Path
    is_raft: bool

    @classmethod
    def find(cls, path: Path) -> Location:
        """Recognize the storage at ``path`` by its files. Raises StoreError if there is none."""
        if path.suffix in _DATABASE_SUFFIXES and not path.is_dir():
            if any(path.parent.glob(f"{path.name}*")):
                return cls(path, is_raft=False)
        elif any(path.glob("state-*.sqlite3*")) or any(path.glob("*.wal")):
            states = sorted(path.glob("state-*.sqlite3"))
            return cls(states[-1] if states else path / f"state-{1:016x}.sqlite3", is_raft=True)
        elif any(path.glob(f"{DATABASE_FILE_NAME}*")):
            return cls(path / DATABASE_FILE_NAME, is_raft=False)
        raise StoreError(f'{path} contains no data of storage "raft" or "sqlite"')

    @property
    def directory(self) -> Path:
        return self.database.parent

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the lock that a server takes. Raises StoreInUse, and OSError."""
        lock = self.directory if self.is_raft else Path(f"{self.database}.lock")
        descriptor = os.open(lock if lock.exists() else self.directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise StoreInUse(f"{self.directory} is in use by another process: stop that process first") from None
            yield
        finally:
            os.close(descriptor)
