"""Converts weakly typed values from JSON, queries or the command line to Python values.

Vault's clients send ``"1h"`` or ``3600``, ``"true"`` or ``true``, ``"a,b"`` or ``["a", "b"]`` for the same value. All
engines accept all of these forms.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from typing import Any

from ..common.booleans import BOOLEANS
from ..common.clock import parse_rfc3339
from ..common.durations import SECOND, check_range, parse_nanoseconds
from ..common.records import record_class
from .formats.jsontext import dumps, loads


@record_class(frozen=True, slots=True)
class Wire:
    """A type of value. ``parse`` raises ValueError with a message that users can understand."""

    name: str  # shown by path-help
    schema: Mapping[str, Any]  # OpenAPI
    parse: Callable[[Any], Any]
    zero: Callable[[], Any]  # what JSON null means
    ignores_case: bool = False  # whether texts that differ only in letter case mean the same
    splits: bool = False  # whether a text with commas means several values
    normalize: Callable[[str], str] | None = None
    """For a name in a path: what the server applies to it before authorization. See ``name_wire``."""
    is_duration: bool = False  # whether it is a duration, although its schema does not say so


_AMBIGUOUS_NUMBER = re.compile(r"-?[0-9]{1,20}(\.[0-9]{0,20}0|(\.[0-9]{1,20})?[eE][-+]?[0-9]{1,2})")
_INT64 = 2**63


def parse_duration(raw: Any) -> float:
    """Convert a Vault duration to seconds: a number, ``"90"``, ``"1h30m"``, ``"1.5h"`` or ``"7d"``. May be negative.

    Raises ValueError for any other form, and for more than 292 years.
    """
    if isinstance(raw, bool) or not isinstance(raw, int | float | str):
        raise ValueError(f'expected a duration such as 30 or "1h", got {type_name(raw)}')
    raw = _as_written_in_yaml(raw)
    if isinstance(raw, str):
        return parse_nanoseconds(raw) / SECOND if raw.strip() else 0.0  # An empty text means "not set".
    check_range(raw)
    return float(raw)


def whole_seconds(seconds: float) -> int:
    """Drop the fraction of a duration. A positive one never becomes 0, which often means "default" or "unlimited"."""
    return 1 if 0 < seconds < 1 else int(seconds)


def _as_written_in_yaml(raw: Any) -> Any:
    """Convert text such as ``3600.00`` or ``100e3``, which ``apply`` sends because it could be a password."""
    return float(raw) if isinstance(raw, str) and _AMBIGUOUS_NUMBER.fullmatch(raw) else raw


def _parse_seconds(raw: Any) -> int:
    """Parse a duration into whole seconds. Raises ValueError if it is invalid or negative."""
    seconds = parse_duration(raw)
    if seconds < 0:
        raise ValueError("cannot provide negative value")
    return whole_seconds(seconds)


def _parse_string(raw: Any) -> str:
    """Convert a string, number or boolean (as ``1`` or ``0``) to a string. Raises ValueError for other types."""
    if isinstance(raw, str):
        return raw
    if isinstance(raw, bool):
        return "1" if raw else "0"
    if isinstance(raw, float) and 1e-20 < abs(raw) < 1e-5:  # JSON would turn the text 0.000004 into 4e-6
        from decimal import Decimal

        return f"{Decimal(repr(raw)):f}"
    if isinstance(raw, int | float):
        return dumps(raw).decode()
    raise ValueError(f"expected type 'string', got {type_name(raw)}")


def parse_moment(raw: Any) -> float | None:
    """Convert a time to seconds since the epoch. The time is a number of seconds, or RFC 3339 text with an offset. None
    stays None.

    Raises ValueError.
    """
    if raw is None:
        return None
    seconds = _parse_time_text(raw.strip()) if isinstance(raw, str) else _parse_number(raw)
    if not _YEAR_1 <= seconds < _YEAR_10000:
        raise ValueError("time is out of range: the years 1 to 9999")
    return seconds


_YEAR_1, _YEAR_10000 = -62_135_596_800, 253_402_300_800
_RFC3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)


def _parse_time_text(text: str) -> float:
    """Parse a Unix timestamp or an RFC 3339 time into seconds since the epoch. Raises ValueError for other text."""
    if re.fullmatch(r"[+-]?[0-9]{1,18}", text):
        return float(text)
    if not _RFC3339.fullmatch(text):
        raise ValueError("could not parse string as date and time")
    return parse_rfc3339(text)


_MAX_NAME_LENGTH = 255


def _parse_lower_name(raw: Any) -> str:
    """Convert a value to a lowercase name. Raises ValueError if it is too long."""
    name = _parse_string(raw).lower()
    if len(name) > _MAX_NAME_LENGTH:
        raise ValueError(f"a name must have at most {_MAX_NAME_LENGTH} characters")
    return name


def _parse_number(raw: Any) -> float:
    """Convert a number or numeric string to a finite float; an empty string is 0. Raises ValueError for anything else,
    including booleans.
    """
    if isinstance(raw, str):
        raw = float(raw.strip() or 0) if len(raw) <= 64 else math.nan
    if isinstance(raw, bool) or not isinstance(raw, int | float):
        raise ValueError(f"expected a number, got {type_name(raw)}")
    if not math.isfinite(value := float(raw)):
        raise ValueError("number is out of range")
    return value


def _parse_int(raw: Any) -> int:
    """Convert a boolean, whole number, or decimal or hexadecimal string to a signed 64-bit integer; an empty string is
    0. Raises ValueError for anything else.
    """
    if isinstance(raw, bool):
        return int(raw)
    raw = _as_written_in_yaml(raw)
    if isinstance(raw, float) and raw.is_integer():
        raw = int(raw)
    elif isinstance(raw, str):
        text = raw.strip()
        if not re.fullmatch(r"[+-]?(0[xX][0-9a-fA-F]{1,16}|[0-9]{1,20})|", text):
            raise ValueError(f"cannot parse {text[:64]!r} as int")
        raw = int(text, 16 if "x" in text.lower() else 10) if text else 0
    if not isinstance(raw, int):
        raise ValueError(f"expected an integer, got {type_name(raw)}")
    if not -_INT64 <= raw < _INT64:
        raise ValueError("integer is out of range")
    return raw


def is_port(text: str) -> bool:
    """Return whether ``text`` is a valid TCP or UDP port number."""
    return text.isascii() and text.isdigit() and len(text) < 6 and 0 < int(text) < 65536


def parse_bool(raw: Any) -> bool:
    """Parse a Go-style boolean, such as true, "true", "T" or 1. Raises ValueError for anything else."""
    if isinstance(raw, bool):
        return raw
    if isinstance(raw, int | float):
        return raw != 0
    if isinstance(raw, str) and (raw in BOOLEANS or not raw):
        return BOOLEANS.get(raw, False)
    description = repr(raw[:64]) if isinstance(raw, str) else type_name(raw)
    raise ValueError(f"cannot parse {description} as bool")


def parse_token(raw: Any) -> str:
    """Parse a token, without the line end of the file that it may have been read from.

    As in Vault, this applies only to generated tokens, which have a prefix such as ``hvs.``. A line end alone must not
    become an empty parameter, which can mean the caller's own token.
    """
    text = _parse_string(raw)
    return text.rstrip("\r\n") if "." in text else text


def _parse_comma_strings(raw: Any) -> list[str]:
    """Convert a comma-separated string or a list to a list of stripped strings, without empty items."""
    items = raw.split(",") if isinstance(raw, str) else _parse_strings(raw)
    return [text for item in items if (text := item.strip())]


def _parse_restrictions(raw: Any) -> list[str]:
    """Parse a list of restrictions. Rejects one with only empty items, which would silently allow everything."""
    items = _parse_comma_strings(raw)
    if not items and raw not in ("", [], {}):
        raise ValueError("it has only empty items, and an empty list allows everything; send [] if that is intended")
    return items


def _parse_strings(raw: Any) -> list[str]:
    """Parse a list of strings. A single string becomes one item, even if it contains commas.

    PHP and Lua do not distinguish an empty list from an empty map, so clients send either.
    """
    if isinstance(raw, list):
        return [_parse_string(item) for item in raw]
    return [_parse_string(raw)] if raw not in ("", {}) else []


def _parse_comma_ints(raw: Any) -> list[int]:
    """Convert a comma-separated string, a list or a single value to a list of integers."""
    if isinstance(raw, list):
        return [_parse_int(item) for item in raw]
    if isinstance(raw, str):
        return [_parse_int(item) for item in raw.split(",") if item.strip()]
    return [_parse_int(raw)] if raw != {} else []


_JSON_MAP = re.compile(r"\s*(\[\s*)?\{")  # the beginning of a JSON object, or of a list of them


def _parse_map(raw: Any) -> dict[str, Any]:
    """Parse a map, or merge a list of maps.

    HCL produces such a list for a repeated block, and PHP and Lua encode an empty map as an empty list.
    """
    if isinstance(raw, dict):
        return raw
    if isinstance(raw, list) and all(isinstance(item, dict) for item in raw):
        return {key: value for item in raw for key, value in item.items()}
    raise ValueError(f"expected a map, got {type_name(raw)}")


def _parse_object(raw: Any) -> dict[str, Any]:
    """Parse a map that may also be given as JSON text."""
    if isinstance(raw, str) and _JSON_MAP.match(raw):
        try:
            raw = loads(raw.encode())
        except ValueError as error:
            raise ValueError("expected a map, got text that is not a JSON object") from error
    return _parse_map(raw)


def _parse_pairs(raw: Any) -> dict[str, str]:
    """Parse a map of strings from one or more objects, from ``["k=v", ...]``, from ``"k=v"``, or from JSON text."""
    if isinstance(raw, str) and not _JSON_MAP.match(raw):
        raw = [raw] if raw else []
    if isinstance(raw, list) and not any(isinstance(item, dict) for item in raw):
        pairs = [_parse_string(item).partition("=") for item in raw]
        if not all(sep and key.strip() for key, sep, _ in pairs):
            raise ValueError("expected key=value pairs")
        return {key.strip(): value.strip() for key, _, value in pairs}
    return {key: "" if value is None else _parse_string(value) for key, value in _parse_object(raw).items()}


def _parse_list(raw: Any) -> list[Any]:
    """Return a list unchanged, parse a JSON array from a string, or wrap a scalar in a list. Raises ValueError for a
    map or a malformed array.
    """
    if isinstance(raw, str) and raw.lstrip().startswith("["):
        try:
            raw = loads(raw.encode())
        except ValueError as error:
            raise ValueError("expected a list, got text that is not a JSON array") from error
    if isinstance(raw, list):
        return raw
    if raw == {}:
        return []
    if isinstance(raw, dict):
        raise ValueError(f"expected a list, got {type_name(raw)}")
    return [raw]


def type_name(raw: Any) -> str:
    """Return the JSON name of a value's type, for error messages."""
    return {dict: "object", list: "array", str: "string", bool: "boolean", type(None): "null"}.get(type(raw), "number")


