"""The storage backends of old servers that can be migrated."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Protocol

from ...common.host.paths import exists, is_directory
from ...common.records import record_class
from .copy import EntryCopy
from .in_use import server_using
from .last_write import count_raft_nodes, last_write, latest_mtime
from .raft_log import replay
from .sources import read_old_entries
from .unreadable import Unreadable

ProgressCallback = Callable[[int], None]
_DATABASE = "vault.db"


class OldStore(Protocol):
    """The storage of an old server."""

    def fill(self, copy: EntryCopy, progress: ProgressCallback) -> None:
        """Copy all entries into ``copy``, calling ``progress`` periodically with the number copied so far.

        Raises Unreadable if the store cannot be read, or if a server is still using it.
        """
        ...

    def last_write(self) -> float:
        """Return the time of the last write in seconds since the epoch, or 0 if unknown. Call this after ``fill``."""
        ...

    def node_count(self) -> int:
        """Return the number of nodes in the cluster that this data is from, or 0 or 1 if there are no others."""
        ...


@record_class(frozen=True, slots=True)
class FileSource:
    """A snapshot file, or the data directory of a stopped server."""

    path: Path

    def fill(self, copy: EntryCopy, progress: ProgressCallback) -> None:
        """Copy the entries of a snapshot, a Raft directory or a file storage directory into ``copy``.

        Raises Unreadable if a running server uses the file storage.
        """
        path = self._data_path
        if not is_directory(path):
            copy.fill(read_old_entries(path), progress)
        elif exists(path / _DATABASE):  # bbolt's lock detects a running server
            copy.fill(read_old_entries(path), progress)
            replay(copy, path)
        else:
            if process := server_using(path):
                raise Unreadable(f"process {process} is a server that uses {path}: stop the old server first")
            before = latest_mtime(path)
            copy.fill(read_old_entries(path), progress)
            if latest_mtime(path) != before:
                raise Unreadable(f"{path} was changed while it was read: stop the old server first")

    def last_write(self) -> float:
        return last_write(self._data_path)

    def node_count(self) -> int:
        return count_raft_nodes(self._data_path)

    @property
    def _data_path(self) -> Path:
        """The snapshot file or data directory, even if ``path`` names the ``vault.db`` in it."""
        return self.path.parent if self.path.name == _DATABASE else self.path


@record_class(frozen=True, slots=True)
class PostgresqlTable:
    """The table of a ``storage "postgresql"``. An empty ``table`` selects the default one."""

    url: str
    table: str = ""

    def fill(self, copy: EntryCopy, progress: ProgressCallback) -> None:
        """Copy all entries of the PostgreSQL table into ``copy``, reporting to ``progress`` along the way."""
        from .postgresql import fill

        fill(copy, self.url, self.table, progress)

    def last_write(self) -> float:
        return 0.0  # PostgreSQL does not record it

    def node_count(self) -> int:
        return 1


def old_store_from_config(type_: str, options: Mapping[str, str]) -> OldStore:
    """Return the store for a ``storage`` block of the old configuration. Raises Unreadable if it is unsupported."""
    if type_ in ("raft", "file") and options.get("path"):
        return FileSource(Path(options["path"]))
    if type_ == "postgresql" and options.get("connection_url"):
        return PostgresqlTable(options["connection_url"], options.get("table", ""))
    raise Unreadable(
        f'the old storage "{type_}" cannot be read: first move its data to storage "raft" or "file" with '
        'the old server\'s "operator migrate" command'
    )
