"""Changed rows in memory, of which those under a prefix are found without looking at all of them."""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import islice

from ...listing import past

_FEW = 64  # with more additional keys, sorting all of them is faster than inserting each


class Changes(dict[str, bytes | None]):
    """Rows by key; None for a deleted one. Nothing is removed from it."""

    __slots__ = ("_ordered",)

    def __init__(self, *rows: dict[str, bytes | None]) -> None:
        super().__init__(*rows)
        self._ordered: list[str] = []  # the first keys of the dictionary, sorted

    def under(self, prefix: str, after: str = "") -> dict[str, bool]:
        """The changed keys that start with ``prefix`` and sort after ``after``, and whether they exist."""
        ordered = self._order()
        start = bisect_left(ordered, max(prefix, after and after + "\0"))
        end = bisect_left(ordered, past(prefix), start) if prefix else len(ordered)
        return {key: self[key] is not None for key in ordered[start:end]}

    def _order(self) -> list[str]:
        """All keys, sorted. Only listings need them, so this takes no time in commits."""
        ordered = self._ordered
        added = list(islice(reversed(self), len(self) - len(ordered)))
        if len(added) > _FEW:
            ordered += added
            ordered.sort()
        else:
            for key in added:
                insort(ordered, key)
        return ordered
