"""The values of templates. Most are plain Python values; the classes here stand in for Go types."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from ...cli.values import Decimal
from ...common.formats.go_dates import format_go_time
from .go_strings import replace_invalid, to_bytes

FunctionTable: TypeAlias = dict[str, Callable[..., Any]]
"""Template functions by name. The evaluator checks arguments against their annotations. The main argument usually
comes last, because that is where a pipeline passes its value."""

MAX_GENERATED_LENGTH = 1 << 20
"""The longest string or list that a function may generate from a count."""
_MIN_FLOAT_WITH_EXPONENT = 1e21  # in Go's JSON encoder


class JsonNumber(str):
    """A number in a secret. Like Go's ``json.Number`` it is a string, so it compares with strings, not integers."""

    __slots__ = ()


class Struct:
    """A value with a fixed set of fields, such as a secret."""

    __slots__ = ("fields", "name")

    def __init__(self, name: str, fields: Mapping[str, Any]) -> None:
        self.name = name
        self.fields = fields


class Time:
    """Go's ``time.Time``, in UTC."""

    __slots__ = ("epoch_seconds",)

    def __init__(self, epoch_seconds: float) -> None:
        self.epoch_seconds = epoch_seconds

    def __str__(self) -> str:
        return format_go_time("2006-01-02 15:04:05.999999999 -0700 MST", self.epoch_seconds)


_TYPE_NAMES = {
    type(None): "nothing", str: "string", JsonNumber: "number in a secret", bool: "boolean", int: "integer",
    float: "number", dict: "map", list: "list",
}  # fmt: skip


def from_json(value: Any) -> Any:
    """Convert decoded JSON to template values. Numbers from the API client keep their notation.

    As in Go, an unpaired surrogate such as ``\\udc80`` becomes U+FFFD. It must not be mistaken for an escaped byte.
    """
    if isinstance(value, str):
        return replace_invalid(value)
    if isinstance(value, dict):
        return {replace_invalid(key): from_json(item) for key, item in value.items()}
    if isinstance(value, list):
        return [from_json(item) for item in value]
    if isinstance(value, Decimal):
        return JsonNumber(value.literal)
    return JsonNumber(value) if type(value) is int else value


def to_serializable(value: Any) -> Any:
    """Convert a template value to the plain values that the JSON, YAML and TOML encoders accept."""
    if isinstance(value, Struct):
        value = value.fields
    if isinstance(value, dict):
        return {str(key): to_serializable(item) for key, item in value.items()}
    if isinstance(value, list | range):
        return [to_serializable(item) for item in value]
    if isinstance(value, JsonNumber):
        return json.loads(value, parse_float=Decimal)
    if isinstance(value, float):
        is_integer = value.is_integer() and abs(value) < _MIN_FLOAT_WITH_EXPONENT
        return int(value) if is_integer else Decimal(json.dumps(value))
    return value


def sorted_keys(mapping: Mapping[str, Any]) -> list[str]:
    """Return the keys of a map in Go's order, which compares bytes."""
    return sorted(mapping, key=to_bytes)


def type_name(value: Any) -> str:
    """Name the type of a value for an error message."""
    return value.name if isinstance(value, Struct) else _TYPE_NAMES.get(type(value), "other value")


def comparison_type(value: Any) -> type:
    """Return the type by which a value is compared. Values of different types are never equal."""
    return str if isinstance(value, str) else type(value)


def is_true(value: Any) -> bool:
    """Return whether ``if`` and ``with`` accept a value. Empty values and 0 are false."""
    return bool(value)
