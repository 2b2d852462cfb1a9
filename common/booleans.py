"""Booleans as Go spells them, which Vault accepts in requests, flags, variables and templates."""

from __future__ import annotations

BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def parse_bool(text: str) -> bool:
    """Raises ValueError with Go's message, which quotes ``text``. To choose another result, use ``BOOLEANS``."""
    if text not in BOOLEANS:
        raise ValueError(f'strconv.ParseBool: parsing "{text}": invalid syntax')
    return BOOLEANS[text]
