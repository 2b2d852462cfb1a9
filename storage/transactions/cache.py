"""The cache of decrypted entries. It is limited in bytes, and uses second-chance eviction."""

from collections import OrderedDict
from sys import getsizeof
from typing import Any, Final

from ...framework.recent_cache import SHORT_IDLE_SECONDS, RecentCache

MISSING: Final[Any] = object()
"""The result of ``Cache.get`` for an unknown key. None means that the key is known not to exist."""

Cell = list[Any]
"""The cache's record for a key: the value, a flag that it was read recently, and its size in bytes.

The value becomes MISSING when the cache drops it. So code that holds a cell can check with one comparison whether the
value it read is still current.
"""

Watch = list[tuple[Cell, bytes | None]]
"""Cells with the values that were read from them: see ``unchanged``."""

_ENTRY_OVERHEAD_BYTES = 250  # bytes that an entry takes in addition to its key and value, measured on CPython 3.11
_MAX_SECOND_CHANCES = 32  # entries one eviction may skip, so that it never blocks the event loop for long


class Cache:
    """Maps keys to values, or to None if a key is known not to exist.

    It uses second chance instead of LRU: a hit only sets a flag (95 ns), while LRU moves an item in a list (140 ns). In
    addition, keys that were read only once do not displace keys that are read repeatedly.

    Values are bounded by the stored data, but any request can name a key that does not exist. Such keys are kept
    separately, and only while they are used.
    """

    __slots__ = ("_absent", "_capacity", "_entries", "hits", "misses", "size", "writes")

    def __init__(self, capacity: int) -> None:
        """Create a cache of ``capacity`` bytes, and a sixteenth more for absent keys. With 0, nothing is cached."""
        self._capacity = capacity
        self._entries: OrderedDict[str, Cell] = OrderedDict()
        self._absent: RecentCache[str, bool] = RecentCache(
            capacity >> 4, SHORT_IDLE_SECONDS, lambda key, _: _ENTRY_OVERHEAD_BYTES + len(key)
        )
        self.size = 0
        self.hits = self.misses = self.writes = 0

    def __contains__(self, key: str) -> bool:
        return key in self._entries or bool(self._absent.get(key))

    def __len__(self) -> int:
        return len(self._entries) + len(self._absent)

    def get(self, key: str) -> Any:
        """Return the cached value, None if the key is known not to exist, or MISSING if it is not cached."""
        entry = self._entries.get(key)
        if entry is None:
            if self._absent.get(key):
                self.hits += 1
                return None
            self.misses += 1
            return MISSING
        self.hits += 1
        entry[1] = True
        return entry[0]

    def cell(self, key: str) -> Cell:
        """Return the cell of ``key``, or an empty cell if the key is not cached.

        Setting the cell's second item protects the value from the next eviction.
        """
        if self._absent.get(key):
            self._add_cell(key, None)
        return self._entries.get(key) or [MISSING, False, 0]

    def put(self, key: str, value: bytes | None) -> None:
        """Cache ``value``, unless it would take more than an eighth of the cache."""
        if value is None:
            self.discard(key)
            self._absent.put(key, True)
            self.writes += 1
        else:
            self._add_cell(key, value)

    def _add_cell(self, key: str, value: bytes | None) -> None:
        recently_read = self.discard(key)
        cost = _ENTRY_OVERHEAD_BYTES + getsizeof(key) + (0 if value is None else len(value))
        if cost > self._capacity >> 3:
            return
        self.writes += 1
        self._entries[key] = [value, recently_read, cost]
        self.size += cost
        if self.size > self._capacity:
            self._evict()

    def update_if_cached(self, key: str, value: bytes) -> None:
        """Replace the value of ``key`` if it is cached."""
        entry = self._entries.get(key)
        if entry is None:
            if self._absent.discard(key):
                self._add_cell(key, value)
            return
        grown = len(value) - len(entry[0] or b"")
        entry[0] = value
        entry[2] += grown
        self.size += grown
        self.writes += 1
        if entry[2] > self._capacity >> 3:
            self.discard(key)
        elif self.size > self._capacity:
            self._evict()

    def _evict(self) -> None:
        """Evict the oldest entries until the cache fits, giving recently read ones a second chance."""
        chances = _MAX_SECOND_CHANCES
        while self.size > self._capacity:
            oldest, entry = self._entries.popitem(last=False)
            if entry[1] and chances:
                chances -= 1
                entry[1] = False
                self._entries[oldest] = entry
            else:
                self.size -= entry[2]
                entry[0] = MISSING

    def discard(self, key: str) -> bool:
        """Drop ``key``, and return whether it had been read since it was cached or last got a second chance."""
        entry = self._entries.pop(key, None)
        if entry is None:
            self._absent.discard(key)
            return False
        self.size -= entry[2]
        entry[0] = MISSING
        return bool(entry[1])

    def clear(self) -> None:
        """Remove all entries, and invalidate the cells that callers may still hold."""
        for entry in self._entries.values():
            entry[0] = MISSING
        self._entries.clear()
        self._absent.clear()
        self.size = 0


def unchanged(watch: Watch) -> bool:
    """Return whether all watched values are still cached and unchanged, and mark them as recently read."""
    for cell, raw in watch:
        if cell[0] is not raw:
            return False
        cell[1] = True
    return True
