"""Formats durations for display."""

from __future__ import annotations


def duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.{digits(seconds)}f} ms"


def digits(seconds: float) -> int:
    """Return the number of decimals with which to show this duration in milliseconds."""
    return 0 if seconds >= 0.02 else 1 if seconds >= 0.002 else 2
