"""The cache of large listings, which cost far more to read and to check for damage than to copy."""

from collections.abc import Collection
from sys import getsizeof

MIN_NAMES = 100
_MAX_LISTINGS = 16  # Every commit is compared with each.


class ListingCache:
    """Complete listings of durable data, by their prefix and by whether they include the subfolders' keys."""

    def __init__(self, capacity_bytes: int) -> None:
        self._capacity = capacity_bytes
        self._listings: dict[tuple[str, bool], tuple[list[str], int]] = {}  # with their sizes, the oldest first

    def get(self, prefix: str, *, deep: bool) -> list[str] | None:
        cached = self._listings.get((prefix, deep))
        return None if cached is None else cached[0].copy()

    def put(self, prefix: str, names: list[str], *, deep: bool) -> None:
        if len(names) < MIN_NAMES or (size := sum(map(getsizeof, names), getsizeof(names))) > self._capacity:
            return
        listings = self._listings
        listings[prefix, deep] = names.copy(), size
        while len(listings) > _MAX_LISTINGS or sum(size for _, size in listings.values()) > self._capacity:
            del listings[next(iter(listings))]

    def invalidate(self, keys: Collection[str] | None) -> None:
        """Drop the listings of all folders above ``keys``. None means that any key may have changed."""
        if keys is None:
            self._listings.clear()
        elif self._listings:
            prefixes = tuple(prefix for prefix, _ in self._listings)
            changed = [key for key in keys if key.startswith(prefixes)]
            for prefix, deep in [*self._listings] if changed else ():
                if any(key.startswith(prefix) for key in changed):
                    del self._listings[prefix, deep]
