"""Access control lists: the compiled policies of a token, which are evaluated for every request."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from ....common.formats.globs import matches
from ....common.records import record_class
from ....framework.params import NoParams, Params
from ....framework.recent_cache import SHORT_IDLE_SECONDS, RecentCache
from ....framework.routes import Route
from ...mounts.path_names import PathName
from .merged_rule import Decision, MergedRule, intern_merged_rule
from .parse import Policy, Rule
from .paths import PathRules, can_override, has_wild_segment, normalize_slashes, specificity
from .respelled import RespelledRules
from .restrictions import restricts
from .templating import fill_filter_path, render_rule

if TYPE_CHECKING:
    from .subject import Subject

_CACHE_SIZE: Final = 2048
_MAX_CACHED_PATH_LENGTH: Final = 256
_ROOT: Final = Decision(allowed=True, root=True, sudo=True, policies=("root",))
_NO_RULE: Final = Decision(allowed=False, reason="no rule for this path")
_UNKNOWN: Final = Decision(allowed=False, reason="unknown operation")
_WRITES: Final = frozenset({"create", "update", "patch", "delete"})
_CAPABILITY_ORDER: Final = ("create", "delete", "list", "read", "sudo", "update", "patch", "scan", "recover",
                        "subscribe", "deny")  # fmt: skip


@record_class(frozen=True, slots=True)
class BlockedRule:
    """A rule that is blocked because one of its template values contains ``char``. ``path`` is the rendered path."""

    policy: str
    rule: Rule
    path: str
    char: str

    def explain(self, subject: str = "") -> str:
        """Explain why the rule does not apply to ``subject``, without revealing the template value."""
        suffix = f" to {subject}" if subject else ""
        return (
            f'the rule "{self.rule.path}" of policy "{self.policy}" does not apply{suffix}, because the value of its'
            f' template contains "{self.char}"'
        )


class ACL:
    """The compiled rules of a token's ``policies``. The ``root`` policy allows everything.

    ``now`` is in seconds since the epoch. Expired policies and rules are ignored. ``expires_at`` is when the next one
    expires, and with it this ACL (None for never).

    ``blocked`` lists the rules that a template value would widen. They grant nothing, and their intended path is
    denied, because otherwise a restriction could be lost. A ``deny`` rule is never blocked.
    """

    def __init__(self, policies: Iterable[Policy], identity: Subject | None = None, *, now: float) -> None:
        self.expires_at: float | None = None
        self.valid_from: float | None = None  # when the last of the ignored policies and rules expired
        self.blocked: list[BlockedRule] = []
        rules: dict[str, list[tuple[str, Rule]]] = {}
        denied: dict[tuple[str, bool], MergedRule] = {}
        denied_patterns: dict[str, MergedRule] = {}
        restricting_patterns, is_root = set[str](), False
        for policy in policies:
            if not self._track_expiration(policy.expiration, now):
                continue
            is_root = is_root or policy.name == "root"
            for rule in policy.rules:
                path: str | None = rule.path
                if rule.expiration is not None and not self._track_expiration(rule.expiration, now):
                    continue
                if "{{" in rule.path:
                    rendered = render_rule(rule.path, identity, slashes=policy.template_slashes,
                                        wildcards=policy.template_wildcards)  # fmt: skip
                    path, char = rendered or (None, "")
                    if path is not None and char:
                        denial = ((policy.name, replace(rule, capabilities=frozenset({"deny"}))),)
                        prefix = rule.path.endswith("*")
                        denied[path[:-1] if prefix else path, prefix] = MergedRule(path, denial)
                        # A literal path cannot express a ``+`` that the policy's author wrote, so that needs a
                        # pattern too. The template's value may widen it, which only denies more. A ``*`` from the
                        # value would also lower its priority, so a ``+`` stands in for that segment.
                        if has_wild_segment(rule.path):
                            pattern = path if prefix or path[-1] != "*" else path.rpartition("/")[0] + "/+"
                            denied_patterns[pattern] = MergedRule(pattern, denial)
                            restricting_patterns.update([pattern] * restricts(rule))
                        if "deny" not in rule.capabilities:
                            self.blocked.append(BlockedRule(policy.name, rule, path, char))
                            continue
                if path is not None:
                    rules.setdefault(path, []).append((policy.name, rule))
        merged = {path: intern_merged_rule(path, tuple(path_rules)) for path, path_rules in rules.items()}
        # A rule that only allows something restricts nothing but the rules that it overrides. Without such a rule,
        # denying its pattern would needlessly block KV grants.
        patterns = {
            pattern: denial_rule
            for pattern, denial_rule in denied_patterns.items()
            if pattern in restricting_patterns or any(can_override(pattern, other) for other in merged)
        }
        self.is_root: Final = is_root
        self._rules = PathRules(patterns | merged, denied)
        self._blocked_denials = denied
        self._blocked_rules = PathRules({blocked.path: blocked for blocked in self.blocked}) if self.blocked else None
        self._respelled = RespelledRules(self._rules)
        self._rule_cache: RecentCache[str, MergedRule] = RecentCache(_CACHE_SIZE, SHORT_IDLE_SECONDS)

    def deny_rules(self) -> PathRules[MergedRule]:
        """Index only the rules that deny, so that no other rule takes priority over them."""
        rules = self._rules
        merged = (*rules.exact.values(), *rules.prefixes.values(), *rules.wild.values())
        blocked = {*self._blocked_denials.values()}  # their paths are literal
        denials = {rule.path: rule for rule in merged if not rule.grants_anything() and rule not in blocked}
        return PathRules(denials, self._blocked_denials)

    def _track_expiration(self, until: float | None, now: float) -> bool:
        """Return whether something that expires at ``until`` is still valid, and if so, update ``expires_at``."""
        if until is not None:
            if until <= now:
                self.valid_from = max(until, self.valid_from or until)
                return False
            self.expires_at = min(until, self.expires_at or until)
        return True

    def allow(
        self, op: str, path: str, *, data: Mapping[str, Any] | None = None, wrap_ttl: float | None = None
    ) -> Decision:
        """Decide whether ``op`` (create, read, update, patch, delete, list, scan) is allowed on ``path``.

        ``data`` holds the body and query parameters. ``wrap_ttl`` is the value of X-Vault-Wrap-TTL in seconds, or None
        without that header. For list and scan, a missing trailing slash is added.
        """
        if self.is_root:
            return _ROOT
        return self._evaluate(self._find_rule(op, path), op, path, data, wrap_ttl)

    def rule_for(self, op: str, path: str) -> MergedRule | None:
        """Return the rule that decides ``op`` on a path without case-insensitive names, such as that of a secret."""
        return self._find_rule(op, path)

    def _find_rule(self, op: str, path: str, names: Sequence[PathName] = ()) -> MergedRule | None:
        """Find the rule for a canonical path. A rule for any spelling of its ``names`` applies."""
        if names and not any(name.case_sensitive for name in names):
            return self._respelled.find(op, path, names)
        if op in ("list", "scan"):
            return self._rules.find_for_list(path if path.endswith("/") else path + "/")
        if (merged := self._rule_cache.get(path)) is None:
            merged = self._rules.find(path)
            if merged is not None and len(path) <= _MAX_CACHED_PATH_LENGTH:
                self._rule_cache.put(path, merged)
        return merged

    def _evaluate(
        self,
        merged: MergedRule | None,
        op: str,
        path: str,
        data: Mapping[str, Any] | None,
        wrap_ttl: float | None,
        params: type[Params] = NoParams,
    ) -> Decision:
        """Evaluate a request against the rule that matches it, including its parameter and wrapping constraints."""
        decision = _NO_RULE if merged is None else merged.decisions.get(op, _UNKNOWN)
        if merged is None or not decision.allowed:
            return self._explain_denial(decision, op, path)
        if merged.conditional and (reason := merged.denial_reason(op, data or {}, wrap_ttl, params)):
            return replace(decision, allowed=False, reason=reason)
        return decision

    def _explain_denial(self, decision: Decision, op: str, path: str) -> Decision:
        """Add to a denial's reason the blocked rule that would have allowed the operation, if there is one."""
        blocked = self.blocked_rule(op, path)
        return decision if blocked is None else replace(decision, reason=f"{decision.reason}; {blocked.explain()}")

    def blocked_rule(self, op: str, path: str) -> BlockedRule | None:
        """Return the blocked rule that would allow ``op`` on ``path``, if any."""
        if self._blocked_rules is None:
            return None
        blocked = self._blocked_rules.find_for_list(path + "/" if op in ("list", "scan") and path[-1:] != "/" else path)
        return blocked if blocked is not None and op in blocked.rule.capabilities else None

    def decide(
        self,
        op: str,
        path: str,
        route: Route | None,
        *,
        names: Sequence[PathName] = (),
        data: Mapping[str, Any] | None = None,
        wrap_ttl: float | None = None,
    ) -> Decision:
        """Decide a request to ``route`` (None if there is none), like ``allow``.

        The route may require sudo, or be open to every token that has no rule for it. ``path`` is canonical and
        contains ``names``; see ``ResolvedPath``.
        """
        if self.is_root:
            return _ROOT
        merged = self._find_rule(op, path, names)
        if route is None:
            return self._evaluate(merged, op, path, data, wrap_ttl)
        if route.any_token and self._is_unrelated(merged, op, path, route):
            return _apply_route_settings(_NO_RULE, route)
        decision = self._evaluate(merged, op, path, data, wrap_ttl, route.params)
        if decision.allowed and (names or "//" in path or path[-1:] == "/"):
            for similar in self._similar_rules(op, path, names):
                if decision.allowed and similar is not None and specificity(similar.path) > specificity(decision.path):
                    decision = self._evaluate(similar, op, path, data, wrap_ttl, route.params)
        return _apply_route_settings(decision, route)

    def _is_unrelated(self, merged: MergedRule | None, op: str, path: str, route: Route) -> bool:
        """Return whether a rule matches a route that needs no rule only by accident.

        A rule that grants something else on a parent, such as ``read`` on ``identity/*``, must not take away the
        routes for the caller's own account. A ``deny`` does, and so does a rule that is written for ``self``.
        """
        if merged is None:
            return False
        if route.only_explains:
            return merged.path != path and merged.grants_anything()
        return (
            route.own_account
            and "/self" not in merged.path
            and op not in merged.rule.capabilities
            and self.deny_rules().find(path) is None
        )

    def _similar_rules(self, op: str, path: str, names: Sequence[PathName]) -> Iterator[MergedRule | None]:
        """Find the rules for paths that another system may treat as the same, although the server does not.

        An external plugin may ignore repeated slashes, and an LDAP directory ignores letter case even if the mount does
        not. Such a rule decides if it is more specific, but only about a request that is allowed by its own rule.
        """
        if (normalized := normalize_slashes(path, folder=op in ("list", "scan"))) != path:
            yield self._rules.find_for_list(normalized)
        if any(name.case_sensitive for name in names):
            yield self._respelled.find(op, path, names)

    def decide_without_body(self, op: str, path: str, route: Route, names: Sequence[PathName] = ()) -> Decision:
        """Decide, before the parameters are known, whether the request could be allowed. See ``decide``."""
        if self.is_root:
            return _ROOT
        merged = self._find_rule(op, path, names)
        if route.any_token and self._is_unrelated(merged, op, path, route):
            merged = None
        decision = _NO_RULE if merged is None else merged.decisions.get(op, _UNKNOWN)
        return _apply_route_settings(decision if decision.allowed else self._explain_denial(decision, op, path), route)

    def always_allows(self, op: str, path: str) -> bool:
        """Return whether ``op`` is allowed on ``path`` with any parameters, and without control group approval."""
        decision = self.allow(op, path)
        return decision.allowed and not decision.conditional and decision.control is None

    def sources(self, path: str) -> dict[str, list[str]]:
        """Return the capabilities that each policy contributes to the rule with this path (as in ``Decision.path``)."""
        merged = self._rules.get(path)
        return (
            {}
            if merged is None
            else {name: sorted(capabilities) for name, capabilities in sorted(merged.sources().items())}
        )

    def needs_grant_after(self, time: float, op: str, path: str) -> bool:
        """Return whether only KV grants that were created after ``time`` give the capability ``op`` on a path."""
        return False

    def kv_grant_sources(self, op: str, path: str) -> dict[str, list[str]]:
        """Return the KV grants that apply to a request path, with their capabilities. See ``GrantsACL``."""
        return {}

    def has_exact_rule(self, path: str) -> bool:
        """Return whether there is a rule for exactly this path, without a wildcard."""
        return path in self._rules.exact

    def is_uniform(self, folder: str) -> bool:
        """Return whether the same rule applies to all paths that start with ``folder``."""
        return self.is_root or next(self._rules.partially_matching_prefix(folder), None) is None

    def capabilities(self, path: str, names: Sequence[PathName] = ()) -> list[str]:
        """Return the sorted capabilities on ``path``: ``["root"]`` for a root token, and ``["deny"]`` if there are
        none.
        """
        if self.is_root:
            return ["root"]
        is_directory = path[-1:] == "/"
        merged = self._find_rule("list" if is_directory else "read", path, names)
        parts = [frozenset[str]() if merged is None else merged.rule.capabilities - {"deny"}]
        if names and not is_directory:  # a rule with a trailing slash applies to some operations only
            parts[0] -= _WRITES
            parts += [
                merged.rule.capabilities & {op, "sudo"}
                for op in _WRITES
                if (merged := self._find_rule(op, path, names)) is not None and op in merged.rule.capabilities
            ]
        # The list cannot say to which operations sudo applies, so it must apply to all of them.
        lacks_sudo = any(part and "sudo" not in part for part in parts)
        return sorted({name for part in parts for name in part if name != "sudo" or not lacks_sudo}) or ["deny"]

    def may_subscribe(self, path: str, event_type: str, *, names: Sequence[PathName] = (), sudo: bool = False) -> bool:
        """Return whether the token may receive events of this type for ``path``. With ``sudo``, it also needs sudo.

        It may not if listing the path requires control group approval, or if the rule's list filter hides it. As for a
        request, a rule for any spelling of the ``names`` in the path applies.
        """
        if self.is_root:
            return True
        merged = self._find_rule("read", path, names)
        # as for requests, a rule for the path with normalized slashes also applies
        if merged is not None and "//" in path:
            normalized = self._rules.find(normalize_slashes(path, folder=False))
            if normalized is not None and specificity(normalized.path) > specificity(merged.path):
                merged = normalized
        needed = {"list", "subscribe", "sudo"} if sudo else {"list", "subscribe"}
        if merged is None or not needed <= merged.rule.capabilities or not matches(event_type, merged.rule.event_types):
            return False
        if any(not factor.capabilities or not needed.isdisjoint(factor.capabilities) for factor in merged.rule.factors):
            return False
        folder, slash, key = path.rpartition("/")
        template = merged.rule.filter_path
        return not template or self._is_visible(fill_filter_path(template, folder + slash, key))

    def has_event_rule(self) -> bool:
        """Return whether any rule lists event types to subscribe to. Without one, the token receives no events."""
        return self.is_root or any(merged.rule.event_types for merged in self._rules.matching_prefix(""))

    def grants_under(self, prefix: str) -> bool:
        """Return whether any rule grants a capability on ``prefix`` or on a path below it.

        Use this to decide whether to show a mount. A more specific deny rule may still override the rule.
        """
        if self.is_root or self.capabilities(prefix) != ["deny"]:
            return True
        return any(merged.grants_anything() for merged in self._rules.matching_prefix(prefix))

    def visible_keys(self, filter_path: str, path: str, keys: Iterable[str]) -> list[str]:
        """Return the ``keys`` listed at ``path`` that pass a rule's ``filter_path`` (see ``Decision``).

        A key that ends in a slash requires ``list`` on its path. Other keys require ``read``.
        """
        folder = path if path.endswith("/") else path + "/"
        return [key for key in keys if self._is_visible(fill_filter_path(filter_path, folder, key))]

    def _is_visible(self, path: str) -> bool:
        """Return whether a listed path is visible: a folder requires ``list``, and anything else ``read``."""
        if path.endswith("/"):
            needed, merged = "list", self._rules.find_for_list(path)
        else:
            needed, merged = "read", self._rules.find(path)
        return merged is not None and needed in merged.rule.capabilities

    def resultant(self) -> dict[str, Any]:
        """Return the response for ``sys/internal/ui/resultant-acl``. As in Vault, it omits paths with ``+``."""
        if self.is_root:
            return {"root": True}
        return {
            "exact_paths": {path: _format_rule(merged.rule) for path, merged in sorted(self._rules.exact.items())},
            "glob_paths": {path: _format_rule(merged.rule) for path, merged in sorted(self._rules.prefixes.items())},
            "root": False,
        }


def _apply_route_settings(decision: Decision, route: Route) -> Decision:
    if route.any_token and not decision.path:  # there is no rule
        decision = replace(decision, allowed=True)
    if route.sudo and decision.allowed and not decision.sudo:
        return replace(decision, allowed=False, reason="the path requires sudo, which the rule does not grant")
    return decision


def _format_rule(rule: Rule) -> dict[str, Any]:
    """Format a rule for ``sys/internal/ui/resultant-acl``."""
    data: dict[str, Any] = {
        "capabilities": [capability for capability in _CAPABILITY_ORDER if capability in rule.capabilities]
    }
    if "deny" in rule.capabilities:
        return data
    fields = {
        "allowed_parameters": {name: list(values) for name, values in rule.allowed.items()},
        "denied_parameters": {name: list(values) for name, values in rule.denied.items()},
        "required_parameters": list(rule.required),
        "min_wrapping_ttl": int(rule.min_wrapping_ttl),
        "max_wrapping_ttl": int(rule.max_wrapping_ttl),
    }
    return data | {name: value for name, value in fields.items() if value}
