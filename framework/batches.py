"""Batches that are limited in bytes, for all work that passes over many entries."""

from collections.abc import Callable, Iterable, Iterator

BATCH_BYTES = 1 << 20
"""A batch ends with the item that reaches this size, so a larger item is never rejected."""
BATCH_ENTRIES = 500


class Batcher[T]:
    """Collects items that arrive one at a time. For an iterable, use ``in_batches``."""

    def __init__(self, max_bytes: int = 0) -> None:
        self._max_bytes = max_bytes or BATCH_BYTES
        self._items: list[T] = []
        self._size = 0

    def add(self, item: T, size: int) -> bool:
        """Add an item of ``size`` bytes, and return whether the batch is full."""
        self._items.append(item)
        self._size += size
        return self._size >= self._max_bytes or len(self._items) >= BATCH_ENTRIES

    def take(self) -> list[T]:
        """Return the batch, which may be empty, and start a new one."""
        items, self._items, self._size = self._items, [], 0
        return items


def row_size(row: tuple[str | bytes, bytes | None]) -> int:
    return len(row[0]) + len(row[1] or b"")


def in_batches[T](
    items: Iterable[T], size: Callable[[T], int] = lambda item: 0, max_bytes: int = 0
) -> Iterator[list[T]]:
    """Split ``items`` into batches, reading no further than the current one. ``size`` measures an item in bytes."""
    batcher = Batcher[T](max_bytes)
    for item in items:
        if batcher.add(item, size(item)):
            yield batcher.take()
    if rest := batcher.take():
        yield rest
