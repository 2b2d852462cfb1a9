"""Finds the policy rules that restrict requests for a secret or folder, whichever token carries them."""

from dataclasses import replace
from typing import Final

from .parse import Policy, Rule

EVERYTHING: Final = "*"
_FOLDER_ITSELF: Final = "/"
UNKNOWN: Final = "{{"


def denies(rule: Rule) -> bool:
    return "deny" in rule.capabilities or not rule.capabilities


def restricts(rule: Rule) -> bool:
    """Return whether a rule denies requests, or has a control group, a parameter constraint or a limit."""
    limits = rule.min_wrapping_ttl or rule.max_wrapping_ttl or rule.pagination_limit
    return bool(denies(rule) or limits or rule.allowed or rule.denied or rule.required or rule.factors)


def as_denials(policy: Policy) -> Policy:
    """Return a policy that allows nothing, and denies the paths that ``policy`` denies or restricts."""
    rules = (replace(rule, capabilities=frozenset({"deny"})) for rule in policy.rules if restricts(rule))
    return replace(policy, rules=tuple(rules))


def matched_part(pattern: str, path: str) -> str | None:
    """Return what the rule path ``pattern`` matches of a secret, or of a folder if ``path`` ends in a slash.

    The result is None for nothing, ``EVERYTHING``, ``UNKNOWN`` if it depends on the value of a template, or a pattern
    that is relative to the folder. So equal results for two folders mean the same secrets in each, except ``UNKNOWN``.
    """
    parts: list[str] = pattern.split("/")
    for segment in path.removesuffix("/").split("/"):
        if not parts:
            return None
        part = parts.pop(0)
        if "{{" in part:  # the value may be empty, or contain slashes and wildcards
            start = part.partition("{{")[0]
            return UNKNOWN if start == "+" or segment.startswith(start.removesuffix("*")) else None
        if not parts and part.endswith("*"):
            return EVERYTHING if segment.startswith(part[:-1]) else None
        if part not in ("+", segment):
            return None
    if not path.endswith("/"):
        return None if parts else EVERYTHING
    return "/".join(parts) if parts else _FOLDER_ITSELF  # a rule for "a" applies to listing "a/"
