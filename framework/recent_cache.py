"""A cache that drops the entries that have not been used lately, so that memory follows the current work."""

from collections.abc import Callable
from math import inf
from threading import RLock
from typing import Any, Final
from weakref import WeakSet

SHORT_IDLE_SECONDS: Final = 10.0
"""For entries that any request can add, and that take microseconds to rebuild."""
IDLE_SECONDS: Final = 60.0
LONG_IDLE_SECONDS: Final = 3600.0
"""For entries that take milliseconds to rebuild, such as private keys."""

_SMALL_CACHE_ENTRIES = 64  # a smaller cache keeps its entries, so that a quiet server need not rebuild them each time

_lock = RLock()  # threads format large audit entries, and run the servers of tests
_large_caches: WeakSet[RecentCache[Any, Any]] = WeakSet()


class RecentCache[K, V]:
    """Holds values up to a total ``cost`` of ``limit``, by default that number of entries. None cannot be cached.

    Time is divided into periods of ``idle_seconds``. ``drop_idle_entries`` drops an entry that was not used for a whole
    period. That only saves memory: callers must check or discard values that can become outdated.
    """

    __slots__ = ("__weakref__", "_cost", "_idle", "_idle_seconds", "_limit", "_period_end", "_size", "_used")

    def __init__(
        self, limit: int, idle_seconds: float = IDLE_SECONDS, cost: Callable[[K, V], int] = lambda key, value: 1
    ) -> None:
        self._limit, self._idle_seconds, self._cost = limit, idle_seconds, cost
        self._used: dict[K, V] = {}  # in the current period
        self._idle: dict[K, V] = {}
        self._size = 0
        self._period_end = -inf

    def __len__(self) -> int:
        return len(self._used) + len(self._idle)

    def get(self, key: K) -> V | None:
        value = self._used.get(key)
        if value is None and key in self._idle:
            with _lock:
                if (value := self._idle.pop(key, None)) is not None:
                    self._used[key] = value
        return value

    def put(self, key: K, value: V) -> None:
        """Cache ``value``, unless it exceeds the limit on its own. Idle entries are the first to make room."""
        cost = self._cost(key, value)
        with _lock:
            if key in self._used or key in self._idle:
                self.discard(key)
            if cost > self._limit:
                return
            while self._size + cost > self._limit:
                if not self._idle:
                    self._idle, self._used = self._used, {}
                old_key, old_value = self._idle.popitem()
                self._size -= self._cost(old_key, old_value)
            self._used[key] = value
            self._size += cost
            if len(self._used) + len(self._idle) == _SMALL_CACHE_ENTRIES:
                _large_caches.add(self)

    def discard(self, key: K) -> bool:
        """Drop ``key``, and return whether it was cached."""
        with _lock:
            value = (self._used if key in self._used else self._idle).pop(key, None)
            if value is not None:
                self._size -= self._cost(key, value)
        return value is not None

    def clear(self) -> None:
        with _lock:
            self._used, self._idle, self._size = {}, {}, 0

    def _end_period(self, now: float) -> None:
        self._size -= sum(map(self._cost, self._idle, self._idle.values(), strict=True))
        self._idle, self._used = self._used, {}
        self._period_end = now + self._idle_seconds - 1  # a timer that is slightly early must not skip a period


def drop_idle_entries(now: float) -> None:
    """Drop the idle entries of all caches in this process. Call this every ten seconds, with a monotonic time."""
    with _lock:
        for cache in list(_large_caches):
            if len(cache) < _SMALL_CACHE_ENTRIES:
                _large_caches.discard(cache)
            elif now >= cache._period_end:
                cache._end_period(now)
