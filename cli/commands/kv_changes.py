"""Compares the fields of two KV secrets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

from ...common.text import printable
from .. import values

Change = Literal["added", "changed", "removed"]
CHANGES: tuple[Change, ...] = ("added", "changed", "removed")


def compare(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Change]:
    """Return the fields that differ, sorted by name. Unlike in Python, 1, 1.0 and true are different values."""
    changes: dict[str, Change] = {}
    for name in sorted(old.keys() | new.keys()):
        if name not in old:
            changes[name] = "added"
        elif name not in new:
            changes[name] = "removed"
        elif values.to_compact_json(old[name]) != values.to_compact_json(new[name]):
            changes[name] = "changed"
    return changes


def describe(changes: Mapping[str, Change]) -> str:
    """Return one line without values, such as "added TZ; changed PASSWORD, USER"."""
    names = {kind: [printable(name) for name, change in changes.items() if change == kind] for kind in CHANGES}
    return "; ".join(f"{kind} {', '.join(names[kind])}" for kind in CHANGES if names[kind]) or "no changes"
