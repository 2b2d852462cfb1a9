"""Client count reports, in Vault's format."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ....common.clock import rfc3339
from ...mounts.layout import Namespace
from ...mounts.mounts import MountEntry
from .ledger import Group, Kind, Month, start_of

_FIELDS: Final[Mapping[Kind, str]] = {
    "entity": "entity_clients", "non-entity-token": "non_entity_clients", "pki-acme": "acme_clients",
}  # fmt: skip


class Report:
    """Builds client count reports.

    ``namespaces`` are those that the report may include, by ID, and ``origins`` are the mounts, by accessor. ``limit``
    restricts the report to that many namespaces with the most clients; 0 includes all.
    """

    def __init__(self, namespaces: Mapping[str, Namespace], origins: Mapping[str, MountEntry], limit: int = 0) -> None:
        self._namespaces, self._origins, self._limit = namespaces, origins, limit

    def for_period(self, months: Mapping[Month, Counter[Group]]) -> dict[str, Any]:
        """Build the report for consecutive months. Each client counts once in the totals."""
        first = min(months, default="")
        new = {
            month: Counter({group: count for group, count in groups.items() if group.previous_month < first})
            for month, groups in months.items()
        }
        total = sum(new.values(), Counter[Group]())
        return {
            "by_namespace": self._by_namespace(total),
            "total": counts(self._filter_visible(total)),
            "months": [self._month_entry(month, months[month], new[month]) for month in sorted(months)],
        }

    def _month_entry(self, month: Month, groups: Counter[Group], new: Counter[Group]) -> dict[str, Any]:
        entry: dict[str, Any] = {"timestamp": rfc3339(start_of(month))}
        if not groups:
            return entry | {"counts": None, "namespaces": None, "new_clients": None}
        return entry | self._breakdown(groups) | {"new_clients": self._breakdown(new)}

    def _breakdown(self, groups: Counter[Group]) -> dict[str, Any]:
        return {"counts": counts(self._filter_visible(groups)), "namespaces": self._by_namespace(groups)}

    def _filter_visible(self, groups: Counter[Group]) -> Counter[Group]:
        return Counter({group: count for group, count in groups.items() if group.namespace in self._namespaces})

    def _by_namespace(self, groups: Counter[Group]) -> list[dict[str, Any]]:
        """Break the counts down by namespace and mount, largest first, up to the namespace limit."""
        by_namespace: defaultdict[str, defaultdict[str, Counter[Group]]] = defaultdict(lambda: defaultdict(Counter))
        for group, count in self._filter_visible(groups).items():
            by_namespace[group.namespace][group.accessor][group] += count
        entries = [
            {
                "namespace_id": namespace_id,
                "namespace_path": self._namespaces[namespace_id].path,
                "counts": counts(sum(mounts.values(), Counter[Group]())),
                "mounts": _sort_by_client_count(
                    self._describe_mount(accessor) | {"counts": counts(mount_groups)}
                    for accessor, mount_groups in mounts.items()
                ),
            }
            for namespace_id, mounts in by_namespace.items()
        ]
        return _sort_by_client_count(entries)[: self._limit or None]

    def _describe_mount(self, accessor: str) -> dict[str, str]:
        """Return the path and type of a mount, or placeholders if it was deleted."""
        origin = self._origins.get(accessor)
        if origin is None:
            return {"mount_path": f'deleted mount; accessor "{accessor}"', "mount_type": "deleted mount"}
        return {"mount_path": origin.point, "mount_type": f"{origin.type}/"}


def _sort_by_client_count(parts: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(parts, key=lambda part: -part["counts"]["clients"])


def counts(groups: Counter[Group]) -> dict[str, int]:
    """Return the number of clients in total and of each kind. Caveau has no secret syncs, so that count is always 0."""
    kinds = {name: sum(n for group, n in groups.items() if group.kind == kind) for kind, name in _FIELDS.items()}
    return kinds | {"clients": groups.total(), "secret_syncs": 0}
