"""What a token can do with a KV secret, in terms that can be compared between paths, mounts and KV versions."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ...access.policy import ACL
from ...access.policy.kv_grants import Endpoints, is_folder
from ...access.policy.merged_rule import MergedRule

_NAME_ENDPOINTS: Final = ("", "metadata/")  # which list names in KV version 1 and 2

Conditions = frozenset[tuple[str, str]]
"""What a request must satisfy, as pairs of a setting and its value. Fewer conditions mean more access."""


class Ability(NamedTuple):
    """An operation on an endpoint, and the grant levels that allow it.

    For a listing, the ability is to see a name in its parent folder.
    """

    endpoint: str
    op: str
    levels: frozenset[str]

    @property
    def is_listing(self) -> bool:
        return self.op in ("list", "scan")

    def conditions(self, acl: ACL, point: str, name: str) -> Conditions | None:
        """Return the conditions under which ``acl`` gives this ability for a secret or folder, or None if it does not.

        ``point`` is the path of the mount.
        """
        key_start = name.removesuffix("/").rfind("/") + 1
        path = point + self.endpoint + (name[:key_start] if self.is_listing else name)
        merged = acl.rule_for(self.op, path)
        if merged is None or self.op not in merged.rule.capabilities or (is_folder(name) and not self.is_listing):
            return None
        filter_path = merged.rule.filter_path
        if self.is_listing and filter_path and not acl.visible_keys(filter_path, path, [name[key_start:]]):
            return None
        return frozenset(self._settings(merged))

    def _settings(self, merged: MergedRule) -> Iterator[tuple[str, str]]:
        rule = merged.rule
        settings: dict[str, object] = {"min_ttl": rule.min_wrapping_ttl, "max_ttl": rule.max_wrapping_ttl}
        if self.is_listing:
            settings["limit"] = rule.pagination_limit
        elif self.op != "delete":  # which has no parameters
            settings["allowed"] = sorted(rule.allowed.items())
            yield from (("denied", repr(item)) for item in rule.denied.items())
            yield from (("required", name) for name in rule.required)
        yield from ((name, repr(value)) for name, value in settings.items() if value)
        factors = (factor for factor in rule.factors if not factor.capabilities or self.op in factor.capabilities)
        yield from (("factor", repr(factor)) for factor in factors)

    def equivalents(self, others: Iterable[Ability]) -> list[Ability]:
        """Return those of ``others`` that together serve the same purpose, for an ability that is not among them."""
        if self.is_listing:
            return [other for other in others if other.op == "list" and other.endpoint in _NAME_ENDPOINTS]
        return [other for other in others if other.levels == self.levels and not other.is_listing]


def abilities_of(endpoints: Endpoints) -> list[Ability]:
    """Return all abilities in a mount. No grant allows subscribing to events, but a policy can."""
    return [
        Ability(endpoint, op, frozenset(level for level, ops in by_level.items() if op in ops))
        for endpoint, by_level in endpoints.items()
        for op in sorted({"subscribe"}.union(*by_level.values()))
    ]


def is_within(conditions: Conditions, other: Conditions | None) -> bool:
    """Return whether access under ``conditions`` allows nothing that access under ``other`` does not."""
    return other is not None and other <= conditions
