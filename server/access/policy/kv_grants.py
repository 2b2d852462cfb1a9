"""KV grants, and the ACL that adds them to a token's policies.

Of the grants of one entity or group, the one with the longest path decides. A token gets the sum of what the grants of
its entity and of each of its groups allow. Paths are only compared as strings: they never reach the policy parser or
the wildcard matching of ``paths.py``.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice, takewhile
from math import inf
from typing import Any, Final, NamedTuple, Protocol, override

from ....framework.recent_cache import RecentCache
from ....framework.stored_record import later_field
from ....framework.toolkit.kv_backend import KvBackend
from ...mounts.mounts import Mount, Router
from ...mounts.path_names import PathName
from .acl import ACL
from .merged_rule import Decision, MergedRule
from .parse import Rule
from .paths import PathRules
from .subject import Subject

READER, EDITOR, WRITER = LEVELS = ("reader", "editor", "writer")
MAX_PATH_LENGTH: Final = 1024
SOURCE_PREFIX: Final = "grant: "
"""Starts the name of a grant wherever the names of policies explain a decision."""

_READ: Final = frozenset({"read"})
_LIST: Final = frozenset({"list"})
_BROWSE: Final = frozenset({"read", "list", "scan"})
_LISTINGS: Final = frozenset({"list", "scan"})
_UPDATE: Final = frozenset({"update"})
_WRITE: Final = frozenset({"create", "update"})
_CHANGE: Final = _WRITE | {"patch", "delete"}
_NONE: Final = frozenset[str]()

Endpoints = Mapping[str, Mapping[str, frozenset[str]]]
V1_ENDPOINTS: Final[Endpoints] = {"": {READER: _BROWSE, EDITOR: _BROWSE | _WRITE | {"delete"}, WRITER: _WRITE}}
V2_ENDPOINTS: Final[Endpoints] = {
    "data/": {READER: _READ, EDITOR: _READ | _CHANGE, WRITER: _WRITE},
    "subkeys/": {READER: _READ, EDITOR: _READ},
    "metadata/": {READER: _BROWSE, EDITOR: _BROWSE | _CHANGE},
    "detailed-metadata/": {READER: _BROWSE, EDITOR: _BROWSE},
    "deleted/": {READER: _READ | _LIST, EDITOR: _READ | _LIST | {"delete"}},
    "delete/": {EDITOR: _UPDATE},
    "undelete/": {EDITOR: _UPDATE},
    "destroy/": {EDITOR: _UPDATE},
    "restore/": {EDITOR: _UPDATE},
}
"""The capabilities of each level, by the path segment that precedes the name of a secret."""

_ONLY_VISIBLE_KEYS: Final = "{{ .path }}{{ .key }}"
_EMPTY_RULE: Final = Rule("", _NONE, {}, {}, (), 0, 0, 0, "", None, 0)
_CACHE_SIZE: Final = 512


@dataclass(frozen=True, slots=True)
class KvGrant:
    """Access to ``path`` in the mount with the UUID ``mount``. The path of a folder ends in a slash, and that of the
    whole mount is empty.

    ``since`` is the time from which the holder could read the path. The grant does not cover secrets that were deleted
    earlier. A grant that was stored without it counts as the oldest.
    """

    mount: str
    path: str
    level: str
    since: float = later_field(0.0, ignorable=True)


def is_folder(path: str) -> bool:
    return path[-1:] in ("", "/")


def covers(path: str, name: str) -> bool:
    """Return whether ``name`` is the secret or folder ``path``, or is inside of that folder."""
    return name.startswith(path) if is_folder(path) else name == path


def parent_folders(path: str) -> list[str]:
    """Return the folders that contain ``path``, starting with the top of the mount."""
    return [""] + [path[: index + 1] for index, char in enumerate(path[:-1]) if char == "/"] if path else []


def reduces_access(old: str, new: str) -> bool:
    """Return whether the level ``new`` lacks something that ``old`` allows. An empty level means no access."""
    return bool(old) and new not in (old, EDITOR)


def endpoints_of(mount: Mount) -> Endpoints:
    """Return the endpoints of a KV mount. Other mounts have none."""
    engine = mount.engine
    if not isinstance(engine, KvBackend) or engine.family != "kv":
        return {}
    return V2_ENDPOINTS if engine.data_path("") else V1_ENDPOINTS


class MountGrants:
    """The grants of one entity or group in one mount. ``holder`` names it in explanations."""

    def __init__(self, grants: Iterable[KvGrant], mount: str, holder: str = "") -> None:
        self.holder = holder
        self.by_path = {grant.path: grant for grant in grants if grant.mount == mount}
        self.levels = {path: grant.level for path, grant in self.by_path.items()}
        self._sorted_paths = sorted(self.levels)

    def deciding_path(self, name: str) -> str | None:
        """Return the longest granted path that covers a secret or folder."""
        if name in self.levels:
            return name
        end = min(len(name), MAX_PATH_LENGTH)
        while end >= 0:
            end = name.rfind("/", 0, end)
            if (folder := name[: end + 1]) in self.levels:
                return folder
        return None

    def level(self, name: str) -> str:
        """Return the level for a secret or folder, or an empty string if no grant covers it."""
        path = self.deciding_path(name)
        return "" if path is None else self.levels[path]

    def readable_since(self, name: str) -> float:
        """Return the time from which the grants have allowed reading a secret or folder, or infinity if they do not."""
        path = self.deciding_path(name)
        return inf if path is None or self.levels[path] == WRITER else self.by_path[path].since

    def inside(self, folder: str) -> Iterator[str]:
        """Yield the granted paths inside of a folder, without the folder itself."""
        following = islice(self._sorted_paths, bisect_right(self._sorted_paths, folder), None)
        return takewhile(lambda path: path.startswith(folder), following)


class _Target(NamedTuple):
    """A request path, split into the mount, the endpoint (see ``V2_ENDPOINTS``) and the secret or folder."""

    point: str
    endpoint: str
    name: str
    capabilities: Mapping[str, frozenset[str]]  # by level
    holders: Sequence[MountGrants]


class _Contribution(NamedTuple):
    """What one grant allows on a request path. ``rule_path`` is only shown, and never matched."""

    source: str
    rule_path: str
    capabilities: frozenset[str]
    since: float


class Grantee(Subject, Protocol):
    @property
    def grants_by_holder(self) -> Sequence[tuple[str, tuple[KvGrant, ...]]]: ...
    @property
    def with_suspended_groups(self) -> Grantee:
        """The same user with the groups that it has lost with an auth method. Without any, this is the same object."""


def with_grants(acl: ACL, profile: Grantee | None, router: Router, denials: ACL | None = None) -> ACL:
    """Add the grants of an entity and its groups to an ACL. Without any, this returns the same ACL.

    ``denials`` has the deny rules that beat the grants, if these are more than those of ``acl``.
    """
    if profile is None or acl.is_root:
        return acl
    by_mount: dict[str, list[MountGrants]] = {}
    for holder, grants in profile.grants_by_holder:
        for mount in dict.fromkeys(grant.mount for grant in grants):
            by_mount.setdefault(mount, []).append(MountGrants(grants, mount, holder))
    return GrantsACL(acl, by_mount, router, denials) if by_mount else acl


class GrantsACL(ACL):
    """An ACL in which grants add capabilities to the policy rule that matches a path. That rule's control group
    and other restrictions still apply, and grants add nothing on a path that any ``deny`` rule matches.

    The mount is looked up for each decision, so a cached ACL stays correct when a mount is moved, replaced or upgraded.
    """

    def __init__(
        self, policies: ACL, by_mount: Mapping[str, Sequence[MountGrants]], router: Router, denials: ACL | None = None
    ) -> None:
        vars(self).update(vars(policies))  # shares the compiled rules
        self._denials = denials or policies
        self.expires_at, self.valid_from = self._denials.expires_at, self._denials.valid_from
        self._by_mount = by_mount
        self._router = router
        self._combined: RecentCache[tuple[object, ...], MergedRule] = RecentCache(_CACHE_SIZE)

    def _target(self, path: str, *, listing: bool = False) -> _Target | None:
        """Split a path into mount, endpoint and secret name. Return None if no grant can apply to it."""
        match = self._router.match(path + "/" if listing and path[-1:] != "/" else path)
        if match is None or not (holders := self._by_mount.get(match[0].entry.uuid)):
            return None
        mount, relative = match
        for endpoint, capabilities in endpoints_of(mount).items():
            if relative.startswith(endpoint):
                return _Target(mount.point, endpoint, relative[len(endpoint) :], capabilities, holders)
        return None

    @cached_property
    def _deny_rules(self) -> PathRules[MergedRule]:
        return self._denials.deny_rules()

    def _deny_rule(self, target: _Target) -> MergedRule | None:
        """Return a ``deny`` rule that matches the target, even if another rule has priority over it."""
        return self._deny_rules.find_for_list(target.point + target.endpoint + target.name)

    def _effective(self, target: _Target | None) -> tuple[_Contribution, ...]:
        """Return what grants allow on the target. Every decision that involves grants is based on this."""
        return () if target is None or self._deny_rule(target) else _contributions(target)

    @override
    def _explain_denial(self, decision: Decision, op: str, path: str) -> Decision:
        """Attribute a denial to the ``deny`` rule that blocks a grant, if there is one."""
        target = self._target(path, listing=op in _LISTINGS)
        rule = None if target is None else self._deny_rule(target)
        if target and rule and any(op in part.capabilities for part in _contributions(target)):
            decision = rule.decisions[op]
        return super()._explain_denial(decision, op, path)

    @override
    def _find_rule(self, op: str, path: str, names: Sequence[PathName] = ()) -> MergedRule | None:
        """Find the policy rule for a path, and merge in the KV grants if the rule does not grant ``op``."""
        policy = super()._find_rule(op, path, names)
        if policy is not None and op in policy.rule.capabilities:
            return policy
        target = self._target(path, listing=op in _LISTINGS)
        if target is None or not (contributions := self._effective(target)):
            return policy
        filtered = op == "scan" or (op == "list" and not _shows_all_keys(target))
        key = (policy, contributions, filtered)
        if (combined := self._combined.get(key)) is None:
            self._combined.put(key, combined := _combine(policy, contributions, filtered=filtered))
        return combined

    @override
    def kv_grant_sources(self, op: str, path: str) -> dict[str, list[str]]:
        """Return a description of each KV grant that applies to a request, mapped to the sorted capabilities that it
        adds.
        """
        target = self._target(path, listing=op in _LISTINGS)
        return (
            {contribution.source: sorted(contribution.capabilities) for contribution in _contributions(target)}
            if target
            else {}
        )

    @override
    def needs_grant_after(self, time: float, op: str, path: str) -> bool:
        policy = super()._find_rule(op, path)
        if policy is not None and op in policy.rule.capabilities:
            return False
        contributions = self._effective(self._target(path, listing=op in _LISTINGS))
        return min((part.since for part in contributions if op in part.capabilities), default=time) > time

    def _added(self, path: str) -> set[str]:
        """Return the capabilities that grants give on a path."""
        return {capability for part in self._effective(self._target(path)) for capability in part.capabilities}

    @override
    def capabilities(self, path: str, names: Sequence[PathName] = ()) -> list[str]:
        """Return the sorted capabilities on ``path`` from policies and grants together. The result is ``["deny"]`` if a
        policy denies the path or there are none.
        """
        if names:  # KV paths have none, so only policies apply
            return super().capabilities(path, names)
        policy = super()._find_rule("list" if path[-1:] == "/" else "read", path)
        policy_capabilities = _NONE if policy is None else policy.rule.capabilities
        return sorted(policy_capabilities | self._added(path)) or ["deny"]

    @override
    def _is_visible(self, path: str) -> bool:
        """Return whether policies or grants allow a path to appear in a listing: a folder requires ``list``, and a
        secret ``read``.
        """
        if super()._is_visible(path):
            return True
        target = self._target(path)
        if target is None:
            return False
        # detailed-metadata/ shows what metadata/ has, so a deny for either path hides the key.
        paths = {path, f"{target.point}metadata/{target.name}"} if target.endpoint == "detailed-metadata/" else {path}
        return all(("list" if path.endswith("/") else "read") in self.capabilities(candidate) for candidate in paths)

    @override
    def is_uniform(self, folder: str) -> bool:
        """Return whether the same policy rule and the same grant levels apply to all paths below ``folder``."""
        if not ACL.is_uniform(self._denials, folder):
            return False
        target = self._target(folder)
        if target is None:
            return not any(point.startswith(folder) for point in self._mounts())
        return all(
            grants.levels[path] == grants.level(target.name)
            for grants in target.holders
            for path in grants.inside(target.name)
        )

    @override
    def grants_under(self, prefix: str) -> bool:
        """Return whether a policy rule or a KV grant gives access to ``prefix`` or to a path below it."""
        if super().grants_under(prefix):
            return True
        target = self._target(prefix)
        if target is None or not target.name:
            return any(point.startswith(prefix) for point in self._mounts())
        return any(any(grants.inside(target.name)) for grants in target.holders)

    def _mounts(self) -> dict[str, Mount]:
        """Return the mounts in which there are grants, by their paths."""
        return {mount.point: mount for mount in self._router if mount.entry.uuid in self._by_mount}

    @override
    def resultant(self) -> dict[str, Any]:
        """Return the response for ``sys/internal/ui/resultant-acl``, including the paths and capabilities that grants
        add.
        """
        result = super().resultant()
        exact, globs = result["exact_paths"], result["glob_paths"]
        for point, mount in self._mounts().items():
            paths = {path for grants in self._by_mount[mount.entry.uuid] for path in grants.levels}
            parents = {parent for path in paths for parent in parent_folders(path)} - paths
            for endpoint in endpoints_of(mount):
                for path in paths:
                    (globs if is_folder(path) else exact).setdefault(point + endpoint + path, {})
                for parent in parents:
                    if self._added(point + endpoint + parent) == _LIST:
                        exact.setdefault(point + endpoint + parent, {})
        for rules in (exact, globs):
            for path, rule in rules.items():
                if not rule or self._added(path):
                    rule["capabilities"] = self.capabilities(path)
        return result


def _contributions(target: _Target) -> tuple[_Contribution, ...]:
    """Return what the entity and each of its groups may do with the target."""
    contributions = []
    for grants in target.holders:
        path = grants.deciding_path(target.name)
        capabilities = _NONE if path is None else target.capabilities.get(grants.levels[path], _NONE)
        if not is_folder(target.name):
            capabilities -= _LISTINGS
        if path is not None and capabilities:
            contributions.append(_contribution(target, grants, path, path + "*" * is_folder(path), capabilities))
        if is_folder(target.name) and "list" not in capabilities:
            # The folders that lead to something readable can be listed. Their other keys are filtered out.
            for inner in grants.inside(target.name):
                if "list" in target.capabilities.get(grants.levels[inner], _NONE):
                    contributions.append(_contribution(target, grants, inner, target.name, _LIST))
                    break
    return tuple(contributions)


def _contribution(
    target: _Target, grants: MountGrants, path: str, shown_path: str, capabilities: frozenset[str]
) -> _Contribution:
    """Build the record of the ``capabilities`` that the grant on ``path`` adds, with a description of that grant.
    ``shown_path`` is the rule path to report, relative to the target's endpoint.
    """
    source = f"{SOURCE_PREFIX}{grants.levels[path]} of {target.point}{path} for {grants.holder}"
    return _Contribution(source, target.point + target.endpoint + shown_path, capabilities, grants.by_path[path].since)


def _shows_all_keys(target: _Target) -> bool:
    """Return whether a list of names needs no filter, because one holder can read everything in the folder."""
    return target.endpoint != "detailed-metadata/" and any(
        grants.level(target.name) in (READER, EDITOR)
        and all(grants.levels[path] in (READER, EDITOR) for path in grants.inside(target.name))
        for grants in target.holders
    )


def _combine(policy: MergedRule | None, contributions: Sequence[_Contribution], *, filtered: bool) -> MergedRule:
    """Merge grants into the matching policy rule. They have no settings that could relax its restrictions."""
    rule = replace(_EMPTY_RULE, filter_path=_ONLY_VISIBLE_KEYS if filtered else "")
    added = tuple(
        (contribution.source, replace(rule, capabilities=contribution.capabilities)) for contribution in contributions
    )
    if policy is None:
        return MergedRule(contributions[0].rule_path, added)
    return MergedRule(policy.path, policy.rules + added)
