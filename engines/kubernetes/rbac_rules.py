"""Parses and checks the RBAC rules in a role's ``generated_role_rules``."""

from collections.abc import Mapping, Sequence
from functools import lru_cache

from ...framework.formats.yamltext import loads

_FIELDS = {name.lower(): name for name in ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")}
_MAX_WARNINGS = 10


@lru_cache(100)
def parse_rules(text: str) -> list[dict[str, list[str]]]:
    """Parse the ``rules`` of a Role from JSON or YAML. Raises ValueError if they are invalid.

    Results are cached. Call this in a thread for text that may be new.
    """
    document = loads(text)
    if not isinstance(document, dict):
        raise ValueError('expected an object with a list of rules, such as {"rules": [...]}')
    raw_rules = document.get("rules") or []
    if not isinstance(raw_rules, list):
        raise ValueError("rules is not a list")
    return [_parse_rule(raw_rule) for raw_rule in raw_rules]


def _parse_rule(raw_rule: object) -> dict[str, list[str]]:
    """Validate a rule, and drop the fields that Kubernetes does not know."""
    if not isinstance(raw_rule, dict):
        raise ValueError("a rule must be an object with verbs, apiGroups and resources")
    rule = {}
    for key, values in raw_rule.items():
        name = _FIELDS.get(str(key).lower())
        if name is not None and values is not None:
            if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
                raise ValueError(f"{name} is not a list of strings")
            rule[name] = values
    return rule


def warnings(rules: Sequence[Mapping[str, list[str]]]) -> list[str]:
    """Return warnings about rules that are empty or that Kubernetes will reject."""
    if not rules:
        return ["generated_role_rules has no rules, so new service accounts will have no permissions"]
    messages = []
    for number, rule in enumerate(rules, 1):
        needed = ("verbs",) if rule.get("nonResourceURLs") else ("verbs", "apiGroups", "resources")
        if missing := [name for name in needed if not rule.get(name)]:
            messages.append(
                f"rule {number} of generated_role_rules has no {', '.join(missing)}: Kubernetes will reject it"
            )
    return messages[:_MAX_WARNINGS]
