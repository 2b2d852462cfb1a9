"""Tells whether a host may have the only copy of a KV secret's values, and limits the copies that it keeps."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from enum import Enum, auto
from pathlib import Path
from typing import Any, NamedTuple

_NEWEST_VALUES = 9
_MAX_COPIES = 100
_SEPARATOR = re.compile(rb"[ \t,:;&@<|]+")


class Version(NamedTuple):
    """A restore or a recreation reuses numbers, so ``created`` tells versions apart. Both are 0 in KV version 1."""

    number: int = 0
    created: float = 0.0


def version_of(metadata: dict[str, Any]) -> Version:
    if not metadata:
        return Version()
    return Version(metadata["version"], datetime.fromisoformat(metadata["created_time"]).timestamp())


class History(Enum):
    """What the server knows of the version that a host holds. Unless it is ``SEEN``, that may be the only copy."""

    SEEN = auto()
    LOST = auto()
    """The server's values are older, or were edited from older ones."""
    RECREATED = auto()
    """The secret was created anew, so it has inherited no fields."""
    UNKNOWN = auto()
    """The secret has no versions, or no longer shows that one."""


class Offer(NamedTuple):
    """The version that the server has returned. ``read_earlier`` requests another, and returns 0 if it is not shown."""

    version: Version
    read_earlier: Callable[[int], Version]

    def history_of(self, held: Version) -> History:
        """An edit after a restore has a new time, but its other fields are old, so the secret's history decides."""
        if not held.number:
            return History.UNKNOWN
        if (counterpart := self._numbered(held.number)) == held:
            return History.SEEN
        if self.version.number and not counterpart.number:
            return History.LOST if self.version.created < held.created else History.UNKNOWN
        return History.RECREATED if self._numbered(1).created > held.created else History.LOST

    def _numbered(self, number: int) -> Version:
        return self.version if self.version.number <= number else self.read_earlier(number)


def _words_of(file: Path) -> dict[tuple[int, int], bytes]:
    """The format of a rendered file is unknown, so a value is identified by its line and its place in that."""
    lines = enumerate(file.read_bytes().splitlines())
    return {(row, place): word for row, line in lines for place, word in enumerate(_SEPARATOR.split(line))}


def surplus_copies(
    oldest_first: Sequence[Path], fields_of: Callable[[Path], Mapping[Any, Any]] = _words_of
) -> list[Path]:
    """Return the copies of replaced values that are beyond the limit. Raises OSError.

    The first and the newest copies stay, and so do those with one of the newest values of any field. A field that is
    rotated often therefore cannot displace the only copy of another one.
    """
    if len(oldest_first) <= _NEWEST_VALUES + 1:
        return []
    newer_values: defaultdict[Any, list[Any]] = defaultdict(list)
    kept, surplus = 1, []
    for position, copy in enumerate(reversed(oldest_first[1:])):
        is_needed = position < _NEWEST_VALUES
        for name, value in fields_of(copy).items():
            if len(newer_values[name]) < _NEWEST_VALUES and value not in newer_values[name]:
                newer_values[name].append(value)
                is_needed = True
        if is_needed and kept < _MAX_COPIES:
            kept += 1
        else:
            surplus.append(copy)
    return surplus