def name_wire(normalize: Callable[[str], str], *, ignores_case: bool = False) -> Wire:
    """Declare a type of name that has several spellings. ``normalize`` returns the canonical one, and is idempotent.

    Policies see the canonical name, and so does the handler. A handler that changed a name itself would act on an
    object other than the one that was authorized.
    """
    return Wire(
        "string", {"type": "string"}, lambda raw: normalize(_parse_string(raw)), str, ignores_case, False, normalize
    )


def _normalize_decimal(text: str) -> str:
    """Normalize an integer to plain decimal notation, and return any other text unchanged."""
    try:
        return str(_parse_int(text)) if text.strip() else text
    except ValueError:
        return text


def strip_pasted(text: str) -> str:
    """Remove what files and web pages add around a value: white space, a byte order mark and zero-width spaces."""
    return text.strip(" \t\r\n\u00a0\u200b\ufeff")


STRING = Wire("string", {"type": "string"}, _parse_string, str)
LINE = Wire("string", {"type": "string"}, lambda raw: _parse_string(raw).rstrip("\r\n"), str)
"""A secret of one line, without the line end of the file that it may have been read from."""
TOKEN = Wire("string", {"type": "string"}, parse_token, str)
PASTED = Wire("string", {"type": "string"}, lambda raw: strip_pasted(_parse_string(raw)), str)
"""An address, ID or generated key. Unlike a password, it never begins or ends with white space."""
COMMA_TEXT = Wire("string", {"type": "string"}, _parse_string, str, splits=True)
"""A text with commas, which the engine splits."""
ANY_CASE = Wire("string", {"type": "string"}, _parse_string, str, ignores_case=True)
"""A name that is not case-sensitive, but is displayed as it was written. The canonical path has it in lower case."""
LOWER_NAME = Wire("string", {"type": "string"}, _parse_lower_name, str, ignores_case=True)
"""A name that is not case-sensitive, in lower case."""
TRIMMED = name_wire(str.strip)
"""A name without surrounding white space."""
PATH_NAME = name_wire(lambda text: text.strip("/"))
"""The path of a mount or a similar object, without leading and trailing slashes."""
NUMBER_OR_WORD = name_wire(_normalize_decimal)
"""A number in plain decimal notation, or any other text, such as ``latest``."""
INT = Wire("int", {"type": "integer"}, _parse_int, int, normalize=_normalize_decimal)
NUMBER = Wire("float", {"type": "number", "format": "float"}, _parse_number, float)
BOOL = Wire("bool", {"type": "boolean"}, parse_bool, bool)
SECONDS = Wire("duration (sec)", {"type": "string", "format": "duration"}, _parse_seconds, int)
DURATION_TEXT = Wire(STRING.name, STRING.schema, STRING.parse, str, is_duration=True)  # which its handler parses
SIGNED_SECONDS = Wire("signed duration (sec)", SECONDS.schema, lambda raw: whole_seconds(parse_duration(raw)), int)
MOMENT = Wire("time", {"type": "string", "format": "date-time"}, parse_moment, lambda: None)
COMMA_STRINGS = Wire("slice", {"type": "array", "items": {"type": "string"}}, _parse_comma_strings, list, splits=True)
LIMITS = Wire("slice", COMMA_STRINGS.schema, _parse_restrictions, list, splits=True)
"""Like COMMA_STRINGS, for settings that allow everything when they are empty. They must not become empty by accident,
such as with ``allowed_names="$A,$B"`` when these variables are not set."""
STRINGS = Wire("slice", {"type": "array", "items": {"type": "string"}}, _parse_strings, list)
COMMA_INTS = Wire("slice", {"type": "array", "items": {"type": "integer"}}, _parse_comma_ints, list)
MAP = Wire("map", {"type": "object"}, _parse_map, dict)
OBJECT = Wire("map", {"type": "object"}, _parse_object, dict)
"""A map, or its JSON text: the command line sends nothing but text."""
PAIRS = Wire("keypair", {"type": "object"}, _parse_pairs, dict)
LIST = Wire("slice", {"type": "array", "items": {}}, _parse_list, list)
"""A list, or its JSON text, as for ``OBJECT``."""
ANY = Wire("any", {}, lambda raw: raw, lambda: None)
