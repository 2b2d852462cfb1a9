"""The changes of recent commits, kept as long as a transaction can conflict with them."""

from collections import deque
from collections.abc import Collection, Iterable

from ...common.records import record_class
from ..physical.listing import child_name

MAX_COMMITS = 65_536
"""Maximum number of commits to keep, however old the oldest transaction is."""


@record_class(slots=True)
class ListingWindow:
    """The part of a listing that a transaction has seen: the children of ``prefix`` after ``after``, up to ``last``
    (None: to the end)."""

    prefix: str
    after: str
    last: str | None

    def covers(self, key: str) -> bool:
        """Return whether creating or deleting ``key`` could change this part of the listing."""
        if not key.startswith(self.prefix):
            return False
        name = child_name(self.prefix, key)
        return name > self.after and (self.last is None or name <= self.last)


@record_class(slots=True)
class _Change:
    sequence: int
    keys: Collection[str]
    created_or_deleted: Collection[str]


class History:
    """Recent changes by sequence number, for conflict detection.

    For a time before the retained history, every key counts as changed.
    """

    __slots__ = ("_changes", "_floor", "_last")

    def __init__(self) -> None:
        self._changes: deque[_Change] = deque()
        self._last: dict[str, int] = {}  # key -> its last change in _changes
        self._floor = 0  # any key may have changed up to this sequence number

    def __len__(self) -> int:
        """The number of keys with recorded changes."""
        return len(self._last)

    def __bool__(self) -> bool:
        return bool(self._changes)

    def __contains__(self, key: str) -> bool:
        return key in self._last

    def record(self, sequence: int, keys: Collection[str], created_or_deleted: Collection[str]) -> None:
        """Record that ``keys`` have changed. ``created_or_deleted`` is the subset that affects listings."""
        self._changes.append(_Change(sequence, keys, created_or_deleted))
        for key in keys:
            self._last[key] = sequence
        if len(self._changes) > MAX_COMMITS:
            self._floor = self._changes[0].sequence
            self._drop_oldest()

    def last(self, key: str) -> int:
        """Return the sequence number of the last change of ``key``, or an upper bound for it."""
        return self._last.get(key, self._floor)

    def changed(self, keys: Iterable[str], since: int) -> bool:
        """Return whether any of ``keys`` changed after sequence number ``since``."""
        last, floor = self._last, self._floor
        for key in keys:  # noqa: SIM110 (any() takes twice as long)
            if last.get(key, floor) > since:
                return True
        return False

    def listings_changed(self, windows: Collection[ListingWindow], since: int) -> bool:
        """Return whether a key in any of ``windows`` was created or deleted after sequence number ``since``."""
        if not windows:
            return False
        if since < self._floor:
            return True
        for change in reversed(self._changes):
            if change.sequence <= since:
                break
            if any(window.covers(key) for key in change.created_or_deleted for window in windows):
                return True
        return False

    def trim(self, oldest: int | None) -> None:
        """Drop the changes up to ``oldest``, which no transaction needs any more; None: drop all."""
        if oldest is None:
            self._changes.clear()
            self._last.clear()
            return
        while self._changes and self._changes[0].sequence <= oldest:
            self._drop_oldest()

    def invalidate_all(self, sequence: int) -> None:
        """Treat everything as changed at ``sequence``."""
        self.trim(None)
        self._floor = sequence

    def _drop_oldest(self) -> None:
        """Remove the oldest commit from the history, and from the index of the keys that no later commit has
        changed.
        """
        change = self._changes.popleft()
        for key in change.keys:
            if self._last.get(key) == change.sequence:
                del self._last[key]
