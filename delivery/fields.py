"""Turns the fields of a secret into variables."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Mapping
from typing import Any

from ..agent.variables import rejection_reason
from ..cli.values import Decimal

VARIABLE_NAME = re.compile(r"(?!\.)[^=\0/]+")  # must also be a valid file name
_UNPAIRED_SURROGATE = "[\ud800-\udfff]"


def field_text(value: Any, *, exact_numbers: bool = True) -> str:
    """Return a string as it is, and any other value as JSON. Without ``exact_numbers``, 19.90 becomes 19.9."""
    if isinstance(value, Decimal) and exact_numbers:
        return value.literal
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, sort_keys=True)
    return text if text.isascii() else re.sub(_UNPAIRED_SURROGATE, "\ufffd", text)


def unsafe_names(
    fields: Mapping[str, Any], allowed: Container[str] = (), *, suffix: str = "", protects_host: bool = True
) -> dict[str, str]:
    """Return the names of the fields that must not become variables, each with its ``rejection_reason``."""
    return {
        name: reason
        for name in sorted(fields)
        if (reason := rejection_reason(name, suffix, protects_host=protects_host))
        and not (name in allowed and VARIABLE_NAME.fullmatch(name))
    }
