"""Measures the space that is left for a store on the local disk. The methods block."""

import shutil
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple, Self

from ..common.host.paths import list_directory
from ..framework.storage import Physical
from .physical.listing import prefix_end
from .sqlite_file.table import RAFT_STATE_PATTERN, VALUE_SIZE, connect, sqlite_store_error

_PREFIX_SIZE_SQL = f"SELECT total(length(k) + {VALUE_SIZE}) FROM kv WHERE k >= ? AND k < ?"  # noqa: S608 - a constant


class Usage(NamedTuple):
    """Sizes in bytes. ``free`` includes a second segment of the Raft log, because the next one reuses its file."""

    total: int
    free: int
    database: int


class LocalFiles(NamedTuple):
    """The files of a store. ``file`` is None for Raft, whose database changes its name. The methods raise OSError and
    StoreError."""

    directory: Path
    file: Path | None

    @classmethod
    def of(cls, physical: Physical) -> Self | None:
        """Return None for a store that is not on the local disk."""
        if isinstance(file := getattr(physical, "file", None), Path):
            return cls(file.parent, file)
        if isinstance(directory := getattr(getattr(physical, "driver", None), "path", None), Path):
            return cls(directory, None)
        return None

    def usage(self) -> Usage:
        disk = shutil.disk_usage(self.directory)
        spare_bytes = 0 if self.file else self._spare_log_bytes()
        return Usage(disk.total, disk.free + spare_bytes, self._database().stat().st_size)

    def _spare_log_bytes(self) -> int:
        from .raft.log.wal import SEGMENT_BYTES, SEGMENT_PATTERN, UNUSED_SEGMENT_NAMES  # A dev server needs no Raft.

        patterns = (SEGMENT_PATTERN, *UNUSED_SEGMENT_NAMES)
        segments = [file for pattern in patterns for file in list_directory(self.directory, pattern)]
        return SEGMENT_BYTES if len(segments) > 1 else 0

    def reusable_bytes(self) -> int:
        """Return the size of the database's unused pages. SQLite fills them again, but never shrinks the file."""
        with self._connection() as database:
            [(size,)] = database.execute(
                "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size"
            )
        return int(size)

    def stored_bytes(self, prefixes: Mapping[str, Sequence[str]]) -> dict[str, int]:
        """Return the size of the entries under each group of key prefixes, without reading large values."""
        with self._connection() as database:

            def size(prefix: str) -> int:
                return int(database.execute(_PREFIX_SIZE_SQL, (prefix, prefix_end(prefix))).fetchone()[0])

            return {name: sum(map(size, group)) for name, group in prefixes.items()}

    @contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        try:
            with closing(connect(path := self._database())) as database:
                yield database
        except sqlite3.Error as error:
            raise sqlite_store_error(path, error) from error

    def _database(self) -> Path:
        if file := self.file or max(list_directory(self.directory, RAFT_STATE_PATTERN), default=None):
            return file
        raise FileNotFoundError(f"{self.directory} has no database")
