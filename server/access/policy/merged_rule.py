"""The merged rules for a path, from all policies of a token."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Final
from weakref import WeakValueDictionary

from ....framework.params import NoParams, Params
from ....framework.toolkit.limits import min_limit
from ....framework.wire import INT
from .control import Control
from .parameters import violation
from .parse import Parameters, Pattern, Rule

OPERATIONS: Final = frozenset({"create", "read", "update", "patch", "delete", "list", "scan"})
_WITH_PARAMETERS: Final = frozenset({"create", "read", "update", "patch"})


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a policy check.

    ``conditional`` is whether the request could be denied with other data or another wrapping TTL. ``sudo`` is whether
    the rule grants sudo; the caller knows whether the route requires it. ``path`` and ``policies`` identify the rule
    and policies behind the decision, and ``reason`` explains a denial. These are for the audit log and operators, not
    for the client. ``pagination_limit`` (0: none) is the default ``limit`` of a list request. ``filter_path`` is for
    ``ACL.visible_keys``. ``control`` has the required approvals, or None. With ``filter_before_paging``, ``after`` and
    ``limit`` apply to the filtered list, because otherwise the boundaries of pages would reveal the hidden keys.
    ``templated`` is whether only rules with an identity template allow the operation. ``lacks_capability`` is whether
    the rule does not grant the operation at all, as opposed to restricting it. ``rules`` constrain the parameters.
    """

    allowed: bool
    root: bool = False
    conditional: bool = False
    sudo: bool = False
    path: str = ""
    policies: tuple[str, ...] = ()
    reason: str = ""
    pagination_limit: int = 0
    filter_path: str = ""
    control: Control | None = None
    filter_before_paging: bool = False
    templated: bool = False
    lacks_capability: bool = False
    rules: tuple[Rule, ...] = field(default=(), compare=False, repr=False)


class MergedRule:
    """The rules for a path, each with the name of its policy. They are only merged to one ``rule`` when a request needs
    it, since most rules of a large policy are never needed."""

    def __init__(self, path: str, rules: tuple[tuple[str, Rule], ...]) -> None:
        self.path = path
        self.rules = rules

    def grants_anything(self) -> bool:
        """Return whether any operation is allowed, without merging the rules."""
        capabilities = {capability for _, rule in self.rules for capability in rule.capabilities}
        return bool(capabilities) and "deny" not in capabilities

    @cached_property
    def rule(self) -> Rule:
        return _merge_rules([rule for _, rule in self.rules])

    @cached_property
    def conditional(self) -> bool:
        """Whether the rule constrains parameters, response wrapping or pagination. See ``denial_reason``."""
        rule = self.rule
        return bool(
            rule.allowed or rule.denied or rule.required or rule.min_wrapping_ttl or rule.max_wrapping_ttl
            or rule.pagination_limit
        )  # fmt: skip

    @cached_property
    def decisions(self) -> Mapping[str, Decision]:
        """The decision for each operation, regardless of its parameters."""
        return {operation: self._decision(operation) for operation in OPERATIONS}

    def _decision(self, operation: str) -> Decision:
        """Return whether the rule's capabilities allow ``operation``, with the deciding policies and constraints."""
        rule, is_listing = self.rule, operation in ("list", "scan")
        allowed = operation in rule.capabilities
        decisive, sources = operation if allowed else "deny", self.sources()
        return Decision(
            allowed=allowed,
            conditional=self.conditional,
            sudo="sudo" in rule.capabilities,
            path=self.path,
            policies=tuple(name for name, capabilities in sources.items() if decisive in capabilities)
            or tuple(sources),
            reason="" if allowed else f"the rule does not grant {operation}",
            lacks_capability=not allowed,
            rules=(rule,),
            pagination_limit=rule.pagination_limit if is_listing else 0,
            filter_path=rule.filter_path if is_listing else "",
            control=_control(rule, operation) if allowed else None,
            templated=allowed and all("{{" in each.path for _, each in self.rules if operation in each.capabilities),
        )

    def sources(self) -> dict[str, set[str]]:
        """Return the capabilities that each policy contributes."""
        by_policy: dict[str, set[str]] = {}
        for policy, rule in self.rules:
            by_policy.setdefault(policy, set()).update(rule.capabilities)
        return by_policy

    def denial_reason(
        self, operation: str, data: Mapping[str, Any], wrap_ttl: float | None, params: type[Params] = NoParams
    ) -> str:
        """Return why a granted operation is denied because of its parameters or wrapping, or an empty string.

        The reason never contains values from ``data``. ``params`` declares their types.
        """
        if self.rule.max_wrapping_ttl and (wrap_ttl is None or wrap_ttl > self.rule.max_wrapping_ttl):
            return "the response must be wrapped, for no longer than the rule's max_wrapping_ttl"
        if self.rule.min_wrapping_ttl and (wrap_ttl is None or wrap_ttl < self.rule.min_wrapping_ttl):
            return "the response must be wrapped, for no less than the rule's min_wrapping_ttl"
        if operation in _WITH_PARAMETERS:
            return violation(self.rule, data, params)
        if self.rule.pagination_limit and operation == "list":
            return self._check_limit(data.get("limit"))
        return ""

    def _check_limit(self, requested: object) -> str:
        """Check a requested list limit against ``pagination_limit``. Return the violation, or an empty string."""
        try:
            limit = INT.parse(requested or 0)
        except ValueError:
            return ""  # the route reports this error
        return "" if 0 <= limit <= self.rule.pagination_limit else "limit is above the rule's pagination_limit"


