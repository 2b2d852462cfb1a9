"""Limits for times and numbers, where 0 means no limit."""

from __future__ import annotations

from typing import TypeVar

N = TypeVar("N", int, float)


def min_limit(*limits: N) -> N:
    """Return the smallest nonzero limit, or 0 if all are unlimited."""
    return min(filter(None, limits)) if any(limits) else 0
