"""Recognizes the policies that the UI of earlier releases wrote to share a secret or folder.

The UI inserted names into the text without escaping them, so such a policy may allow much more than it was meant to.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from ....framework.records import record_class
from ...access.policy import Policy
from ...access.policy.kv_grants import EDITOR, LEVELS, V2_ENDPOINTS, WRITER, KvGrant, endpoints_of, is_folder
from ...access.policy.paths import has_wild_segment
from ...access.policy.policies import StoredPolicy
from ...mounts.mounts import Mount, Router
from .holders import grant_path_problem

WILDCARD, EXTRA_RULES, EXPIRES, INVALID_PATH = "wildcard", "extra_rules", "expires", "invalid_path"
"""The reasons for which a policy is flagged and cannot be converted."""

_FIRST_RULE: Final = re.compile(r'path "(.*?)" \{\n  capabilities = \[', re.DOTALL)
_MAX_FIRST_RULE_LENGTH: Final = 4096
_GENERATED_NAME: Final = re.compile(rf"-({'|'.join(LEVELS)})(?:-\d+)?$")
_READ: Final = ("read", "list")
_WRITE: Final = ("create", "read", "update", "patch", "delete", "list")
_CUSTOM_METADATA_ONLY: Final = '  allowed_parameters = {\n    "custom_metadata" = []\n  }\n'
_LIST_FILTER: Final = '  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"\n'

GENERATED_OPERATIONS: Final = {
    "": _WRITE,
    "data/": _WRITE,
    "metadata/": (*_READ, "update"),
    "detailed-metadata/": ("read",),
    "delete/": ("update",),
    "undelete/": ("update",),
}
"""What a generated editor policy allows on a secret, by endpoint. An editor grant allows more."""


@record_class(frozen=True, slots=True)
class GeneratedPolicy:
    """The grant that a generated policy was meant to express. ``flags`` lists the ways in which its effect differs."""

    grant: KvGrant
    full_path: str
    flags: tuple[str, ...]


def recognize(stored: StoredPolicy, router: Router) -> GeneratedPolicy | None:
    """Return the grant for which the UI generated this policy, or None if the UI did not generate it."""
    first_rule = _FIRST_RULE.match(stored.text[:_MAX_FIRST_RULE_LENGTH])
    match = router.match(first_rule[1]) if first_rule else None
    if match is None or not endpoints_of(match[0]):
        return None
    mount, pattern = match
    if endpoints_of(mount) is V2_ENDPOINTS:
        if not pattern.startswith("data/"):
            return None
        pattern = pattern.removeprefix("data/")
    # "a/*" is the folder "a/", unless the other rules show that it was a secret with the name "*".
    paths = [pattern[:-1], pattern] if pattern.endswith("*") and is_folder(pattern[:-1]) else [pattern]
    for path in paths:
        for level in LEVELS:
            if stored.text == _generated_text(mount, path, level):
                return _describe(stored, mount, path, level, edited=False)
    name_match = _GENERATED_NAME.search(stored.policy.name)
    if name_match and stored.text.startswith(_generated_text(mount, paths[0], name_match[1]).partition("\n}\n")[0]):
        return _describe(stored, mount, paths[0], name_match[1], edited=True)
    return None


def intended_policy(stored: StoredPolicy, router: Router) -> Policy:
    """Return a policy without the parameter constraint that the UI gave every editor, which is not meant for grants."""
    policy = stored.policy
    generated = recognize(stored, router) if _CUSTOM_METADATA_ONLY in stored.text else None
    if generated is None or generated.flags:
        return policy
    return replace(policy, rules=tuple(replace(rule, allowed={}) for rule in policy.rules))


def _describe(stored: StoredPolicy, mount: Mount, path: str, level: str, *, edited: bool) -> GeneratedPolicy:
    full_path = mount.point + path
    flags = {
        WILDCARD: "*" in full_path or "{{" in full_path or has_wild_segment(full_path),
        EXTRA_RULES: edited or '"' in full_path or "\\" in full_path,
        EXPIRES: stored.policy.expiration is not None,
        INVALID_PATH: bool(grant_path_problem(path)),
    }
    grant = KvGrant(mount.entry.uuid, path, level)
    return GeneratedPolicy(grant, full_path, tuple(flag for flag, applies in flags.items() if applies))


def _generated_text(mount: Mount, path: str, level: str) -> str:
    """Reproduce the text that the UI wrote. It is only compared, and never parsed or stored."""
    versioned = endpoints_of(mount) is V2_ENDPOINTS
    pattern = path + "*" * is_folder(path)

    def rule(endpoint: str, capabilities: Iterable[str], extra_lines: str = "", name: str = pattern) -> str:
        quoted = ", ".join(f'"{capability}"' for capability in capabilities)
        prefix = f"{mount.point}{endpoint}/" if versioned else mount.point
        return f'path "{prefix}{name}" {{\n  capabilities = [{quoted}]\n{extra_lines}}}\n'

    if level == WRITER:
        return rule("data", ("create", "update"))
    rules = [rule("data", _WRITE if level == EDITOR else _READ)]
    if versioned and level == EDITOR:
        rules += [rule("metadata", (*_READ, "update"), _CUSTOM_METADATA_ONLY), rule("detailed-metadata", _READ)]
        rules += [rule("delete", ("update",)), rule("undelete", ("update",))]
    elif versioned:
        rules += [rule("metadata", _READ), rule("detailed-metadata", _READ)]
    parent = ""
    for segment in filter(None, path.split("/")):
        rules.append(rule("metadata", ("list",), _LIST_FILTER, parent))
        parent += f"{segment}/"
    return "".join(rules)
