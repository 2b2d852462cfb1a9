"""Applies a rule's ``required_parameters``, ``allowed_parameters`` and ``denied_parameters``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ....framework.params import Params
from ....framework.wire import parse_bool
from .parse import Pattern, Rule


def violation(rule: Rule, data: Mapping[str, Any], params: type[Params] | None) -> str:
    """Return the constraint that ``data`` violates, or an empty string.

    With ``params``, values are read as the engine reads them, and a constraint covers all names of its parameter.
    """
    for name in rule.required:
        if name.lower() not in data:
            return f"parameter {name} is required"
    if data and "*" in rule.denied:
        return "every parameter is denied"
    parameters = [_as_read(name, data, params) for name in data] if rule.denied or rule.allowed else []
    for name, value, names in parameters:
        for each in names:
            patterns = rule.denied.get(each)
            # A rule may deny one name entirely, so that clients use the other, for which it has a constraint.
            if patterns is None or (not patterns and each != names[0] and _mentions(rule, names[0])):
                continue
            if (
                _is_denied(data[name], patterns)
                or _is_denied(value, patterns)
                or _means_any(params, name, value, patterns)
            ):
                return f"parameter {each} is denied"
    for name, value, names in parameters if rule.allowed.keys() - {"*"} else ():
        listed = next((each for each in names if each in rule.allowed), None)
        if listed is None:
            is_allowed = "*" in rule.allowed
        else:  # A rule can spell out a whole comma-separated list.
            patterns = rule.allowed[listed]
            is_allowed = _is_allowed(data[name] if data[name] in patterns else value, patterns)
        if not is_allowed:
            return f"parameter {listed or names[0]} is not allowed"
    return ""


def allows_derived(rule: Rule, name: str, value: object, source: str, data: Mapping[str, Any]) -> bool:
    """Return whether ``value`` may take effect as ``name``. It comes from the parameter ``source``, or is a default.

    Only lists of values apply to a default. A rule that forbids the whole parameter wants the default to be used.
    """
    if denies_value(rule, name, value) or (source and rule.denied.get(name) == ()):
        return False
    source_patterns = rule.allowed.get(source, ())
    if data.get(source) in source_patterns:  # The rule's author has spelled out this very value.
        return True
    if name in rule.allowed:
        return _is_allowed(value, rule.allowed[name]) or ",".join(_items(value)) in map(str, rule.allowed[name])
    return not (source and rule.allowed) or "*" in rule.allowed or bool(source_patterns)


def denies_value(rule: Rule, name: str, value: object) -> bool:
    """Return whether the rule lists ``value``, or one of its items, among the denied values of ``name``."""
    patterns = rule.denied.get(name, ())
    return bool(patterns) and _is_denied(value, patterns)


def _as_read(name: str, data: Mapping[str, Any], params: type[Params] | None) -> tuple[str, Any, list[str]]:
    """Return a parameter with its value, and with the names under which a rule can list it, starting with its own.

    A comma-separated string can be a list, of which ``web-*`` must allow every item, not only the first.
    """
    if params is None:
        return name, data[name], [name.lower()]
    return name, params.split(name, data[name]), [name.lower(), *params.aliases_of(name, data)]


def _mentions(rule: Rule, name: str) -> bool:
    return name in rule.allowed or name in rule.denied or name in rule.required


def _is_allowed(value: object, patterns: tuple[Pattern, ...]) -> bool:
    """Return whether a value, or every item of a list, matches a pattern. An empty tuple allows everything."""
    if _matches_any(value, patterns):
        return True
    items = _items(value)
    return bool(items) and all(_matches_any(item, patterns) for item in items)


def _is_denied(value: object, patterns: tuple[Pattern, ...]) -> bool:
    """Return whether a value, or any item of a list, matches a pattern. An empty tuple denies everything.

    Clients can spell many values in several ways. Letter case and surrounding spaces are ignored, as they are in policy
    names. Numbers and booleans can also be sent as strings.
    """
    return not patterns or any(
        _matches_loosely(item, pattern) for item in (value, *_items(value)) for pattern in patterns
    )


def _means_any(params: type[Params] | None, name: str, value: object, patterns: tuple[Pattern, ...]) -> bool:
    """Return whether the engine reads a value as it would read a pattern, such as ``01`` and ``1`` for an integer."""
    if params is None:
        return False
    parsed = params.scalar_values(name, value)
    denied = (params.scalar_values(name, pattern) for pattern in patterns if pattern != "")
    return any(values and values <= parsed for values in denied)


def _matches_loosely(value: Any, pattern: Any) -> bool:
    """Match a value against a pattern, ignoring case, surrounding spaces and the spelling of booleans."""
    if isinstance(value, bool) or isinstance(pattern, bool):
        try:
            return parse_bool(value) is parse_bool(pattern)
        except ValueError:
            return False
    return _matches(_normalize_scalar(value), _normalize_scalar(pattern))


def _normalize_scalar(value: Any) -> Any:
    return str(value).strip().lower() if isinstance(value, str | int | float) else value


def _items(value: object) -> list[Any]:
    """Return the items of a list or of a comma-separated string."""
    if isinstance(value, str):
        return [item.strip() for item in value.split(",")] if value else []
    return value if isinstance(value, list) else []


def _matches_any(value: object, patterns: tuple[Pattern, ...]) -> bool:
    """Return whether ``value`` matches one of ``patterns``, or there are no patterns."""
    return not patterns or any(_matches(value, pattern) for pattern in patterns)


def _matches(value: object, pattern: Pattern) -> bool:
    """Match a value against a pattern, in which a leading or trailing ``*`` is a wildcard."""
    if isinstance(value, str) and isinstance(pattern, str):
        if len(pattern) < 2:
            return value == pattern
        head, tail = pattern.startswith("*"), pattern.endswith("*")
        if head and tail:
            return pattern[1:-1] in value
        if head:
            return value.endswith(pattern[1:])
        if tail:
            return value.startswith(pattern[:-1])
    return _equal(value, pattern)


def _equal(value: object, pattern: Pattern) -> bool:
    """Compare deeply, except that numbers are never equal, as in Vault, which compares Go types."""
    if isinstance(value, str | bool):
        return type(value) is type(pattern) and value == pattern
    if isinstance(value, list) and isinstance(pattern, list):
        return len(value) == len(pattern) and all(map(_equal, value, pattern))
    if isinstance(value, Mapping) and isinstance(pattern, dict):
        return value.keys() == pattern.keys() and all(_equal(value[name], part) for name, part in pattern.items())
    return False
