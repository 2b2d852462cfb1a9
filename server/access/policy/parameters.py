"""Applies a rule's ``required_parameters``, ``allowed_parameters`` and ``denied_parameters``.

A rule judges each value twice: as it was sent, like Vault, and as its declared type parses it, which is what takes
effect. A parameter without a declared type, such as that of an external plugin, is judged only as it was sent.
"""

from collections.abc import Mapping
from typing import Any, Final

from ....framework.params import NoParams, Params, parse_value
from .parse import Pattern, Rule
from .values import is_allowed, is_denied, is_denied_as_parsed, items_of

_MAX_ITEMS: Final = 100_000
"""How many list items of one request are compared with a rule's values. The comparison blocks all other requests."""


def violation(rule: Rule, data: Mapping[str, Any], params: type[Params] = NoParams) -> str:
    """Return the constraint that ``data`` violates, or an empty string. ``params`` declares its names and types."""
    for name in rule.required:
        if name.lower() not in data:
            return f"parameter {name} is required"
    if data and "*" in rule.denied:
        return "every parameter is denied"
    limits_names, item_count = bool(rule.allowed.keys() - {"*"}), 0
    for key, raw in data.items() if rule.denied or limits_names else ():
        names = [key.lower(), *params.aliases_of(key, data)]
        parsed = None
        if listed_count := sum(len(rule.denied.get(name, ())) + len(rule.allowed.get(name, ())) for name in names):
            item_count += raw.count(",") if isinstance(raw, str) else len(items_of(raw))
            if key != names[0]:  # A body can repeat a name in thousands of spellings, and each reads the whole rule.
                item_count += listed_count
            if item_count > _MAX_ITEMS:
                return f"parameter {names[0]} has too many items to compare"
            parsed = parse_value(params, key, raw)
        for name in _denied_names(rule, names):
            patterns = rule.denied[name]
            meanings = [_meaning(params, key, pattern) for pattern in patterns if pattern != ""]
            if not patterns or is_denied(raw, patterns) or is_denied_as_parsed(parsed, patterns, meanings):
                return f"parameter {name} is denied"
        if limits_names and not _allows(rule, names, raw, parsed):
            return f"parameter {names[0]} is not allowed"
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
        return is_allowed(value, rule.allowed[name]) or ",".join(items_of(value)) in map(str, rule.allowed[name])
    return not (source and rule.allowed) or "*" in rule.allowed or bool(source_patterns)


def denies_value(rule: Rule, name: str, value: object) -> bool:
    """Return whether the rule lists ``value``, or one of its items, among the denied values of ``name``."""
    return is_denied(value, rule.denied.get(name, ()))


def mentions(rule: Rule, name: str) -> bool:
    return name in rule.allowed or name in rule.denied or name in rule.required


def _meaning(params: type[Params], key: str, pattern: Pattern) -> Any:
    """Return a denied pattern as the parameter's type parses it, or None if it is no value of that type."""
    try:
        return parse_value(params, key, pattern)
    except Exception:  # A plugin's type is written for values, and may fail in any way on a pattern such as "prod_*".
        return None


def _denied_names(rule: Rule, names: list[str]) -> list[str]:
    """Return those of a parameter's names whose denials apply. The first of ``names`` is the one that was sent."""
    sent = names[0]
    # A rule may deny one name entirely, so that clients use the other, for which it has a constraint.
    return [
        name
        for name in names
        if name in rule.denied and (rule.denied[name] or name == sent or not mentions(rule, sent))
    ]


def _allows(rule: Rule, names: list[str], raw: Any, parsed: Any) -> bool:
    """Return whether ``allowed_parameters`` allows a parameter. The first of ``names`` is the one that was sent."""
    sent = names[0]
    if not (is_allowed(raw, rule.allowed[sent]) if sent in rule.allowed else "*" in rule.allowed):
        return False
    patterns: tuple[Pattern, ...] = next((rule.allowed[name] for name in names if name in rule.allowed), ())
    # If a text is a list, ``web-*`` must allow every item and not only the first, unless the rule spells out the text.
    # A type that only puts the text into a list has found no items, so Vault's comparison stands.
    is_list = isinstance(raw, str) and isinstance(parsed, list) and {type(item) for item in parsed} == {str}
    return is_allowed(parsed if is_list and parsed != [raw] and raw not in patterns else raw, patterns)
