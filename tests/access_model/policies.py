"""The policies that the model writes, and its own implementation of how policies and grants decide a request."""

import json
import re
from functools import cache
from typing import NamedTuple

EVERYTHING = ("create", "read", "update", "patch", "delete", "list", "scan", "sudo")
READ = ("read", "list")
WRITE = ("create", "read", "update", "patch", "delete", "list")
LEVELS = {"reader": {"read"}, "writer": {"update"}, "editor": {"read", "update"}}
NEEDS_WRAPPING = '  min_wrapping_ttl = "1s"\n'
"""A constraint that none of the model's requests satisfies."""
STAFF = "staff"
"""The name of the external group, and of a folder."""
EVENT_TYPE = "kv-v2/metadata-write"
WATCHED_MOUNT = "watched/"
WATCHED = tuple(f"{WATCHED_MOUNT}metadata/{name}" for name in ("account", "identity", "private"))
"""The paths whose events the webhooks select."""
_ALL_EVENTS = '  subscribe_event_types = ["*"]\n'


class Rule(NamedTuple):
    pattern: str
    capabilities: tuple[str, ...] = EVERYTHING
    constraint: str = ""
    group: str = ""  # the ID of the group ``STAFF``, if the policy has a template in place of that name
    is_suspended: bool = False  # whether it comes from a group that the user has lost with an auth method

    @property
    def path(self):
        template = "{{identity.groups.ids." + self.group + ".name}}"
        return self.pattern.replace(STAFF, template) if self.group else self.pattern

    @property
    def restricts(self):
        return "deny" in self.capabilities or self.constraint == NEEDS_WRAPPING or "_parameters" in self.constraint


def _rules(*patterns):
    return tuple(Rule(pattern) for pattern in patterns)


DUTIES = {
    "desk-accounts": _rules("auth/+/users/*", "sys/policies/acl/userpass-own-login"),
    "desk-entities": _rules(
        "identity/entity", "identity/entity/+", "identity/entity/+/+", "identity/entity-alias*", "identity/group*"
    ),
    "desk-users": _rules(
        "identity/user",
        "identity/entity/id/+/*",
        "identity/machine*",
        "identity/certificate-name/*",
        "auth/approle/role/nas*",
    ),
    "desk-tokens": _rules("auth/token/revoke*", "auth/token/lookup-accessor", "auth/token/accessors/"),
    "desk-mfa": _rules("identity/mfa/method/*", "identity/mfa/login-enforcement/*", "identity/mfa/require"),
    "desk-mounts": _rules("sys/auth*", "sys/mounts*", "sys/remount", "sys/deletions*"),
    "desk-policies": _rules("sys/policies/acl/*"),
    "desk-some-policies": (Rule("sys/policies/acl/grant-*", WRITE, '  denied_parameters = {\n    "ttl" = []\n  }\n'),),
}
"""A help desk gets a random subset of these policies."""

FIXED = DUTIES | {
    "admin": (Rule("*", (*EVERYTHING, "subscribe"), _ALL_EVENTS),),
    "member": _rules(
        "auth/token/create*", "sys/move", "sys/copy", "sys/control-group/*", "sys/events/*", "ssh/creds/*"
    ),
    "all-sessions": _rules("identity/self/sessions/revoke"),
    "watch-account": (Rule(WATCHED[0], ("list", "subscribe"), _ALL_EVENTS),),
    "watch-identity": (Rule(WATCHED[1], ("list", "subscribe"), _ALL_EVENTS),),
    "no-self-service": (Rule("identity/mfa/self/*", ("deny",)),),
    "no-diary": (Rule("secret/+/home/diary", ("deny",)),),
    "directory": (Rule("identity/*", READ),),
    "temporary": _rules("secret/*", "old/*", "moved/*"),
}


def text_of(rules):
    return "".join(
        f'path "{rule.path}" {{\n  capabilities = {json.dumps(rule.capabilities)}\n{rule.constraint}}}\n'
        for rule in rules
    )


def generated(mount, path, level):
    """Return the rules with which the UI of release 0.1.0 shared a secret or folder."""
    pattern = path + "*" * (not path or path.endswith("/"))

    def rule(endpoint, capabilities, constraint="", name=pattern):
        return Rule(mount.api_path(name, endpoint), capabilities, constraint)

    if level == "writer":
        return (rule("data", ("create", "update")),)
    rules = [rule("data", WRITE if level == "editor" else READ)]
    if mount.versioned and level == "editor":
        rules += [
            rule("metadata", (*READ, "update"), '  allowed_parameters = {\n    "custom_metadata" = []\n  }\n'),
            rule("detailed-metadata", READ),
            rule("delete", ("update",)),
            rule("undelete", ("update",)),
        ]
    elif mount.versioned:
        rules += [rule("metadata", READ), rule("detailed-metadata", READ)]
    list_filter = '  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"\n'
    rules += [rule("metadata", ("list",), list_filter, parent) for parent in folders_of(path) if parent != path]
    return tuple(rules)


def folders_of(path):
    """Return the folders that contain ``path``, starting with the whole mount."""
    return ["", *(path[: index + 1] for index, character in enumerate(path) if character == "/")]


def covers(outer, path):
    return outer == path or outer in folders_of(path)


@cache
def _matches(pattern, path):
    segments = ("[^/]+" if segment == "+" else re.escape(segment) for segment in pattern.removesuffix("*").split("/"))
    return bool(re.fullmatch("/".join(segments) + ".*" * pattern.endswith("*"), path))


def _priority(pattern):
    """Return a key that orders patterns as Vault's documentation does."""
    wildcard = re.search(r"[+*]", pattern)
    position = wildcard.start() if wildcard else float("inf")
    return position, not pattern.endswith("*"), -pattern.count("+"), len(pattern), pattern


class Verdict(NamedTuple):
    """What a token's policies say about one path."""

    allowed: frozenset[str]  # the capabilities that the policies give on their own
    denied: bool  # whether any deny rule matches
    constrained: bool  # whether the selected rule has a constraint that the model's requests do not satisfy


def verdict(rules, path):
    """Suspended rules allow nothing, but still restrict, deny, or allow less than the wider rule that they override."""
    remaining = [
        rule._replace(capabilities=tuple({"deny"} & {*rule.capabilities})) if rule.is_suspended else rule
        for rule in rules
        if rule.restricts or not rule.is_suspended
    ]
    now, before = _verdict(remaining, path), _verdict(rules, path)
    return now._replace(allowed=now.allowed & before.allowed)


def _verdict(rules, path):
    matching = [rule for rule in rules if _matches(rule.pattern, path)]
    best = max((rule.pattern for rule in matching), key=_priority, default=None)
    selected = [rule for rule in matching if rule.pattern == best]
    capabilities = frozenset(capability for rule in selected for capability in rule.capabilities)
    constrained = any(rule.constraint == NEEDS_WRAPPING for rule in selected)
    return Verdict(
        frozenset() if constrained or "deny" in capabilities else capabilities,
        any("deny" in rule.capabilities for rule in matching),
        constrained,
    )


def granted(grants, holders, mount, path):
    """Return the capabilities that the most specific grant of each holder gives. See ``Directory.grants``."""
    capabilities = set()
    for holder in holders:
        for outer in (path, *reversed(folders_of(path))):
            if level := grants.get((holder, mount, outer)):
                capabilities |= LEVELS[level]
                break
    return capabilities
