"""Finds and locks the files of a store."""

import fcntl
import os
import shlex
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from glob import escape
from pathlib import Path

from ..common.errors import DamagedFile, StoreError, StoreInUse
from ..common.host.paths import exists, list_directory
from ..common.records import record_class
from .sqlite_file.table import DATABASE_FILE_NAME, OWN_RAFT_SNAPSHOT_PREFIX, RAFT_STATE_PATTERN, sqlite_store_error

_DATABASE_SUFFIXES = {".db", ".sqlite", ".sqlite3"}
_RAFT_PATTERNS = (f"{RAFT_STATE_PATTERN}*", "staged-*.sqlite3*", "*.wal")
FIRST_STATE_FILE_NAME = f"state-{1:016x}.sqlite3"


class RepairNeeded(DamagedFile):
    """A server cannot start before ``caveau operator repair`` has run. ``problem`` is the message without advice."""

    def __init__(self, location: Location, problem: str) -> None:
        super().__init__(location.path, f"{problem}. {repair_advice(shlex.quote(str(location.path)))}")
        self.problem = problem


def repair_advice(arguments: str) -> str:
    return f"Do not delete any files. To recover the data, stop the server and run: caveau operator repair {arguments}"


@record_class(frozen=True, slots=True)
class Location:
    """Where a store is. ``path`` is the directory of ``raft`` storage, or the database file of ``sqlite`` storage."""

    path: Path
    is_raft: bool

    @classmethod
    def of_sqlite(cls, path: Path) -> Location:
        """Return the location for the ``path`` setting of ``sqlite`` storage, which is a file or a directory."""
        return cls(path if path.suffix in _DATABASE_SUFFIXES else path / DATABASE_FILE_NAME, is_raft=False)

    @classmethod
    def find(cls, path: Path) -> Location:
        """Recognize the storage at ``path`` by its files. Raises StoreError if there is none, or it is unreadable."""
        with file_errors(path):
            if any(any(list_directory(path, pattern)) for pattern in (*_RAFT_PATTERNS, "repair-*ing")):
                return cls(path, is_raft=True)
            location = cls.of_sqlite(path)
            if any(list_directory(location.directory, f"{escape(location.path.name)}*")):
                return location
        raise StoreError(f'{path} contains no data of storage "raft" or "sqlite"')

    @property
    def directory(self) -> Path:
        return self.path if self.is_raft else self.path.parent

    @property
    def database(self) -> Path:
        """The SQLite file with the entries, which may be missing."""
        if not self.is_raft:
            return self.path
        # A WAL without its database shows that the newest state file is the one that is missing.
        names = (
            file.name.removesuffix("-wal")
            for file in list_directory(self.path, f"{RAFT_STATE_PATTERN}*")
            if file.suffix in (".sqlite3", ".sqlite3-wal")
        )
        return self.path / max(names, default=FIRST_STATE_FILE_NAME)

    @property
    def own_snapshot_prefix(self) -> Path:
        """How the absolute paths start of the snapshots that a single node keeps for itself.

        ``sqlite`` has no subdirectory, which would break scripts that run ``cp data/*`` or ``rm data/*``.
        """
        return self.side_file(OWN_RAFT_SNAPSHOT_PREFIX if self.is_raft else "own-").absolute()

    def own_snapshots(self) -> list[Path]:
        """Return the node's own snapshots, oldest first."""
        prefix = self.own_snapshot_prefix
        files = list_directory(prefix.parent, f"{escape(prefix.name)}*.snap")
        return sorted(files, key=lambda file: file.name.rpartition("-")[2])

    def side_file(self, name: str) -> Path:
        """Return the path of an additional file. Several ``sqlite`` stores can share a directory."""
        return self.path / name if self.is_raft else Path(f"{self.path}.{name}")

    def data_files(self) -> list[Path]:
        """Return the existing files that contain entries."""
        if self.is_raft:
            return sorted(file for pattern in _RAFT_PATTERNS for file in list_directory(self.path, pattern))
        return [file for suffix in ("", "-wal", "-shm") if exists(file := Path(f"{self.path}{suffix}"))]

    def state_files(self) -> list[Path]:
        """Return the files of SQLite."""
        return [file for file in self.data_files() if file.suffix != ".wal"]

    def log_files(self) -> list[Path]:
        """Return the files that a new Raft log replaces. A spare has old records, whose numbers it would use again."""
        patterns = ("*.wal", "*.retained", "spare*", "log-base") if self.is_raft else ()
        return [file for pattern in patterns for file in list_directory(self.path, pattern)]

    def damaged_directories(self) -> list[Path]:
        """Return the directories in which replaced files are kept."""
        return sorted(list_directory(self.directory, escape(self.side_file("damaged-").name) + "*"))

    def replaced_directories(self) -> list[Path]:
        """Return the earlier data directories that ``caveau setup -restore`` has moved aside."""
        directory = self.directory.absolute()
        with suppress(PermissionError):  # the setup's own parent directory is readable
            return list_directory(directory.parent, f"{escape(directory.name)}.damaged-{'[0-9]' * 8}T{'[0-9]' * 6}Z")
        return []

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the lock that a server takes. Raises StoreInUse, and OSError."""
        lock = self.directory if self.is_raft else self.side_file("lock")
        descriptor = os.open(lock if exists(lock) else self.directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise StoreInUse(f"{self.directory} is in use by another process: stop that process first") from None
            yield
        finally:
            os.close(descriptor)


@contextmanager
def file_errors(path: Path) -> Iterator[None]:
    """Convert OSError and sqlite3.Error in the block to a StoreError that names the file, or else ``path``."""
    try:
        yield
    except (OSError, sqlite3.Error) as error:
        raise sqlite_store_error(Path(getattr(error, "filename", None) or path), error) from error


def location_of(physical: object) -> Location | None:
    """Return the location of a physical store, or None if it has no local files."""
    location: Location | None = getattr(physical, "location", None)
    return location
