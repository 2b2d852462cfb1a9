"""Finds the mount whose path overlaps another path, in a time that does not depend on the number of mounts."""

from bisect import bisect_left, insort
from collections.abc import Collection, Iterable

from ..mounts.mounts import MountEntry


class MountPoints:
    """Mount entries by their mount point."""

    def __init__(self, entries: Iterable[MountEntry]) -> None:
        self._entries = {entry.point: entry for entry in entries}
        self._sorted = sorted(self._entries)

    def replace(self, old_point: str, entry: MountEntry | None) -> None:
        """Remove the entry at ``old_point``, if there is one, and add ``entry`` unless it is None."""
        if self._entries.pop(old_point, None) is not None:
            del self._sorted[bisect_left(self._sorted, old_point)]
        if entry is not None:
            self._entries[entry.point] = entry
            insort(self._sorted, entry.point)

    def find_overlap(self, point: str, ignored_keys: Collection[str] = ()) -> MountEntry | None:
        """Return an entry at, above or below ``point``, other than those with the storage keys ``ignored_keys``."""
        for end in (index + 1 for index, character in enumerate(point) if character == "/"):
            if (entry := self._entries.get(point[:end])) is not None and entry.key not in ignored_keys:
                return entry
        index = bisect_left(self._sorted, point)
        while index < len(self._sorted) and self._sorted[index].startswith(point):
            if (entry := self._entries[self._sorted[index]]).key not in ignored_keys:
                return entry
            index += 1
        return None
