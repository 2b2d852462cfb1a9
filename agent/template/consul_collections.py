"""consul-template's functions for lists and maps, and its ``scratch`` storage."""

from __future__ import annotations

from typing import Any

from ...common.formats.gotemplate import TemplateError
from . import go_strings
from .values import FunctionTable, Struct, comparison_type, is_true, sorted_keys


def contains(item: Any, container: Any) -> bool:
    """Return whether ``item`` is an element of a list or a substring of a string."""
    if isinstance(container, str):
        return isinstance(item, str) and go_strings.contains(item, container)
    return isinstance(container, list) and any(
        comparison_type(item) is comparison_type(element) and item == element for element in container
    )


def contains_all(items: list[Any], container: Any) -> bool:
    return all(contains(item, container) for item in items)


def contains_any(items: list[Any], container: Any) -> bool:
    return any(contains(item, container) for item in items)


def contains_none(items: list[Any], container: Any) -> bool:
    return not contains_any(items, container)


def contains_not_all(items: list[Any], container: Any) -> bool:
    return not contains_all(items, container)


def explode_map(flat_map: dict[str, Any]) -> dict[str, Any]:
    """Turn keys such as ``a/b`` into nested maps."""
    root: dict[str, Any] = {}
    for path in sorted(flat_map):
        *parent_keys, key = path.split("/")
        parent = root
        for parent_key in parent_keys:
            parent = parent.setdefault(parent_key, {})
            if not isinstance(parent, dict):
                raise TemplateError("cannot build nested maps: a key has a value and is also the parent of another key")
        if key:
            parent[key] = flat_map[path]
    return root


def merge_map(base: dict[str, Any], defaults: dict[str, Any]) -> dict[str, Any]:
    """Merge two maps recursively. An entry of ``defaults`` is used only if that of ``base`` is missing or empty."""
    merged = dict(base)
    for key, value in defaults.items():
        if isinstance(merged.get(key), dict) and isinstance(value, dict):
            merged[key] = merge_map(merged[key], value)
        elif value is not None and not is_true(merged.get(key)):
            merged[key] = value
    return merged


def merge_map_with_override(base: dict[str, Any], overrides: dict[str, Any]) -> dict[str, Any]:
    """Merge two maps recursively. The entries of ``overrides`` win, even if they are empty."""
    merged = base | overrides
    for key in base.keys() & overrides.keys():
        if isinstance(base[key], dict) and isinstance(overrides[key], dict):
            merged[key] = merge_map_with_override(base[key], overrides[key])
    return merged


class Scratch:
    """Values that a template stores while it is rendered. The setters return an empty string, so they print nothing."""

    def __init__(self) -> None:
        self._values: dict[str, Any] = {}

    def as_struct(self) -> Struct:
        """Return the value of ``scratch``, whose fields are the methods under their names in templates."""
        return Struct("scratch", {
            "Key": self._has, "Get": self._get, "Set": self._set, "SetX": self._set_if_absent,
            "MapSet": self._map_set, "MapSetX": self._map_set_if_absent, "MapValues": self._map_values,
        })  # fmt: skip

    def _has(self, name: str) -> bool:
        return name in self._values

    def _get(self, name: str) -> Any:
        return self._values.get(name)

    def _set(self, name: str, value: Any) -> str:
        """Store ``value`` under ``name``, and return an empty string so that the template prints nothing."""
        self._values[name] = value
        return ""

    def _set_if_absent(self, name: str, value: Any) -> str:
        """Store ``value`` under ``name`` unless that name is already set. Return an empty string."""
        self._values.setdefault(name, value)
        return ""

    def _map_set(self, name: str, key: str, value: Any) -> str:
        """Set ``key`` in the map stored under ``name``, creating the map if needed. Return an empty string."""
        self._get_or_create_map(name)[key] = value
        return ""

    def _map_set_if_absent(self, name: str, key: str, value: Any) -> str:
        """Set ``key`` in the map stored under ``name`` unless it is already set, creating the map if needed. Return an
        empty string.
        """
        self._get_or_create_map(name).setdefault(key, value)
        return ""

    def _map_values(self, name: str) -> list[Any]:
        """Return the values of a stored map, sorted by their keys."""
        mapping = self._get_or_create_map(name)
        return [mapping[key] for key in sorted_keys(mapping)]

    def _get_or_create_map(self, name: str) -> dict[str, Any]:
        """Return the map stored under ``name``, creating it if needed. Raises TemplateError if that value is not a
        map.
        """
        mapping = self._values.setdefault(name, {})
        if not isinstance(mapping, dict):
            raise TemplateError("the value is not a map")
        return mapping


FUNCTIONS: FunctionTable = {
    "contains": contains, "in": lambda container, item: contains(item, container), "containsAll": contains_all,
    "containsAny": contains_any, "containsNone": contains_none, "containsNotAll": contains_not_all,
    "explodeMap": explode_map, "mergeMap": merge_map, "mergeMapWithOverride": merge_map_with_override,
}  # fmt: skip
