"""The storage backends of old servers that can be migrated."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Protocol

from ...framework.records import dataclass
from .copy import Copy
from .in_use import server_using
from .last_write import last_write, newest, nodes
from .raft_log import replay
from .sources import entries
from .unreadable import Unreadable

Told = Callable[[int], None]
_DATABASE = "vault.db"


class OldStore(Protocol):
    """The storage of an old server."""

    def fill(self, copy: Copy, progress: Told) -> None:
        """Copy all entries into ``copy``, calling ``progress`` periodically with the number copied so far.

        Raises Unreadable if the store cannot be read, or if a server is still using it.
        """
        ...

    def last_write(self) -> float:
        """Return the time of the last write in seconds since the epoch, or 0 if unknown. Call this after ``fill``."""
        ...

    def nodes(self) -> int:
        """Return the number of nodes in the cluster that this data is from, or 0 or 1 if there are no others."""
        ...


@dataclass(frozen=True, slots=True)
class Files:
    """A snapshot file, or the data directory of a stopped server."""

    path: Path

    def fill(self, copy: Copy, progress: Told) -> None:
        path = self._place
        if not path.is_dir():
            copy.fill(entries(path), progress)
        elif (path / _DATABASE).exists():  # bbolt's lock detects a running server
            copy.fill(entries(path), progress)
            replay(copy, path)
        else:
            if process := server_using(path):
                raise Unreadable(f"process {process} is a server that uses {path}: stop the old server first")
            before = newest(path)
            copy.fill(entries(path), progress)
            if newest(path) != before:
                raise Unreadable(f"{path} was changed while it was read: stop the old server first")

    def last_write(self) -> float:
        return last_write(self._place)

    def nodes(self) -> int:
        return nodes(self._place)

    @property
    def _place(self) -> Path:
        """The snapshot file or data directory, even if ``path`` names the ``vault.db`` in it."""
        return self.path.parent if self.path.name == _DATABASE else self.path


@dataclass(frozen=True, slots=True)
class PostgresqlTable:
    """The table of a ``storage "postgresql"``. An empty ``table`` selects the default one."""

    url: str
    table: str = ""

    def fill(self, copy: Copy, progress: Told) -> None:
        from .postgresql import fill

        fill(copy, self.url, self.table, progress)

    def last_write(self) -> float:
        return 0.0  # PostgreSQL does not record it

    def nodes(self) -> int:
        return 1


def configured(type_: str, options: Mapping[str, str]) -> OldStore:
    """Return the store for a ``storage`` block of the old configuration. Raises Unreadable if it is unsupported."""
    if type_ in ("raft", "file") and options.get("path"):
        return Files(Path(options["path"]))
    if type_ == "postgresql" and options.get("connection_url"):
        return PostgresqlTable(options["connection_url"], options.get("table", ""))
    raise Unreadable(
        f'the old storage "{type_}" cannot be read: move its data to storage "raft" or "file" with the command '
        '"operator migrate" of the old server first'
    )
