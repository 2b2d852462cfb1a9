"""Sprig's functions for lists, maps, default values and type checks."""

from __future__ import annotations

import copy
from typing import Any

from ...common.formats.gotemplate import TemplateError
from .consul_collections import merge_map, merge_map_with_override
from .formatting import format_value
from .go_strings import to_bytes
from .values import FunctionTable, JsonNumber, Struct, is_true, sorted_keys

_GO_KINDS = {
    type(None): "invalid", str: "string", JsonNumber: "string", bool: "bool", int: "int", float: "float64",
    dict: "map", list: "slice", range: "slice", Struct: "ptr",
}  # fmt: skip
_GO_TYPES_BY_KIND = {"slice": "[]interface {}", "map": "map[string]interface {}", "invalid": "<nil>"}

# Defaults and conditions


def default(fallback: Any, value: Any = None) -> Any:
    """Return ``value``, or ``fallback`` if it is empty."""
    return value if is_true(value) else fallback


def ternary(if_true: Any, if_false: Any, condition: bool) -> Any:
    return if_true if condition else if_false


def fail(message: str) -> str:
    """Stop rendering with the template's own error message."""
    raise TemplateError(message)


def required(message: str, value: Any) -> Any:
    """Return ``value``, or fail with ``message`` if it is nil or an empty string."""
    if value is None or value == "":
        raise TemplateError(message)
    return value


# Types


def kind_of(value: Any) -> str:
    """Return the name of a value's ``reflect.Kind``."""
    return _GO_KINDS.get(type(value), "struct")


def kind_is(kind: str, value: Any) -> bool:
    return kind_of(value) == kind


def type_of(value: Any) -> str:
    """Return the name of a value's Go type."""
    return _GO_TYPES_BY_KIND.get(kind_of(value), kind_of(value))


# Lists. These functions never modify their arguments.


def first(items: list[Any]) -> Any:
    return items[0] if items else None


def last(items: list[Any]) -> Any:
    return items[-1] if items else None


def all_but_first(items: list[Any]) -> list[Any]:
    return items[1:]


def all_but_last(items: list[Any]) -> list[Any]:
    return items[:-1]


def append(items: list[Any], item: Any) -> list[Any]:
    return [*items, item]


def prepend(items: list[Any], item: Any) -> list[Any]:
    return [item, *items]


def concat(*lists: list[Any]) -> list[Any]:
    return [item for items in lists for item in items]


def reverse(items: list[Any]) -> list[Any]:
    return items[::-1]


def remove_duplicates(items: list[Any]) -> list[Any]:
    return [item for position, item in enumerate(items) if item not in items[:position]]


def remove_empty(items: list[Any]) -> list[Any]:
    return [item for item in items if is_true(item)]


def has_item(item: Any, items: list[Any]) -> bool:
    return item in items


def without(items: list[Any], *omitted: Any) -> list[Any]:
    return [item for item in items if item not in omitted]


def sort_as_strings(items: list[Any]) -> list[str]:
    return sorted(map(format_value, items), key=to_bytes)


def chunk(size: int, items: list[Any]) -> list[list[Any]]:
    """Split a list into lists of ``size`` items. The last one may be shorter."""
    return [items[start : start + size] for start in range(0, len(items), size)]


def slice_list(items: list[Any], start: int = 0, end: Any = None) -> list[Any]:
    return items[start:end]


# Maps. As in Sprig, set, unset and the merge functions modify their first argument and return it.


def make_map(*keys_and_values: Any) -> dict[str, Any]:
    """Build a map from alternating keys and values. A final key without a value gets an empty string."""
    entries = zip(keys_and_values[::2], [*keys_and_values[1::2], ""], strict=False)
    return {format_value(key): value for key, value in entries}


def get_entry(mapping: dict[str, Any], key: str) -> Any:
    """Return the value for ``key``, or an empty string."""
    return mapping.get(key, "")


