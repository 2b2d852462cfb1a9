"""A store in the memory of the process, for ``-dev`` servers and tests."""

import asyncio
from bisect import bisect_left, bisect_right, insort
from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from typing import Self

from .sdk import Batch, StoreError, child_name, key_range, prefix_end, warn_of_unknown


class InmemStore:
    """A physical store in memory. Commits take effect immediately, but are not durable."""

    def __init__(self) -> None:
        self._values: dict[str, bytes] = {}
        self._keys: list[str] = []  # sorted
        self._closed = False

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the store. It has no settings, so any in ``config`` cause a warning."""
        warn_of_unknown('storage "inmem"', config)
        return cls()

    async def open(self) -> None:
        self._closed = False

    async def close(self) -> None:
        self._closed = True

    def copy(self) -> dict[str, bytes]:
        """Return a copy of all entries."""
        return dict(self._values)

    def replace(self, values: Mapping[str, bytes]) -> None:
        """Replace all entries with ``values``."""
        self._values, self._keys = dict(values), sorted(values)

    async def get(self, key: str) -> bytes | None:
        return self._values.get(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Return the sorted names directly under ``prefix`` that come after ``after``, with a trailing slash for
        folders. A ``limit`` of 0 returns all.
        """
        keys = self._keys
        low, high = key_range(prefix, after)
        position = bisect_left(keys, low)
        end = len(keys) if high is None else bisect_left(keys, high, position)
        names: list[str] = []
        while position < end and (not limit or len(names) < limit):
            name = child_name(prefix, keys[position])
            names.append(name)
            position = bisect_left(keys, prefix_end(prefix + name), position) if name.endswith("/") else position + 1
        return names

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys, at any depth, that start with ``prefix`` and sort after ``after``."""
        position = max(bisect_left(self._keys, prefix), bisect_right(self._keys, after))
        end = bisect_left(self._keys, prefix_end(prefix), position) if prefix else len(self._keys)
        return self._keys[position : min(end, position + limit)]

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Apply a batch immediately, deleting keys whose value is None. Return a completed future, which holds a
        StoreError if the store is closed.
        """
        done = asyncio.get_running_loop().create_future()
        if self._closed:
            done.set_exception(StoreError("the in-memory store is closed"))
            return done
        removed: list[int] = []
        for key, value in batch.items():
            if value is None and self._values.pop(key, None) is not None:
                removed.append(bisect_left(self._keys, key))
        for run in _contiguous_slices(removed):  # each deletion shifts all later keys
            del self._keys[run]
        for key, value in batch.items():
            if value is not None:
                if key not in self._values:
                    insort(self._keys, key)
                self._values[key] = value
        done.set_result(None)
        return done


def _contiguous_slices(indexes: Iterable[int]) -> Iterator[slice]:
    """Merge adjacent indexes into slices, and yield them from last to first."""
    start = end = -1
    for index in sorted(indexes, reverse=True):
        if index != start - 1:
            if end >= 0:
                yield slice(start, end)
            end = index + 1
        start = index
    if end >= 0:
        yield slice(start, end)
