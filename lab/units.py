"""Formats durations, sizes and lists for display."""

from collections.abc import Sequence


def duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.{digits(seconds)}f} ms"


def digits(seconds: float) -> int:
    """Return the number of decimals with which to show this duration in milliseconds."""
    return 0 if seconds >= 0.02 else 1 if seconds >= 0.002 else 2


def byte_size(size: int) -> str:
    return f"{round(size / 1024, 1):g} KB" if size >= 1024 else f"{size} B"


def enumeration(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as in "n1, n2 and n3"."""
    return f"{', '.join(words[:-1])} {conjunction} {words[-1]}" if len(words) > 1 else "".join(words)
