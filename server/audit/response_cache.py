"""Caches the hashed data of responses, because most reads and lists repeat earlier ones."""

import hashlib
import os
from typing import Any, Final

from orjson import Fragment

from ...framework.formats.jsontext import dumps_lossy
from ...framework.recent_cache import RecentCache
from .hashing import Hash, hash_values

MAX_DATA_BYTES: Final = 128 << 10
"""Data whose JSON is larger must be hashed without the cache."""
_CAPACITY_BYTES: Final = 2 << 20
_ENTRY_OVERHEAD_BYTES: Final = 128


class ResponseCache:
    """The cache of one device. Its keys are digests, so that it contains no secrets."""

    def __init__(self, hash_fn: Hash) -> None:
        self._hash = hash_fn
        self._digest = hashlib.blake2b(digest_size=16, salt=os.urandom(16))
        self._entries: RecentCache[bytes, bytes] = RecentCache(
            _CAPACITY_BYTES, cost=lambda _, hashed: len(hashed) + _ENTRY_OVERHEAD_BYTES
        )

    def hashed_json(self, text: bytes, data: Any, from_client: bool) -> bytes:
        """Return the result of ``hash_values`` as JSON. ``text`` is the JSON of ``data``."""
        hasher = self._digest.copy()
        if from_client or type(data) is Fragment:
            hasher.update(b"stored")
        hasher.update(text)
        digest = hasher.digest()
        hashed = self._entries.get(digest)
        if hashed is None:
            hashed = dumps_lossy(hash_values(data, self._hash, from_client=from_client, is_small=True))
            if len(hashed) <= _CAPACITY_BYTES // 2:
                self._entries.put(digest, bytes(memoryview(hashed)))  # orjson's buffer may be many times as long
        return hashed
