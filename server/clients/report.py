"""Reports about clients, in Vault's format."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ...framework.clock import rfc3339
from ..mounts.layout import Namespace
from ..mounts.mounts import MountEntry
from .ledger import Group, Kind, Month, start_of

_FIELDS: Final[Mapping[Kind, str]] = {
    "entity": "entity_clients", "non-entity-token": "non_entity_clients", "pki-acme": "acme_clients",
}  # fmt: skip


class Report:
    """``namespaces``: those of which the report may tell, by id. ``origins``: the mounts, by accessor. ``limit``: how
    many namespaces are shown, those with the most clients; 0 for all."""

    def __init__(self, namespaces: Mapping[str, Namespace], origins: Mapping[str, MountEntry], limit: int = 0) -> None:
        self._namespaces, self._origins, self._limit = namespaces, origins, limit

    def of_period(self, months: Mapping[Month, Counter[Group]]) -> dict[str, Any]:
        """The clients of successive months. Each client counts once in the totals."""
        first = min(months, default="")
        new = {
            month: Counter({group: count for group, count in groups.items() if group.before < first})
            for month, groups in months.items()
        }
        total = sum(new.values(), Counter[Group]())
        return {
            "by_namespace": self._by_namespace(total),
            "total": counts(self._visible(total)),
            "months": [self._month(month, months[month], new[month]) for month in sorted(months)],
        }

    def _month(self, month: Month, groups: Counter[Group], new: Counter[Group]) -> dict[str, Any]:
        found: dict[str, Any] = {"timestamp": rfc3339(start_of(month))}
        if not groups:
            return found | {"counts": None, "namespaces": None, "new_clients": None}
        return found | self._part(groups) | {"new_clients": self._part(new)}

    def _part(self, groups: Counter[Group]) -> dict[str, Any]:
        return {"counts": counts(self._visible(groups)), "namespaces": self._by_namespace(groups)}

    def _visible(self, groups: Counter[Group]) -> Counter[Group]:
        return Counter({group: count for group, count in groups.items() if group.namespace in self._namespaces})

    def _by_namespace(self, groups: Counter[Group]) -> list[dict[str, Any]]:
        found: defaultdict[str, defaultdict[str, Counter[Group]]] = defaultdict(lambda: defaultdict(Counter))
        for group, count in self._visible(groups).items():
            found[group.namespace][group.accessor][group] += count
        shown = [
            {
                "namespace_id": id_,
                "namespace_path": self._namespaces[id_].path,
                "counts": counts(sum(mounts.values(), Counter[Group]())),
                "mounts": _most_first(
                    self._mount(accessor) | {"counts": counts(here)} for accessor, here in mounts.items()
                ),
            }
            for id_, mounts in found.items()
        ]
        return _most_first(shown)[: self._limit or None]

    def _mount(self, accessor: str) -> dict[str, str]:
        origin = self._origins.get(accessor)
        if origin is None:
            return {"mount_path": f'deleted mount; accessor "{accessor}"', "mount_type": "deleted mount"}
        return {"mount_path": origin.point, "mount_type": f"{origin.type}/"}


def _most_first(parts: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(parts, key=lambda part: -part["counts"]["clients"])


def counts(groups: Counter[Group]) -> dict[str, int]:
    """The number of clients, together and of each kind. Caveau has no secret syncs."""
    kinds = {name: sum(n for group, n in groups.items() if group.kind == kind) for kind, name in _FIELDS.items()}
    return kinds | {"clients": groups.total(), "secret_syncs": 0}
