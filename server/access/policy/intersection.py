"""The ACL of a user who has lost groups with their auth method."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any, override

from ....framework.routes import Route
from ....framework.toolkit.limits import min_limit
from ...mounts.path_names import PathName
from .acl import ACL
from .control import Control
from .merged_rule import Decision, MergedRule
from .paths import PathRules


class IntersectionACL(ACL):
    """Allows only what both ACLs allow, with the restrictions of both.

    ``current`` lacks the suspended groups, and ``former`` has them. Their rules cannot be merged instead, because
    a rule may allow one thing and restrict another, also by merely overriding a wider rule.
    """

    def __init__(self, current: ACL, former: ACL) -> None:
        vars(self).update(vars(current))
        self._current, self._former = self._both = current, former
        self.expires_at = min((acl.expires_at for acl in self._both if acl.expires_at is not None), default=None)
        self.valid_from = max((acl.valid_from for acl in self._both if acl.valid_from is not None), default=None)

    @override
    def allow(self, op: str, path: str, **request: Any) -> Decision:
        return _intersect(*(acl.allow(op, path, **request) for acl in self._both))

    @override
    def decide(self, op: str, path: str, route: Route | None, **request: Any) -> Decision:
        return _intersect(*(acl.decide(op, path, route, **request) for acl in self._both))

    @override
    def decide_without_body(self, op: str, path: str, route: Route, names: Sequence[PathName] = ()) -> Decision:
        return _intersect(*(acl.decide_without_body(op, path, route, names) for acl in self._both))

    @override
    def capabilities(self, path: str, names: Sequence[PathName] = ()) -> list[str]:
        former = self._former.capabilities(path, names)
        return [name for name in self._current.capabilities(path, names) if name in former] or ["deny"]

    @override
    def may_subscribe(self, path: str, event_type: str, **options: Any) -> bool:
        return all(acl.may_subscribe(path, event_type, **options) for acl in self._both)

    @override
    def visible_keys(self, filter_path: str, path: str, keys: Iterable[str]) -> list[str]:
        return self._former.visible_keys(filter_path, path, self._current.visible_keys(filter_path, path, keys))

    @override
    def is_uniform(self, folder: str) -> bool:
        return all(acl.is_uniform(folder) for acl in self._both)

    @override
    def deny_rules(self) -> PathRules[MergedRule]:
        return self._former.deny_rules()

    @override
    def grants_under(self, prefix: str) -> bool:
        return all(acl.grants_under(prefix) for acl in self._both)

    @override
    def kv_grant_sources(self, op: str, path: str) -> dict[str, list[str]]:
        return self._current.kv_grant_sources(op, path)

    @override
    def needs_grant_after(self, time: float, op: str, path: str) -> bool:
        return any(acl.needs_grant_after(time, op, path) for acl in self._both)

    @override
    def resultant(self) -> dict[str, Any]:
        return self._current.resultant()


def _intersect(current: Decision, former: Decision) -> Decision:
    if not (current.allowed and former.allowed):
        return former if current.allowed else current
    if len({current.filter_path, former.filter_path} - {""}) > 1:
        return replace(former, allowed=False, reason="the rule of a suspended group has another list filter")
    controls = [decision.control for decision in (current, former) if decision.control is not None]
    control = Control(
        tuple(dict.fromkeys(factor for each in controls for factor in each.factors)),
        tuple(dict.fromkeys(factor for each in controls for factor in each.sudo)),
        min_limit(0, *(each.ttl for each in controls)),
    )
    return replace(
        current,
        conditional=current.conditional or former.conditional,
        sudo=current.sudo and former.sudo,
        pagination_limit=min_limit(current.pagination_limit, former.pagination_limit),
        filter_path=current.filter_path or former.filter_path,
        control=control if controls else None,
        rules=current.rules + former.rules,
    )
