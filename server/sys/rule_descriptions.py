"""Describes a rule of a policy in a sentence."""

from collections.abc import Mapping, Sequence
from typing import Final

from ..access.policy.parse import Rule

_VERBS: Final[Mapping[str, str]] = {
    **{name: name for name in ("read", "list", "scan", "create", "update", "patch", "delete")},
    "subscribe": "receive events about",
}
_LISTING: Final = {"list": "list", "scan": "list"}
_KV_V2_VERBS: Final[Mapping[str, Mapping[str, str]]] = {
    "data": {
        "read": "read",
        "create": "create",
        "update": "update",
        "patch": "update",
        "delete": "delete",
        "subscribe": "receive events about",
    },
    "metadata": {
        **_LISTING,
        "read": "read the metadata of",
        **dict.fromkeys(("create", "update", "patch"), "configure"),
        "delete": "delete all versions of",
    },
    "detailed-metadata": _LISTING,
    "subkeys": {"read": "read the key names of"},
    "delete": {"update": "delete versions of"},
    "undelete": {"update": "restore versions of"},
    "destroy": {"update": "destroy versions of"},
    "deleted": {"list": "list deleted secrets among", "read": "read the deletions of", "delete": "purge"},
    "restore": {"update": "restore"},
}
"""What each capability allows under the first segment of a KV version 2 path. The others have no effect there."""


def describe_rule(rule: Rule, kv_v2_point: str = "") -> str:
    """Say what a rule allows or denies. ``kv_v2_point`` is the path of its mount, if that is KV version 2."""
    section, slash, name = rule.path.removeprefix(kv_v2_point).partition("/") if kv_v2_point else ("", "", "")
    target, verbs = _describe_path(rule.path), _VERBS
    if section.removesuffix("*") == "config":
        target = f"the settings of the mount {kv_v2_point}, and not its secrets"
    if "deny" in rule.capabilities:
        spares_data = section != "data" and section in _KV_V2_VERBS
        remarks = {
            "This does not deny reading the data of a secret.": spares_data,
            "This does not deny what is in the folder, unless you add a *.": rule.path.endswith("/"),
            "The rule has an expiration, after which it denies nothing.": bool(rule.expiration),
        }
        return _with_remarks(f"Denies access to {target}.", remarks)
    if slash and section in _KV_V2_VERBS:
        target, verbs = _describe_path(kv_v2_point + name), _KV_V2_VERBS[section]
    allowed = list(dict.fromkeys(verb for capability, verb in verbs.items() if capability in rule.capabilities))
    if not allowed:
        return (
            f"Adds sudo to what other policies allow for {target}."
            if "sudo" in rule.capabilities
            else "Allows nothing."
        )
    conditions = _conditions(rule)
    remarks = {
        "This includes paths that require sudo.": "sudo" in rule.capabilities,
        "The + matches any single path segment.": "+" in rule.path.split("/"),
        "The template in {{ }} is filled in for each caller.": "{{" in rule.path,
        f"Restricted by {_join(conditions)}.": bool(conditions),
    }
    return _with_remarks(f"Can {_join(allowed)} {target}.", remarks)


def _with_remarks(sentence: str, remarks: Mapping[str, bool]) -> str:
    return " ".join([sentence, *(text for text, applies in remarks.items() if applies)])


def _describe_path(path: str) -> str:
    if path == "*":
        return "everything"
    if path.endswith("/*"):
        return f"everything under {path[:-1]}"
    if path.endswith("*"):
        return f"everything that starts with {path[:-1]}"
    return f"the folder {path}" if path.endswith("/") else path


def _conditions(rule: Rule) -> list[str]:
    settings = {
        "allowed_parameters": rule.allowed,
        "denied_parameters": rule.denied,
        "required_parameters": rule.required,
        "min_wrapping_ttl": rule.min_wrapping_ttl,
        "max_wrapping_ttl": rule.max_wrapping_ttl,
        "pagination_limit": rule.pagination_limit,
        "list_scan_response_keys_filter_path": rule.filter_path,
        "expiration": rule.expiration,
        "control_group": rule.factors,
        "subscribe_event_types": rule.event_types,
    }
    return [name for name, value in settings.items() if value]


def _join(words: Sequence[str]) -> str:
    return f"{', '.join(words[:-1])} and {words[-1]}" if len(words) > 1 else "".join(words)
