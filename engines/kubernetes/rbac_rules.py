"""Parses and checks the RBAC rules in a role's ``generated_role_rules``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

from ...framework.yamltext import loads

_FIELDS = {name.lower(): name for name in ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")}
_MOST_WARNINGS = 10


@lru_cache(100)
def rules(text: str) -> list[dict[str, list[str]]]:
    """Parse the ``rules`` of a Role, in JSON or YAML. Do this in a thread when they are new. Raises ValueError."""
    found = loads(text)
    if not isinstance(found, dict):
        raise ValueError('write an object with a list of rules, such as {"rules": [...]}')
    each_rule = found.get("rules") or []
    if not isinstance(each_rule, list):
        raise ValueError("rules is not a list")
    return [_rule(each) for each in each_rule]


def _rule(given: object) -> dict[str, list[str]]:
    """Return a rule without fields that Kubernetes does not know."""
    if not isinstance(given, dict):
        raise ValueError("a rule has verbs, apiGroups and resources")
    rule = {}
    for key, values in given.items():
        name = _FIELDS.get(str(key).lower())
        if name is not None and values is not None:
            if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
                raise ValueError(f"{name} is not a list of texts")
            rule[name] = values
    return rule


def warnings(rules: Sequence[Mapping[str, list[str]]]) -> list[str]:
    """Return what Kubernetes will complain about when it gets the rules."""
    if not rules:
        return ["generated_role_rules has no rules, so new service accounts will have no rights"]
    found = []
    for number, rule in enumerate(rules, 1):
        needed = ("verbs",) if rule.get("nonResourceURLs") else ("verbs", "apiGroups", "resources")
        if missing := [name for name in needed if not rule.get(name)]:
            found.append(f"rule {number} of generated_role_rules has no {', '.join(missing)}: Kubernetes refuses it")
    return found[:_MOST_WARNINGS]
