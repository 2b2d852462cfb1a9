"""Compares desired values with a server's, which may be normalized: ``1h`` to 3600, or ``b,a`` to a list."""

import json
from collections.abc import Mapping
from typing import Any

from ...framework.wire import parse_bool, parse_duration

_EMPTY_VALUES: tuple[Any, ...] = (None, "", [], {}, 0, False)


def is_equivalent(desired: Any, actual: Any) -> bool:
    """Return whether ``actual``, as the server returns it, is equivalent to the ``desired`` value.

    When in doubt, return False. That costs one unnecessary write, after which the stored fingerprint shows that the
    value is unchanged (see ``fingerprints``).
    """
    if desired == actual and isinstance(desired, bool) == isinstance(actual, bool):
        return True
    if _is_empty(desired) and _is_empty(actual):
        return True
    try:
        if isinstance(actual, bool):
            return parse_bool(desired) is actual
        if isinstance(actual, int | float):
            return parse_duration(desired) == actual
    except ValueError, TypeError:
        return False
    if isinstance(actual, list):
        return _is_equivalent_list(desired, actual)
    if isinstance(actual, Mapping):
        return _is_equivalent_map(desired, actual)
    return isinstance(actual, str) and _is_equivalent_text(desired, actual)


def has_other_settings(desired: Mapping[str, Any], actual: Mapping[str, Any]) -> bool:
    """Return whether a mount lacks one of the ``desired`` settings. A setting that it shows as null has not been
    chosen, which differs from false."""
    return any(
        not is_equivalent(value, actual.get(name)) or (value is False and actual.get(name, False) is None)
        for name, value in desired.items()
    )


def _is_empty(value: Any) -> bool:
    """Return whether a value is null, false, zero, a zero duration or empty."""
    return (
        any(value is empty or (value == empty and type(value) is type(empty)) for empty in _EMPTY_VALUES)
        or value == "0s"
    )


def _is_equivalent_text(desired: Any, actual: str) -> bool:
    """Compare a value with a string, ignoring line endings, surrounding whitespace and the notation of durations."""
    if isinstance(desired, bool):
        return str(desired).lower() == actual.lower()
    if isinstance(desired, dict | list):
        return False
    if str(desired).replace("\r\n", "\n").strip() == actual.replace("\r\n", "\n").strip():
        return True
    if not actual[-1:].isalpha():  # no unit, so not a duration: 0123 and 123 are different names
        return False
    try:
        return parse_duration(desired) == parse_duration(actual)
    except ValueError, TypeError:
        return False


def _is_equivalent_list(desired: Any, actual: list[Any]) -> bool:
    """Compare a list, a JSON or comma-separated string, or a single value with the server's list."""
    if isinstance(desired, str):
        try:
            desired = json.loads(desired) if desired.startswith("[") else [item.strip() for item in desired.split(",")]
        except ValueError:
            return False
    if not isinstance(desired, list):
        desired = [desired]
    if len(desired) == len(actual) and all(map(is_equivalent, desired, actual, strict=True)):
        return True
    if not all(isinstance(item, str) for item in (*desired, *actual)):
        return False
    # A list that the server returns sorted is treated as a set, unless it has spaces, as SQL statements do.
    return actual == sorted(actual) and sorted(set(desired)) == actual and " " not in "".join(actual)


def _is_equivalent_map(desired: Any, actual: Mapping[str, Any]) -> bool:
    """Compare a mapping, a JSON string or a list of ``key=value`` strings with the server's mapping."""
    if isinstance(desired, str):
        try:
            desired = json.loads(desired)
        except ValueError:
            return False
    if isinstance(desired, list) and all(isinstance(pair, str) and "=" in pair for pair in desired):
        desired = dict(pair.split("=", 1) for pair in desired)
    return (
        isinstance(desired, Mapping)
        and desired.keys() == actual.keys()
        and all(is_equivalent(value, actual[name]) for name, value in desired.items())
    )
