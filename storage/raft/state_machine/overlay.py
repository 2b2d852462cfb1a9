"""The state for readers. Recent changes are in memory, and the rest is in the file.

A commit waits only until the log is durable, not for SQLite, which is slower than the disk. The changes are written to
the file later, together with others.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from threading import Lock

from ...listing import amended
from ...table import Table
from .base import Step
from .changes import Changes
from .writer import Position, Rows

_ROWS, _BYTES = 500, 256 << 10
"""Approximate number of rows and bytes in memory at which it is time to write them."""


class Recent:
    """Recent changes on top of the table in a file. Reads are only for the event loop."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._rows = Changes()
        self._leaving = Changes()  # being written
        self._size = 0
        self._position: Position | None = None  # position of the changes that are not in the file
        self._changing = Lock()

    @property
    def path(self) -> Path:
        """The file below."""
        return self._table.path

    @property
    def fill(self) -> float:
        """As ``Machine.fill``."""
        return max(len(self._rows) / _ROWS, self._size / _BYTES)

    def add(self, step: Step) -> None:
        """Add the rows of a step that contains only rows."""
        with self._changing:
            self._rows.update(step.rows)
            self._size += step.size
            self._position = step.index, step.term

    @contextmanager
    def leaving(self) -> Iterator[tuple[Rows, Position | None]]:
        """Provide all changes in memory, to be written inside the block, and the position that they reach. None: there
        is nothing to write."""
        with self._changing:
            self._leaving, self._rows, self._size = self._rows, Changes(), 0
            position, self._position = self._position, None
        try:
            yield self._leaving, position
        except BaseException:
            with self._changing:
                self._rows = Changes({**self._leaving, **self._rows})
                self._position = self._position or position
            raise
        finally:
            self._leaving = Changes()

    # Reading

    def get(self, key: str) -> bytes | int | None:
        """Like ``Table.get``."""
        for rows in (self._rows, self._leaving):
            if key in rows:
                return rows[key]
        return self._table.get(key)

    def get_in_thread(self, key: str) -> bytes | None:
        """Like ``Table.get_in_thread``."""
        for rows in (self._rows, self._leaving):
            if key in rows:
                return rows[key]
        return self._table.get_in_thread(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Like ``Physical.list``. A long listing lets other tasks run in between, and may include what they commit."""
        changed = self._changed(prefix)
        names = await self._table.list(prefix, after, limit + len(changed) if limit else 0)
        return await amended(names, changed, prefix, after, limit, self.list)

    def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Like ``ListsKeys.keys``."""
        changed = self._changed(prefix, after)
        found = set(self._table.keys(prefix, after, limit + len(changed)))
        complete = len(found) < limit + len(changed)
        last = "" if complete else max(found)
        for key, there in changed.items():
            if not there:
                found.discard(key)
            elif complete or key < last:
                found.add(key)
        return sorted(found)[:limit]

    def _changed(self, prefix: str, after: str = "") -> dict[str, bool]:
        """The keys with changes in memory under ``prefix``, and whether they exist."""
        newest = self._rows.under(prefix, after)  # first, since another thread may be about to write them
        return self._leaving.under(prefix, after) | newest

    def close(self) -> None:
        self._table.close()
