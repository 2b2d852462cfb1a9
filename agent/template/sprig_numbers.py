"""Sprig's functions for arithmetic and sequences. They convert their arguments, and treat invalid ones as 0."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from decimal import Decimal
from functools import reduce
from typing import Any

from ...common.formats.gotemplate import TemplateError
from .values import MAX_GENERATED_LENGTH, FunctionTable


def to_int(value: Any) -> int:
    """Convert a value to an integer, dropping any fraction. Return 0 if it is not a number."""
    try:
        return int(float(value))
    except (TypeError, ValueError, OverflowError):
        return 0


def to_float(value: Any) -> float:
    """Convert a value to a float, or return 0.0 if it is not a number."""
    try:
        return float(value)
    except (TypeError, ValueError):
        return 0.0


def parse_octal(value: Any) -> int:
    """Parse a value as an octal integer, or return 0 if it is not one."""
    try:
        return int(str(value), 8)
    except ValueError:
        return 0


def divide(dividend: Any, divisor: Any) -> int:
    """Divide two integers, rounding towards zero."""
    if not to_int(divisor):
        raise TemplateError("division by zero")
    return int(to_int(dividend) / to_int(divisor))


def modulo(dividend: Any, divisor: Any) -> int:
    """Return the remainder, which in Go has the sign of the dividend."""
    return to_int(dividend) - to_int(divisor) * divide(dividend, divisor)


def maximum(*numbers: Any) -> int:
    return max(map(to_int, numbers))


def round_half_up(value: Any, decimal_places: int) -> float:
    """Round a value to ``decimal_places``, with halves rounded toward positive infinity."""
    scale = 10.0**decimal_places
    return math.floor(to_float(value) * scale + 0.5) / scale


def _decimal_arithmetic(operation: Callable[[Decimal, Decimal], Decimal]) -> Callable[..., float]:
    """Wrap an operation so that it calculates in decimal, like Sprig: 0.1 plus 0.2 is exactly 0.3."""

    def calculate(first: Any, *others: Any) -> float:
        try:
            return float(reduce(operation, (Decimal(str(to_float(value))) for value in (first, *others))))
        except ArithmeticError:
            raise TemplateError("division by zero") from None

    return calculate


_add_floats = _decimal_arithmetic(operator.add)


def until(stop: int) -> list[int]:
    """Return the integers from 0 up to, but not including, ``stop``."""
    return until_step(0, max(stop, 0), 1)


def until_step(start: int, stop: int, step: int) -> list[int]:
    """Return the integers from ``start`` up to, but not including, ``stop``."""
    if not step or abs(stop - start) > MAX_GENERATED_LENGTH * abs(step):
        raise TemplateError(
            f"the step must not be 0, and the list must not have more than {MAX_GENERATED_LENGTH} items"
        )
    return list(range(start, stop, step))


def sequence(*bounds: int) -> str:
    """Return numbers separated by spaces, like the ``seq`` command: ``LAST``, ``FIRST LAST`` or ``FIRST STEP LAST``."""
    match bounds:
        case ():
            return ""
        case (last,):
            first, step = 1, 1 if last > 0 else -1
        case (first, last):
            step = 1 if last >= first else -1
        case (first, step, last):
            if not step or (last - first) * step < 0:
                return ""
        case _:
            raise TemplateError("sprig_seq takes at most three numbers")
    return " ".join(map(str, until_step(first, last + (1 if step > 0 else -1), step)))


# mypy 2.5.0 cannot infer the type of some of these lambdas.
FUNCTIONS: FunctionTable = {
    "int": to_int, "int64": to_int, "atoi": to_int, "float64": to_float, "toDecimal": parse_octal,
    "add": lambda *numbers: sum(map(to_int, numbers)),
    "add1": lambda number: to_int(number) + 1,  # type: ignore[misc]
    "sub": lambda left, right: to_int(left) - to_int(right),  # type: ignore[misc]
    "mul": lambda first, *others: math.prod(map(to_int, (first, *others))),
    "div": divide, "mod": modulo, "max": maximum, "biggest": maximum,
    "min": lambda *numbers: min(map(to_int, numbers)),
    "addf": _add_floats, "add1f": lambda number: _add_floats(number, 1), "subf": _decimal_arithmetic(operator.sub),  # type: ignore[misc]
    "mulf": _decimal_arithmetic(operator.mul), "divf": _decimal_arithmetic(operator.truediv),
    "maxf": lambda *numbers: max(map(to_float, numbers)),
    "minf": lambda *numbers: min(map(to_float, numbers)),
    "round": round_half_up,
    "ceil": lambda number: float(math.ceil(to_float(number))),  # type: ignore[misc]
    "floor": lambda number: float(math.floor(to_float(number))),  # type: ignore[misc]
    "until": until, "untilStep": until_step, "seq": sequence,
}  # fmt: skip
