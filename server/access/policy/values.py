"""Compares a parameter's value with the values that a rule lists, in time that is linear in the size of the value."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ....framework.wire import parse_bool
from .parse import Pattern


def is_allowed(value: object, patterns: Sequence[Pattern]) -> bool:
    """Return whether a value, or every item of a list, matches a pattern. Without patterns, everything is allowed."""
    matches = _matcher(patterns)
    if not patterns or matches(value):
        return True
    items = items_of(value)
    return bool(items) and all(map(matches, items))


def is_denied(value: object, patterns: Sequence[Pattern]) -> bool:
    """Return whether a value, or any item of a list, matches a pattern.

    Letter case and surrounding spaces are ignored, as they are in policy names. Numbers and booleans can also be sent
    as strings.
    """
    matches = _matcher([_fold(pattern) for pattern in patterns])
    booleans = {pattern for pattern in patterns if isinstance(pattern, bool)}
    spelled_booleans = set(map(_as_bool, patterns))

    def is_listed(item: object) -> bool:
        if isinstance(item, bool):
            return item in spelled_booleans
        return matches(_fold(item)) or bool(booleans and _as_bool(item) in booleans)

    return bool(patterns) and any(map(is_listed, (value, *items_of(value))))


def is_denied_as_parsed(parsed: object, patterns: Sequence[Pattern], meanings: Sequence[Any]) -> bool:
    """Like ``is_denied``, for a parsed value. ``meanings`` are the patterns, parsed by the same type.

    None stands for a value or pattern that has no declared type, or is not valid for it.
    """
    if numbers := _numbers(parsed):  # A wildcard is meant for the text that clients send, and not for seconds.
        return any(set() < _numbers(meaning) <= numbers for meaning in meanings)
    folded = [_fold_items(meaning) for meaning in meanings if meaning is not None]
    return parsed is not None and is_denied(_fold_items(parsed), [*patterns, *folded])


def items_of(value: object) -> list[Any]:
    """Return the items of a list or of a comma-separated string."""
    if isinstance(value, str):
        return [item.strip() for item in value.split(",")] if value else []
    return value if isinstance(value, list) else []


def _matcher(patterns: Sequence[Pattern]) -> Callable[[object], bool]:
    """Return a test for whether a value matches any pattern. A leading or trailing ``*`` in a text is a wildcard."""
    texts = {pattern for pattern in patterns if isinstance(pattern, str)}
    others = [pattern for pattern in patterns if not isinstance(pattern, str)]
    globs = [text for text in texts if len(text) > 1]
    prefixes = tuple(glob[:-1] for glob in globs if glob[0] != "*" and glob[-1] == "*")
    suffixes = tuple(glob[1:] for glob in globs if glob[0] == "*" and glob[-1] != "*")
    parts = [glob[1:-1] for glob in globs if glob[0] == glob[-1] == "*"]

    def matches(value: object) -> bool:
        if not isinstance(value, str):  # Python's own comparison is less strict, and much faster.
            return value in others and any(_equal(value, pattern) for pattern in others)
        return (
            value in texts
            or value.startswith(prefixes)
            or value.endswith(suffixes)
            or any(map(value.__contains__, parts))
        )

    return matches


def _equal(value: object, pattern: Pattern) -> bool:
    """Compare deeply, except that numbers are never equal, as in Vault, which compares Go types."""
    if isinstance(value, str | bool):
        return type(value) is type(pattern) and value == pattern
    if isinstance(value, list) and isinstance(pattern, list):
        return len(value) == len(pattern) and all(map(_equal, value, pattern, strict=True))
    if isinstance(value, Mapping) and isinstance(pattern, dict):
        return value.keys() == pattern.keys() and all(_equal(value[name], part) for name, part in pattern.items())
    return False


def _fold(value: Any) -> Any:
    """Convert a text or number to the text in which denials compare it."""
    return str(value).strip().lower() if isinstance(value, str | int | float) and not isinstance(value, bool) else value


def _fold_items(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {_fold(key): _fold(item) for key, item in value.items()}
    return [_fold(item) for item in value] if isinstance(value, list) else value


def _numbers(parsed: object) -> set[Any]:
    """Return the numbers or booleans in a value that has nothing else."""
    items = parsed if isinstance(parsed, list) else [parsed]
    return set(items) if all(isinstance(item, int | float) for item in items) else set()


def _as_bool(value: object) -> bool | None:
    try:
        return parse_bool(value)
    except ValueError:
        return None