_shared: WeakValueDictionary[tuple[object, ...], MergedRule] = WeakValueDictionary()


def intern_merged_rule(path: str, rules: tuple[tuple[str, Rule], ...]) -> MergedRule:
    """Return the shared ``MergedRule`` for ``path`` and its ``rules``.

    The ACLs of many entities have most paths in common, so equal instances are interned, keyed by the ``id`` of their
    rules. Each instance references its rules, so that no other object can reuse those IDs.
    """
    parts: list[object] = [path]
    for name, rule in rules:
        parts += name, id(rule)
    merged = _shared.get(key := tuple(parts))
    if merged is None:
        merged = _shared[key] = MergedRule(path, rules)
    return merged


def _merge_rules(rules: Sequence[Rule]) -> Rule:
    """Merge rules for the same path. Capabilities accumulate, deny overrides all others, and the lowest limit
    applies.
    """
    capabilities = frozenset(capability for rule in rules for capability in rule.capabilities)
    return replace(
        rules[0],
        capabilities=capabilities if capabilities and "deny" not in capabilities else frozenset({"deny"}),
        allowed=_merge_parameters(rule.allowed for rule in rules),
        denied=_merge_parameters(rule.denied for rule in rules),
        required=tuple(dict.fromkeys(name for rule in rules for name in rule.required)),
        min_wrapping_ttl=min_limit(*(rule.min_wrapping_ttl for rule in rules)),
        max_wrapping_ttl=min_limit(*(rule.max_wrapping_ttl for rule in rules)),
        pagination_limit=min_limit(*(rule.pagination_limit for rule in rules)),
        filter_path=next((rule.filter_path for rule in rules if rule.filter_path), ""),
        factors=tuple(dict.fromkeys(factor for rule in rules for factor in rule.factors)),
        control_ttl=min_limit(*(rule.control_ttl for rule in rules)),
        event_types=tuple(
            event_type for rule in rules if "subscribe" in rule.capabilities for event_type in rule.event_types
        ),
    )


def _merge_parameters(constraints: Iterable[Parameters]) -> Parameters:
    """Merge parameter constraints. An empty list of values means any value, and overrides other lists."""
    merged: dict[str, tuple[Pattern, ...]] = {}
    for parameters in constraints:
        for name, values in parameters.items():
            previous = merged.get(name)
            merged[name] = values if previous is None else (*previous, *values) if previous and values else ()
    return merged


def _control(rule: Rule, operation: str) -> Control | None:
    factors = tuple(factor for factor in rule.factors if not factor.capabilities or operation in factor.capabilities)
    sudo = tuple(factor for factor in rule.factors if "sudo" in factor.capabilities)
    return Control(factors, sudo, rule.control_ttl) if factors or sudo else None
