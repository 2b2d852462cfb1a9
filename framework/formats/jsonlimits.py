"""Limits for the JSON in a request, because parsed JSON can take far more memory than its text."""

import asyncio
import math
import re
from dataclasses import fields
from typing import Any

from ...common.records import record_class
from . import jsontext

MAX_DEPTH = jsontext.MAX_DEPTH - 10
"""The most levels that a request may have. Responses need a few more for their envelope."""
_STRING = re.compile(rb'"(?:[^"\\]++|\\.)*+(?:"|\\?\Z)', re.DOTALL)
_VALUE_BYTES = 16  # memory of a parsed value in addition to its text, at least
_COMPLEXITY_ERROR = "refused JSON input due to high complexity"


@record_class(frozen=True, slots=True, kw_only=True)
class Limits:
    """The largest accepted values; below zero means no limit. The names are those of the listener's directives."""

    max_json_depth: float  # levels of arrays and objects, never more than MAX_DEPTH
    max_json_string_value_length: float  # bytes of one string value
    max_json_object_entry_count: float  # entries of one object
    max_json_array_element_count: float  # elements of one array
    max_request_json_strings: float  # strings of a text, keys and values
    max_json_token: float  # strings, other values, brackets, commas and colons of a text
    max_request_json_memory: float  # bytes: the text, and 16 for each value in it

    def __post_init__(self) -> None:
        for limit_field in fields(self):
            if getattr(self, limit_field.name) < 0:
                object.__setattr__(self, limit_field.name, math.inf)
        object.__setattr__(self, "max_json_depth", min(self.max_json_depth, MAX_DEPTH))


class LimitExceeded(ValueError):
    def __init__(self, description: str, name: str, limit: float) -> None:
        super().__init__(
            f"{_COMPLEXITY_ERROR}: {description}; {name} is {limit:.0f} (a setting of the server's listener)"
        )


class Reader:
    """Parses JSON within ``limits``. Texts that are too short to exceed any limit skip the checks.

    ``lock`` is held while a piece of a large text is parsed; see ``jsonpieces``.
    """

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.lock = asyncio.Lock()
        # A text of at most this many bytes cannot exceed a limit: a level takes one byte, an element two ("1,"), an
        # entry five ('"":1,'), a string three ('"",'), a token one, and a value two, for 16 bytes of memory.
        self._safe_size_for_totals = min(
            limits.max_request_json_strings * 3,
            limits.max_json_token,
            (limits.max_request_json_memory - _VALUE_BYTES) / (1 + _VALUE_BYTES / 2),
        )
        self._safe_size_for_counts = min(
            limits.max_json_string_value_length,
            limits.max_json_object_entry_count * 5,
            limits.max_json_array_element_count * 2,
        )

    def loads(self, raw: bytes) -> Any:
        """Parse a JSON text like ``jsontext.loads``. Raises LimitExceeded, or ValueError for invalid JSON."""
        size = len(raw)
        if size > self._safe_size_for_totals:
            self._check_totals(raw)
        max_depth = int(self.limits.max_json_depth)
        may_be_too_deep = size > max_depth and jsontext.count_open_brackets(raw) > max_depth
        value = jsontext.loads_flat(raw)
        if may_be_too_deep and jsontext.is_deeper(value, max_depth):
            raise LimitExceeded("exceeded max depth", "max_json_depth", max_depth)
        self.check_piece(raw, value)
        return value

    def _check_totals(self, raw: bytes) -> None:
        """Count the strings and values in a text before parsing it, and check them against the limits."""
        bare = _STRING.sub(b'"', raw)
        values = bare.count(b",") + bare.count(b":") + bare.count(b"[") + bare.count(b"{") + 1
        self.check_size(len(raw), bare.count(b'"'), values)

    def check_size(self, size: int, strings: int, values: int) -> None:
        """Raise LimitExceeded if a text of ``size`` bytes with this many strings and values exceeds a limit."""
        limits = self.limits
        if strings > limits.max_request_json_strings:
            raise LimitExceeded(f"{strings} strings", "max_request_json_strings", limits.max_request_json_strings)
        tokens = 2 * values - 1  # the others are commas, colons and closing brackets; [] counts like [0]
        if tokens > limits.max_json_token:
            raise LimitExceeded(f"{tokens} tokens", "max_json_token", limits.max_json_token)
        memory = size + values * _VALUE_BYTES
        if memory > limits.max_request_json_memory:
            raise LimitExceeded(f"{memory} bytes of memory", "max_request_json_memory", limits.max_request_json_memory)

    def check_piece(self, raw: bytes, value: Any) -> None:
        """Raise LimitExceeded if something in ``value`` exceeds a limit other than the depth. ``raw`` is its text."""
        if len(raw) > self._safe_size_for_counts and self._may_exceed_limits(raw):
            self._check_structure(value)

    def _may_exceed_limits(self, raw: bytes) -> bool:
        """Return whether a cheap scan suggests that the text could exceed a length or count limit."""
        limits = self.limits
        return len(raw) > limits.max_json_string_value_length or jsontext.count_byte(raw, b",") >= min(
            limits.max_json_object_entry_count, limits.max_json_array_element_count
        )

    def _check_structure(self, value: Any) -> None:
        """Walk a parsed value, and raise LimitExceeded if a string or a container exceeds its limit."""
        max_length = self.limits.max_json_string_value_length
        level: list[Any] = [value]
        while level:
            next_level: list[Any] = []
            for item in level:
                if isinstance(item, dict | list):
                    self.check_count(item)
                    next_level.extend(item.values() if isinstance(item, dict) else item)
                elif isinstance(item, str) and len(item) * 4 > max_length and len(item.encode()) > max_length:
                    raise LimitExceeded(
                        f"a string of {len(item.encode())} bytes", "max_json_string_value_length", max_length
                    )
            level = next_level

    def check_count(self, value: dict[str, Any] | list[Any]) -> None:
        """Raise LimitExceeded if an object has too many entries, or an array too many elements."""
        limits = self.limits
        if isinstance(value, dict):
            if len(value) > (limit := limits.max_json_object_entry_count):
                raise LimitExceeded("an object has too many entries", "max_json_object_entry_count", limit)
        elif len(value) > (limit := limits.max_json_array_element_count):
            raise LimitExceeded("an array has too many elements", "max_json_array_element_count", limit)
