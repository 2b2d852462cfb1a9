"""Suggests the flag or field that a user has probably meant."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches

from ..common.text import printable

_MIN_NAME_SIMILARITY = 0.7


def suggest_name(typed: str, names: Iterable[str]) -> str:
    """Return a line to append to an error about the unknown name ``typed``, or "" if none of ``names`` is similar."""
    by_folded = {name.casefold(): name for name in names}
    similar = get_close_matches(typed.casefold(), by_folded, n=1, cutoff=_MIN_NAME_SIMILARITY)
    return f"\nDid you mean: {printable(by_folded[similar[0]])}" if similar else ""
