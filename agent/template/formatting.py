"""Converts values to text like Go's ``fmt`` package."""

from __future__ import annotations

import math
import re
from decimal import Decimal
from typing import Any

from .go_strings import is_valid_utf8, to_bytes
from .values import JsonNumber, Struct, sorted_keys

_VERB = re.compile(r"%([-+# 0]*)([0-9]*|\*)(?:\.([0-9]*))?(?:\[([0-9]+)\])?(.)", re.DOTALL)
_MAX_WIDTH = 1 << 16  # characters; also limits the precision
_GO_TYPE_NAMES = {
    type(None): "<nil>", bool: "bool", str: "string", JsonNumber: "json.Number", int: "int", float: "float64",
    dict: "map[string]interface {}", list: "[]interface {}",
}  # fmt: skip
_SHORT_ESCAPES = dict(zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True))


def format_value(value: Any) -> str:
    """Format a value like ``%v``: ``map[a:1 b:[x y]]``, ``<nil>``, ``1e+06``."""
    if value is None:
        return "<nil>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return _format_float(value)
    if isinstance(value, dict):
        return "map[" + " ".join(f"{key}:{format_value(value[key])}" for key in sorted_keys(value)) + "]"
    if isinstance(value, list | range):
        return "[" + " ".join(map(format_value, value)) + "]"
    if isinstance(value, Struct):
        return "&{" + " ".join(map(format_value, value.fields.values())) + "}"
    return str(value)


def _format_float(value: float) -> str:
    """Return the shortest digits that identify a float, with an exponent if that is below -4 or above 5."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
    shortest = Decimal(repr(value)).normalize()
    if -4 <= shortest.adjusted() <= 5:
        return format(shortest, "f")
    mantissa, _, exponent = format(shortest, "e").partition("e")
    return f"{mantissa}e{int(exponent):+03d}"


def quote(text: str, ascii_only: bool = False) -> str:
    """Return a Go string literal, like ``%q``, or like ``%+q`` with ``ascii_only``."""

    def escape(rune: str) -> str:
        if rune in _SHORT_ESCAPES:
            return "\\" + _SHORT_ESCAPES[rune]
        if rune.isprintable() and (rune.isascii() or not ascii_only):
            return rune
        if rune.isascii() or not is_valid_utf8(rune):
            return "\\x" + to_bytes(rune).hex()
        return f"\\u{ord(rune):04x}" if ord(rune) <= 0xFFFF else f"\\U{ord(rune):08x}"

    return '"' + "".join(map(escape, text)) + '"'


def sprintf(format_string: str, *values: Any) -> str:
    """Format values like ``fmt.Sprintf``. As in Go, mistakes become part of the result: ``%!d(string=x)``."""
    position, has_explicit_index = 0, False

    def format_verb(match: re.Match[str]) -> str:
        nonlocal position, has_explicit_index
        flags, width, precision, index, verb = match.groups()
        if verb == "%":
            return "%"
        if width == "*":
            width = values[position] if position < len(values) and type(values[position]) is int else 0
            position += 1
        if index:
            position, has_explicit_index = int(index) - 1, True
        if not 0 <= position < len(values):
            return f"%!{verb}(BADINDEX)" if index else f"%!{verb}(MISSING)"
        max_digits = None if precision is None else min(int(precision or 0), _MAX_WIDTH)
        text = _format_operand(values[position], verb, flags, max_digits)
        position += 1
        return _pad(text, min(int(width or 0), _MAX_WIDTH), flags)

    result = _VERB.sub(format_verb, format_string)
    if values[position:] and not has_explicit_index:
        unused = ", ".join(f"{_go_type_name(value)}={format_value(value)}" for value in values[position:])
        result += f"%!(EXTRA {unused})"
    return result


def _pad(text: str, width: int, flags: str) -> str:
    """Pad ``text`` to ``width`` according to the printf ``flags``: on the right for ``-``, with leading zeros for ``0``
    if it is a number, and otherwise with leading spaces.
    """
    if "-" in flags:
        return text.ljust(width)
    return text.zfill(width) if "0" in flags and re.match(r"[+-]?[0-9]", text) else text.rjust(width)


def _go_type_name(value: Any) -> str:
    return _GO_TYPE_NAMES.get(type(value), "interface {}")


def _format_operand(value: Any, verb: str, flags: str, precision: int | None) -> str:
    """Format one value for one verb, without padding. Lists and maps apply the verb to their elements."""
    match value:
        case _ if verb == "v":
            return quote(value) if "#" in flags and isinstance(value, str) else format_value(value)
        case _ if verb == "T":
            return _go_type_name(value)
        case list() if verb in "sdqxX":
            return "[" + " ".join(_format_operand(item, verb, flags, precision) for item in value) + "]"
        case dict() if verb in "sdq":
            entries = (":".join(_format_operand(part, verb, flags, None) for part in entry) for entry in value.items())
            return "map[" + " ".join(entries) + "]"
        case str() if verb in "sqxX":
            return _format_string(value, verb, flags, precision)
        case bool() if verb == "t":
            return format_value(value)
        case int() if verb in "dxXobcq" and not isinstance(value, bool):
            return _format_integer(value, verb, flags)
        case float() if verb in "gG" and precision is None:
            return _format_float(value)
        case float() if verb in "feEgGF":
            return format(value, f"{'+' if '+' in flags else '-'}.{6 if precision is None else precision}{verb}")
    return f"%!{verb}({_go_type_name(value)}" + ("" if value is None else f"={format_value(value)}") + ")"


def _format_string(text: str, verb: str, flags: str, precision: int | None) -> str:
    """Format a string for the printf verb ``s``, ``q`` (quoted), or ``x`` or ``X`` (hexadecimal). ``precision``
    truncates the input, except for ``q``.
    """
    if verb == "s":
        return text[:precision]
    if verb == "q":
        return quote(text, ascii_only="+" in flags)
    data = to_bytes(text)[:precision]
    digits = data.hex(" ") if " " in flags else data.hex()
    return digits if verb == "x" else digits.upper()


def _format_integer(number: int, verb: str, flags: str) -> str:
    """Format an integer for a printf verb: as a Unicode character for ``c`` and ``q``, and otherwise in the verb's
    base, with the sign and prefix that ``flags`` select.
    """
    if verb in "cq":
        rune = chr(number) if 0 <= number <= 0x10FFFF and not 0xD800 <= number <= 0xDFFF else "\ufffd"
        return rune if verb == "c" else f"'{rune}'"
    prefix = "0x" if "#" in flags and verb in "xX" else ""
    sign = "+" if "+" in flags else " " if " " in flags else "-"
    return prefix + format(number, sign + verb)
