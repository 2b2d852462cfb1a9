"""A cache of decoded values, each valid as long as the stored bytes stay the same.

The store's cache returns the same ``bytes`` object for a key until the key changes, so comparing them usually takes no
time. Nothing has to be invalidated.
"""

from collections.abc import Callable

from .recent_cache import LONG_IDLE_SECONDS, RecentCache


class Memo[T]:
    """``decode(key, raw)`` with a cache of ``limit`` entries. Decoded values are shared, so do not change them."""

    def __init__(
        self, decode: Callable[[str, bytes], T], limit: int = 10_000, *, idle_seconds: float = LONG_IDLE_SECONDS
    ) -> None:
        self._decode = decode
        self._cache: RecentCache[str, tuple[bytes, T]] = RecentCache(max(limit, 1), idle_seconds)

    def __call__(self, key: str, raw: bytes) -> T:
        cached = self._cache.get(key)
        if cached is not None and cached[0] is raw:
            return cached[1]
        value = cached[1] if cached is not None and cached[0] == raw else self._decode(key, raw)
        self._cache.put(key, (raw, value))  # share the store cache's object, so the bytes are in memory only once
        return value

    def is_cached(self, key: str, raw: bytes) -> bool:
        """Return whether the decoded value of ``raw`` is cached under ``key``."""
        cached = self._cache.get(key)
        return cached is not None and cached[0] == raw

    def prime(self, key: str, raw: bytes, value: T) -> None:
        """Add a decoded value that the caller has just encoded as ``raw``. It need not be stored yet, because the
        stored bytes are compared before the value is used."""
        self._cache.put(key, (bytes(memoryview(raw)), value))  # orjson's buffer may be many times as long
