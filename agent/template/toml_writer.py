"""Writes TOML in the layout of Vault Agent: sorted keys, and indented tables after the values of their parent."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from ...common.formats.gotemplate import TemplateError


def dumps(table: dict[str, Any]) -> str:
    """Encode a table. TOML has no null, so null entries are omitted, and null in an array raises TemplateError."""
    return "\n".join(_table_lines(table, ()))


def _table_lines(table: dict[str, Any], path: tuple[str, ...]) -> Iterator[str]:
    """Yield the lines of the table at ``path``, without its header."""
    indent = "  " * len(path)
    entries = [(key, table[key]) for key in sorted(table) if table[key] is not None]
    for key, value in entries:
        if not isinstance(value, dict) and not _is_array_of_tables(value):
            yield f"{indent}{_format_key(key)} = {_format_inline(value)}"
    for key, value in entries:
        child_path = (*path, key)
        name = ".".join(map(_format_key, child_path))
        if isinstance(value, dict):
            if not path:
                yield ""
            yield f"{indent}[{name}]"
            yield from _table_lines(value, child_path)
        elif _is_array_of_tables(value):
            for element in value:
                yield from ("", f"{indent}[[{name}]]")
                yield from _table_lines(element, child_path)


def _is_array_of_tables(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], dict)


def _format_key(key: str) -> str:
    return key if re.fullmatch(r"[A-Za-z0-9_-]+", key) else json.dumps(key, ensure_ascii=False)


def _format_inline(value: Any) -> str:
    """Format a value as single-line TOML, with maps as inline tables with sorted keys. Raises TemplateError for
    null.
    """
    if isinstance(value, list):
        return "[" + ", ".join(map(_format_inline, value)) + "]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_format_key(key)} = {_format_inline(value[key])}" for key in sorted(value)) + "}"
    if value is None:
        raise TemplateError("TOML cannot represent null values")
    return json.dumps(value, ensure_ascii=False)
