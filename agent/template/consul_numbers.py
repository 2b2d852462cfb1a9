"""consul-template's functions for arithmetic, for ``loop``, and for parsing numbers and booleans."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from typing import Any

from ...common.booleans import BOOLEANS
from ...common.formats.gotemplate import TemplateError
from .values import FunctionTable

_MAX_LOOP_ITERATIONS = 1_000_000


def parse_bool(text: str) -> bool:
    """Parse one of the accepted spellings of true or false. Raises TemplateError for any other text."""
    if text and text not in BOOLEANS:
        raise TemplateError("the value is not a boolean")
    return BOOLEANS.get(text, False)


def parse_int(text: str) -> int:
    """Parse a decimal integer. An empty string is 0."""
    if not re.fullmatch(r"[+-]?[0-9]+|", text):
        raise TemplateError("the value is not an integer")
    return int(text or 0)


def parse_float(text: str) -> float:
    """Parse a floating-point number. An empty string is 0."""
    try:
        return float(text or 0)
    except ValueError:
        raise TemplateError("the value is not a number") from None


def loop(first: Any, second: Any = None) -> range:
    """Return the integers for ``loop STOP`` or ``loop START STOP``, without STOP. The bounds may be strings."""
    bounds = (0, first) if second is None else (first, second)
    start, stop = (parse_int(bound) if isinstance(bound, str) else bound for bound in bounds)
    if type(start) is not int or type(stop) is not int:
        raise TemplateError("loop takes integers")
    if stop - start > _MAX_LOOP_ITERATIONS:
        raise TemplateError(f"loop is limited to {_MAX_LOOP_ITERATIONS} iterations")
    return range(start, stop)


def _arithmetic(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Wrap a binary operation as a template function. The left operand comes last: ``5 | subtract 2`` is 3."""

    def calculate(right: Any, left: Any) -> Any:
        if type(left) not in (int, float) or type(right) not in (int, float):
            raise TemplateError("the arguments must be numbers; convert text with parseInt")
        try:
            return operation(left, right)
        except ZeroDivisionError:
            raise TemplateError("division by zero") from None

    return calculate


def _divide(dividend: Any, divisor: Any) -> Any:
    """Divide like Go, which rounds the quotient of two integers towards zero."""
    if isinstance(dividend, float) or isinstance(divisor, float):
        return dividend / divisor
    return abs(dividend) // abs(divisor) * (1 if (dividend < 0) == (divisor < 0) else -1)


def _modulo(dividend: Any, divisor: Any) -> Any:
    """Return the remainder, which in Go has the sign of the dividend."""
    if isinstance(dividend, float) or isinstance(divisor, float):
        raise TemplateError("modulo takes integers")
    return dividend - divisor * _divide(dividend, divisor)


FUNCTIONS: FunctionTable = {
    "parseBool": parse_bool, "parseFloat": parse_float, "parseInt": parse_int, "parseUint": parse_int, "loop": loop,
    "add": _arithmetic(operator.add), "subtract": _arithmetic(operator.sub), "multiply": _arithmetic(operator.mul),
    "divide": _arithmetic(_divide), "modulo": _arithmetic(_modulo),
    "minimum": _arithmetic(min), "maximum": _arithmetic(max),
}  # fmt: skip
