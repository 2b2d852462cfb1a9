"""Removes from an ACL policy the capabilities that only some servers know, so that another server accepts the rest."""

import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import combinations

from ..common.errors import InvalidRequest
from ..server.access.policy.parse import Rule, parse_policy

_OPTIONAL_CAPABILITIES = ("recover", "scan", "subscribe")
_EVENT_TYPES = r'"?subscribe_event_types"?\s*[=:]\s*\[[^\]]*\]'


def reductions(text: str) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the removed capabilities and the remaining text, starting with the fewest removals.

    The text is edited, so that it keeps its comments. Parsing it again proves that nothing else has changed.
    """
    try:
        rules = parse_policy("", text).rules
    except InvalidRequest:
        return
    used = [name for name in _OPTIONAL_CAPABILITIES if _without(rules, [name]) != _without(rules, [])]
    for count in range(1, len(used) + 1):
        for removed in combinations(used, count):
            reduced = text
            for item in (*(f'"{name}"' for name in removed), *[_EVENT_TYPES] * ("subscribe" in removed)):
                reduced = re.sub(rf"{item}\s*,|,\s*{item}|{item}", "", reduced)
            try:
                is_exact = _without(parse_policy("", reduced).rules, []) == _without(rules, removed)
            except InvalidRequest:
                is_exact = False
            if is_exact:
                yield removed, reduced


def _without(rules: Collection[Rule], removed: Collection[str]) -> list[Rule]:
    """Return the rules without some capabilities, and without their line numbers."""
    return [
        replace(
            rule,
            capabilities=rule.capabilities.difference(removed),
            event_types=() if "subscribe" in removed else rule.event_types,
            line=0,
        )
        for rule in rules
    ]