def set_entry(mapping: dict[str, Any], key: str, value: Any) -> dict[str, Any]:
    """Set ``key`` in ``mapping`` in place, and return the same map."""
    mapping[key] = value
    return mapping


def unset_entry(mapping: dict[str, Any], key: str) -> dict[str, Any]:
    """Remove ``key`` from ``mapping`` in place if it is present, and return the same map."""
    mapping.pop(key, None)
    return mapping


def has_key(mapping: dict[str, Any], key: str) -> bool:
    return key in mapping


def map_keys(*mappings: dict[str, Any]) -> list[str]:
    """Return the keys of all maps, sorted, including duplicates."""
    return sorted((key for mapping in mappings for key in mapping), key=to_bytes)


def map_values(mapping: dict[str, Any]) -> list[Any]:
    """Return the values of a map, sorted by their keys."""
    return [mapping[key] for key in sorted_keys(mapping)]


def pick(mapping: dict[str, Any], *keys: str) -> dict[str, Any]:
    """Return a copy of a map with only the given keys."""
    return {key: mapping[key] for key in keys if key in mapping}


def omit(mapping: dict[str, Any], *keys: str) -> dict[str, Any]:
    """Return a copy of a map without the given keys."""
    return {key: value for key, value in mapping.items() if key not in keys}


def pluck(key: str, *mappings: dict[str, Any]) -> list[Any]:
    """Return the value for ``key`` from each map that has it."""
    return [mapping[key] for mapping in mappings if key in mapping]


def dig(first_key: str, *arguments: Any) -> Any:
    """Look up a path in nested maps: ``dig "a" "b" DEFAULT MAP`` returns ``MAP.a.b``, or DEFAULT if it is missing."""
    *keys, fallback, value = (first_key, *arguments)
    for key in keys:
        if not isinstance(value, dict) or key not in value:
            return fallback
        value = value[key]
    return value


def merge(target: dict[str, Any], *sources: dict[str, Any]) -> dict[str, Any]:
    """Merge maps into ``target``, whose entries win unless they are empty."""
    for source in sources:
        target.update(merge_map(target, source))
    return target


def merge_overwrite(target: dict[str, Any], *sources: dict[str, Any]) -> dict[str, Any]:
    """Merge maps into ``target``. The entries of later maps win."""
    for source in sources:
        target.update(merge_map_with_override(target, source))
    return target


FUNCTIONS: FunctionTable = {
    "default": default, "ternary": ternary, "fail": fail, "required": required,
    "empty": lambda value: not is_true(value),
    "coalesce": lambda *values: next(filter(is_true, values), None),
    "any": lambda *values: any(map(is_true, values)),
    "all": lambda *values: all(map(is_true, values)),
    "kindOf": kind_of, "kindIs": kind_is, "typeOf": type_of,
    "typeIs": lambda name, value: type_of(value) == name,
    "typeIsLike": lambda name, value: type_of(value) in (name, f"*{name}"),
    "deepEqual": lambda left, right: type(left) is type(right) and left == right,
    "deepCopy": lambda value: value if isinstance(value, Struct) else copy.deepcopy(value),
    "list": lambda *items: list(items), "tuple": lambda *items: list(items),
    "push": lambda items, item: [*items, item],  # unlike append, it also takes the result of loop
    "first": first, "last": last, "rest": all_but_first, "initial": all_but_last, "append": append, "prepend": prepend,
    "concat": concat, "reverse": reverse, "uniq": remove_duplicates, "compact": remove_empty, "has": has_item,
    "without": without, "sortAlpha": sort_as_strings, "chunk": chunk, "slice": slice_list,
    "dict": make_map, "get": get_entry, "set": set_entry, "unset": unset_entry, "hasKey": has_key, "keys": map_keys,
    "values": map_values, "pick": pick, "omit": omit, "pluck": pluck, "dig": dig, "merge": merge,
    "mergeOverwrite": merge_overwrite,
}  # fmt: skip
