"""Tells whether a host may have the only copy of a KV secret's values, and limits the copies that it keeps."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

_NEWEST_COPIES = 9


class Version(NamedTuple):
    """A restore or a recreation reuses numbers, so ``created`` tells versions apart. Both are 0 in KV version 1."""

    number: int = 0
    created: float = 0.0


def version_of(metadata: dict[str, Any]) -> Version:
    if not metadata:
        return Version()
    return Version(metadata["version"], datetime.fromisoformat(metadata["created_time"]).timestamp())


def continues(held: Version, offered: Version) -> bool:
    """Return whether ``offered`` can be the ``held`` version or a successor, judging by their numbers."""
    return held.number > 0 and (offered == held or offered.number > held.number)


def surplus_copies(oldest_first: Sequence[Path]) -> Sequence[Path]:
    """Return the copies of a replaced value that are beyond the limit. Repeated changes never displace the first."""
    return oldest_first[1:-_NEWEST_COPIES]
