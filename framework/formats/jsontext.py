"""Reading and writing JSON exactly, even where orjson alone is not exact.

orjson does most of the work. But it reads integers beyond 64 bits as floats, cannot write them, and cannot write more
than 254 levels. The standard library handles these cases. Detecting them takes one pass over the bytes.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from typing import Any

import orjson

MAX_DEPTH = 510
"""Maximum nesting of arrays and objects: 500 levels for a request, which is Vault's default for ``max_json_depth``, and
some more for the envelope of a response that contains all of them."""

_DIGITS_ONLY = bytes(ord("0") if code in b"0123456789" else ord(" ") for code in range(256))
_LONG_NUMBER = b"0" * 19  # the shortest run of digits that may not fit in 64 bits
CONTAINERS = frozenset({dict, list})
_TOO_DEEP = "exceeded max depth"
_DECIMAL_PLACES = 6
_MAYBE_SMALL = re.compile(rb"[:,[]-?\d[\d.]*e-")  # may also be in a string, but rarely is
_SMALL_NUMBER = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"|(\d)(?:\.(\d+))?e-(\d+)')


def loads(raw: bytes) -> Any:
    """Parse a JSON text. Integers are exact, whatever their size.

    Raises ValueError (of which orjson.JSONDecodeError is a subclass) for invalid syntax, invalid UTF-8, numbers beyond
    the range of a double or with more than 4300 digits, and more than MAX_DEPTH levels.
    """
    value = loads_flat(raw)
    if len(raw) > MAX_DEPTH and count_open_brackets(raw) > MAX_DEPTH and is_deeper(value, MAX_DEPTH):
        raise ValueError(_TOO_DEEP)
    return value


def loads_flat(raw: bytes) -> Any:
    """Like ``loads``, for a text that is known to have at most MAX_DEPTH levels."""
    return _loads_exact(raw) if _LONG_NUMBER in raw.translate(_DIGITS_ONLY) else orjson.loads(raw)


def parse_object(raw: bytes) -> dict[str, Any] | None:
    """Parse another service's response body as a JSON object. Returns None if it is anything else."""
    try:
        value = orjson.loads(raw)
    except orjson.JSONDecodeError:
        return None
    return value if isinstance(value, dict) else None


def count_open_brackets(raw: bytes) -> int:
    """Count the opening brackets of arrays and objects, including those inside strings."""
    return count_byte(raw, b"[") + count_byte(raw, b"{")


def count_byte(raw: bytes, mark: bytes) -> int:
    """Count the byte ``mark`` in ``raw``. If it is rare, this is six times as fast as ``bytes.count``."""
    return len(raw) - len(raw.replace(mark, b""))


def dumps(value: Any, *, sort_keys: bool = True, records: Callable[[Any], Any] | None = None) -> bytes:
    """Write a value as compact UTF-8 JSON. The value may contain ``orjson.Fragment``. ``records`` converts dataclasses
    to mappings.

    Raises TypeError or ValueError for values that JSON cannot represent.
    """
    option = (orjson.OPT_SORT_KEYS if sort_keys else 0) | (orjson.OPT_PASSTHROUGH_DATACLASS if records else 0)
    try:
        return orjson.dumps(value, records, option)
    except TypeError:
        return _dumps_exact(value, sort_keys, records).encode()


def dumps_lossy(value: Any) -> bytes:
    """Like ``dumps`` without sorting, but bytes that were not UTF-8, as in an HTTP header, become U+FFFD."""
    try:
        return orjson.dumps(value)
    except TypeError:
        return re.sub("[\ud800-\udfff]", "\ufffd", _dumps_exact(value, False, None)).encode()


def _dumps_exact(value: Any, sort_keys: bool, records: Callable[[Any], Any] | None) -> str:
    try:
        return json.dumps(
            value,
            ensure_ascii=False,
            allow_nan=False,
            separators=(",", ":"),
            sort_keys=sort_keys,
            default=records or _unwrap_fragment,
        )
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None


def dumps_line(value: Any) -> bytes:
    """Like ``dumps``, but append a newline without copying the text."""
    try:
        return orjson.dumps(value, option=orjson.OPT_SORT_KEYS | orjson.OPT_APPEND_NEWLINE)
    except TypeError:
        return dumps(value) + b"\n"


def dumps_as_sent(value: Any) -> bytes:
    """Like ``dumps``, for data that a client such as Terraform compares with what it sent.

    Small numbers use the notation of JavaScript and Go: 0.000001, and below that 1e-7.
    """
    raw = dumps(value)
    return _SMALL_NUMBER.sub(_format_small_number, raw) if b"e-" in raw and _MAYBE_SMALL.search(raw) else raw


def _format_small_number(match: re.Match[bytes]) -> bytes:
    """Rewrite a matched number with a negative exponent in the notation of JavaScript. Strings are left unchanged."""
    digit, fraction, exponent = match.groups()
    if digit is None:  # a string
        return match[0]
    if (places := int(exponent)) <= _DECIMAL_PLACES:
        return b"0.%b%b%b" % (b"0" * (places - 1), digit, fraction or b"")
    return b"%b%be-%d" % (digit, b"." + fraction if fraction else b"", places)


def _unwrap_fragment(value: Any) -> Any:
    """Convert a pre-serialized ``orjson.Fragment`` back to a Python value. Raises TypeError for any other object."""
    if isinstance(value, orjson.Fragment):
        return loads(orjson.dumps(value))
    raise TypeError(f"a value of type {type(value).__name__} cannot be serialized as JSON")


def _loads_exact(raw: bytes) -> Any:
    """Parse with the standard library, which keeps large integers exact, while rejecting what orjson rejects."""
    text = raw.decode()
    try:
        value = json.loads(text, parse_int=_parse_int, parse_float=_parse_finite_float, parse_constant=_reject_constant)
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    if "\\ud" in text or "\\uD" in text:  # half of a surrogate pair has no UTF-8
        json.dumps(value, ensure_ascii=False).encode()
    return value


def _parse_int(text: str) -> int:
    """Parse a JSON integer of any size. Raises ValueError if it exceeds Python's limit on digits."""
    try:
        return int(text)
    except ValueError:  # Python limits the digits, to bound the conversion time
        raise ValueError(f"a number has {len(text)} digits, which is too long: send it as a string") from None


def _parse_finite_float(text: str) -> float:
    """Parse a JSON number as a float. Raises ValueError if it overflows to infinity."""
    number = float(text)
    if math.isinf(number):
        raise ValueError("number is out of range")
    return number


def _reject_constant(name: str) -> Any:
    raise ValueError(f"{name} is not a valid JSON value")


def is_deeper(value: Any, levels: int) -> bool:
    """Return whether parsed JSON has more than this many levels of arrays and objects."""
    level: list[Any] = [[value]]
    for _ in range(levels + 1):
        level = [
            inner
            for outer in level
            for inner in (outer.values() if type(outer) is dict else outer)
            if type(inner) in CONTAINERS
        ]
        if not level:
            return False
    return True
