"""Glob patterns in which ``*`` matches any text, including none. No other character is special."""

from __future__ import annotations

from collections.abc import Iterable


def _matches_glob(text: str, glob: str) -> bool:
    """Match a glob that contains ``*`` in one pass. A regular expression would get slower with each additional
    ``*``.
    """
    first, *between, last = glob.split("*")
    start, end = len(first), len(text) - len(last)
    if start > end or not (text.startswith(first) and text.endswith(last)):
        return False
    for part in between:
        index = text.find(part, start, end)
        if index < 0:
            return False
        start = index + len(part)
    return True


def matches(text: str, globs: Iterable[str]) -> bool:
    """Return whether any of the patterns matches the whole text."""
    return any(glob == text or ("*" in glob and _matches_glob(text, glob)) for glob in globs)
