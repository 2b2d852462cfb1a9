"""Formats values as the Vault CLI does: in Go's notation, as tables, as JSON and as YAML."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from json.encoder import encode_basestring
from typing import Any

_MAX_INT_DIGITS = 1000  # Python may refuse to convert longer integers


class Decimal(float):
    """A number with a fraction or an exponent that keeps its original notation."""

    __slots__ = ("literal",)
    literal: str

    def __new__(cls, literal: str) -> Decimal:
        self = super().__new__(cls, literal)
        self.literal = literal
        return self


def loads(content: str | bytes, **options: Any) -> Any:
    """Decode JSON, preserving all digits of numbers. Raises ValueError if it is invalid."""
    return json.loads(
        content, parse_int=_parse_integer, parse_float=Decimal, parse_constant=_reject_constant, **options
    )


def _parse_integer(literal: str) -> int | Decimal:
    """Parse a JSON integer. One that ``int`` cannot represent is kept as a literal."""
    return int(literal) if len(literal) < _MAX_INT_DIGITS and literal != "-0" else Decimal(literal)


def _reject_constant(name: str) -> None:
    """Raise ValueError for NaN and Infinity, which are not valid JSON."""
    raise ValueError(f"{name} is not a number in JSON")


def to_text(value: Any) -> str:
    """Format a decoded JSON value like Go's ``%v``: ``map[a:1 b:[x y]]``, ``<nil>``."""
    if value is None:
        return "<nil>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        return value.literal
    if isinstance(value, Mapping):
        return "map[" + " ".join(f"{key}:{to_text(value[key])}" for key in sorted(value)) + "]"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(to_text, value)) + "]"
    return str(value)


def quote_list(values: Sequence[str] | None) -> str:
    """Format a list of strings like Go's ``%q``: ``["a" "b"]``."""
    return "[" + " ".join(f'"{value}"' for value in values or ()) + "]"


def format_columns(rows: Sequence[Sequence[str]], gap: str = "    ") -> str:
    """Align rows in columns, separated by ``gap``. Empty cells become ``n/a``."""
    cells = [[cell.strip() or "n/a" for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return "\n".join(
        gap.join([*(cell.ljust(width) for cell, width in zip(row[:-1], widths[:-1], strict=True)), row[-1]])
        for row in cells
    )


def format_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Align rows under a header whose words are underlined."""
    return format_columns([header, ["-" * len(word) for word in header], *rows])


def to_json(value: Any, indent: str = "") -> str:
    """Encode ``value`` as indented JSON like Go does. Maps keep their order, and ``<>&`` are escaped."""
    inner = indent + "  "
    if isinstance(value, Mapping):
        if not value:
            return "{}"
        body = (f"{inner}{_encode_string(str(key))}: {to_json(item, inner)}" for key, item in value.items())
        return "{\n" + ",\n".join(body) + f"\n{indent}}}"
    if isinstance(value, list | tuple):
        if not value:
            return "[]"
        return "[\n" + ",\n".join(inner + to_json(item, inner) for item in value) + f"\n{indent}]"
    if isinstance(value, str):
        return _encode_string(value)
    return value.literal if isinstance(value, Decimal) else json.dumps(value)


def encode_json(value: Any) -> str:
    """Encode ``value`` as single-line JSON for a request body, preserving key order and number literals."""
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{encode_basestring(str(key))}:{encode_json(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(encode_json, value)) + "]"
    return value.literal if isinstance(value, Decimal) else json.dumps(value, ensure_ascii=False)


def to_compact_json(value: Any) -> str:
    """Encode ``value`` as single-line JSON with sorted keys and ``<>&`` escaped."""
    return encode_json(sort_keys(value)).translate(_ESCAPES)


def sort_keys(value: Any) -> Any:
    """Return a copy of ``value`` with the keys of all maps sorted, as Go does."""
    if isinstance(value, Mapping):
        return {key: sort_keys(value[key]) for key in sorted(value)}
    return [sort_keys(item) for item in value] if isinstance(value, list) else value


def to_yaml(value: Any) -> str:
    """Encode ``value`` as YAML with sorted maps, unindented lists, and ambiguous strings in double quotes."""
    from .yaml_text import dump

    return dump(value)


_ESCAPES = str.maketrans({"<": "\\u003c", ">": "\\u003e", "&": "\\u0026", "\u2028": "\\u2028", "\u2029": "\\u2029"})


def _encode_string(value: str) -> str:
    """Encode a JSON string with Go's HTML-safe escapes."""
    return encode_basestring(value).translate(_ESCAPES)
