"""The functions that are built into Go's template language. ``and`` and ``or`` are part of the evaluator."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote_plus

from ...common.formats.gotemplate import TemplateError
from .formatting import format_value, sprintf
from .go_strings import from_bytes, to_bytes
from .values import FunctionTable, Struct, comparison_type, is_true, type_name

_HTML_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;", "\0": "\ufffd"})


def equal(first: Any, second: Any, *others: Any) -> bool:
    """Return whether ``first`` equals any other argument. Only nil may be compared with a value of another type."""
    for other in (second, *others):
        if first is not None and other is not None:
            _check_comparable(first, other)
        if first == other:
            return True
    return False


def less_than(first: Any, second: Any) -> bool:
    """Implement Go's ``lt``, which compares strings byte by byte. Raises TemplateError for nil, booleans, collections
    and mismatched types.
    """
    _check_comparable(first, second)
    if first is None or isinstance(first, bool):
        raise _incomparable(first, second)
    return to_bytes(first) < to_bytes(second) if isinstance(first, str) else bool(first < second)


def less_or_equal(first: Any, second: Any) -> bool:
    return less_than(first, second) or equal(first, second)


def _check_comparable(first: Any, second: Any) -> None:
    """Raise TemplateError if either value is a map, list or struct, or if their types cannot be compared with each
    other.
    """
    for value in (first, second):
        if isinstance(value, dict | list | Struct):
            raise TemplateError(f"a {type_name(value)} cannot be compared")
    if comparison_type(first) is not comparison_type(second):
        raise _incomparable(first, second)


def _incomparable(first: Any, second: Any) -> TemplateError:
    return TemplateError(f"a {type_name(first)} cannot be compared with a {type_name(second)}")


def length(value: Any) -> int:
    """Return the number of bytes in a string, or of elements in a list or map."""
    if isinstance(value, str):
        return len(to_bytes(value))
    if isinstance(value, dict | list | range):
        return len(value)
    raise TemplateError(f"a {type_name(value)} has no length")


def index(value: Any, *keys: Any) -> Any:
    """Return ``value[key1][key2]...``. The elements of a string are its bytes, as integers."""
    for key in keys:
        if isinstance(value, dict):
            value = value.get(key)
        elif isinstance(value, list | str) and type(key) is int:
            elements = to_bytes(value) if isinstance(value, str) else value
            if not 0 <= key < len(elements):
                raise TemplateError(f"index {key} is out of range")
            value = elements[key]
        else:
            raise TemplateError(f"a {type_name(value)} cannot be indexed with a {type_name(key)}")
    return value


def slice_(value: Any, *bounds: int) -> Any:
    """Return ``value[start:end]`` of a list or of the bytes of a string. Both bounds are optional."""
    if not isinstance(value, list | str):
        raise TemplateError(f"a {type_name(value)} cannot be sliced")
    size = length(value)
    start = bounds[0] if bounds else 0
    end = bounds[1] if len(bounds) > 1 else size
    if not 0 <= start <= end <= size:
        raise TemplateError("slice index out of range")
    return from_bytes(to_bytes(value)[start:end]) if isinstance(value, str) else value[start:end]


def sprint(*values: Any) -> str:
    """Concatenate values, with a space between two neighbours if neither is a string."""
    parts = []
    for position, value in enumerate(values):
        if position and not isinstance(value, str) and not isinstance(values[position - 1], str):
            parts.append(" ")
        parts.append(format_value(value))
    return "".join(parts)


def _text_to_escape(values: tuple[Any, ...]) -> str:
    return sprint(*("<no value>" if value is None else value for value in values))


FUNCTIONS: FunctionTable = {
    "eq": equal,
    "ne": lambda first, second: not equal(first, second),
    "lt": less_than,
    "le": less_or_equal,
    "gt": lambda first, second: not less_or_equal(first, second),
    "ge": lambda first, second: not less_than(first, second),
    "not": lambda value: not is_true(value),
    "len": length,
    "index": index,
    "slice": slice_,
    "print": sprint,
    "printf": sprintf,
    "println": lambda *values: " ".join(map(format_value, values)) + "\n",
    "html": lambda *values: _text_to_escape(values).translate(_HTML_ESCAPES),
    "urlquery": lambda *values: quote_plus(to_bytes(_text_to_escape(values))),
}
