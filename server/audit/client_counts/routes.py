"""``sys/internal/counters/activity`` and ``sys/internal/counters/config``: client count reports and their settings."""

import csv
import io
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Annotated, Any, Final

import orjson

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest
from ....framework import Field, NoParams, Params, Response, read, update
from ....framework.wire import INT, MOMENT
from ...access.namespaces.routing import RoutingTable
from ...access.requests.area import Area
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import is_allowed_in_namespace
from ...config.settings import Setting
from ...identity.store.records import Entity
from ...mounts.layout import ROOT, Namespace
from ...mounts.mounts import MountEntry
from ...mounts.route_groups import RouteGroup
from . import ledger
from .config import CHOICES, CONFIG_KEY, ClientCounting
from .counter import ClientCounter
from .ledger import Client, Group, Month, add_months, month_of, start_of
from .report import Report

_MAX_RETENTION_MONTHS: Final = 60
_EARLIEST_MONTH: Final = "0001-01"
_MONTHLY_PATH: Final = "sys/internal/counters/activity/monthly"
_CSV_COLUMNS: Final = (
    "entity_name", "entity_alias_name", "client_id", "client_type", "local_entity_alias", "namespace_id",
    "namespace_path", "mount_accessor", "mount_path", "mount_type", "token_creation_time", "client_first_used_time",
)  # fmt: skip
_NAME_COLUMNS: Final = ("entity_name", "entity_alias_name")
_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")

Row = dict[str, Any]


class PeriodParams(Params):
    start_time: Annotated[
        float | None, Field("Any time in the first month of the report. Defaults to all months.", MOMENT)
    ] = None
    end_time: Annotated[float | None, Field("Any time in the last month of the report.", MOMENT)] = None


class ActivityParams(PeriodParams):
    limit_namespaces: Annotated[int, Field("Show only this many namespaces, those with the most clients.")] = 0
    current_billing_period: Annotated[bool, Field("Accepted for older clients; ignored.", deprecated=True)] = False


class CountingParams(Params):
    enabled: Annotated[
        str, Field("Whether to count clients: enable, disable, or default, which is the same as disable.")
    ] = ""
    retention_months: Annotated[
        int | None, Field("Number of months of client counts to retain; 0 deletes all counts.", INT)
    ] = None
    default_report_months: Annotated[int, Field("Accepted for older clients; ignored.", deprecated=True)] = 0


class ExportParams(PeriodParams):
    format: Annotated[str, Field("Export format: json (one object per line) or csv.")] = "json"


class ClientCountingRoutes(RouteGroup):
    """Client counts. A client is an entity or, for tokens without one, a combination of policies."""

    area: Area
    setting: Setting[ClientCounting]
    counter: Callable[[], ClientCounter | None]
    routing: RoutingTable
    routing_of: Callable[[Namespace], Awaitable[RoutingTable]]
    entity_and_group_ids: Callable[[Namespace, str], Awaitable[tuple[Entity | None, list[str]]]]

    @read("internal/counters/activity", in_namespaces=True)
    async def count_clients(self, req: CoreRequest, p: ActivityParams) -> Response:
        """Count the clients of past months, in this namespace and its descendants.

        Each client counts once, regardless of how often and in how many of these months it was active.
        """
        start = start_of(_EARLIEST_MONTH) if p.start_time is None else start_of(month_of(p.start_time))
        last, warnings = self._current_month if p.end_time is None else month_of(p.end_time), []
        if p.start_time is not None and p.end_time is not None:
            _check_order(p.start_time, p.end_time)
        if last >= self._current_month:
            last = add_months(self._current_month, -1)
            warnings = [
                "The current month is not complete, so the report excludes it. Its counts are available at "
                f"{_MONTHLY_PATH}."
            ]
        await self._flush_client_counts()
        stored_months = [month for month in await ledger.months(self.area.of(req)) if month_of(start) <= month <= last]
        months, month = {}, min(stored_months, default="")
        while stored_months and month <= last:
            months[month] = await ledger.read(self.area.of(req), month)
            month = add_months(month, 1)
        report = await self._build_report(req, months.values(), max(0, p.limit_namespaces))
        period = {"start_time": rfc3339(start), "end_time": rfc3339(start_of(add_months(last, 1)) - 1)}
        return Response(data=report.for_period(months) | period, warnings=warnings)

    @read("internal/counters/activity/monthly", in_namespaces=True)
    async def count_clients_of_this_month(self, req: CoreRequest, p: NoParams) -> dict[str, Any] | None:
        """Count the clients of the current month, in this namespace and its descendants."""
        if not self.setting.value.is_enabled:
            return None
        await self._flush_client_counts()
        groups = await ledger.read(self.area.of(req), self._current_month)
        report = (await self._build_report(req, [groups])).for_period({self._current_month: groups} if groups else {})
        return {"by_namespace": report["by_namespace"], "months": report["months"], **report["total"]}

    @read("internal/counters/activity/export", sudo=True, in_namespaces=True)
    async def export_clients(self, req: CoreRequest, p: ExportParams) -> Response | None:
        """Export all clients of a period, with the time at which each was first seen.

        A child namespace is included only if you may use the same endpoint there.
        """
        if p.format not in _FORMATS:
            raise InvalidRequest(f"invalid format: use one of {', '.join(_FORMATS)}")
        end = self.clock.time() if p.end_time is None else p.end_time
        start = start_of(_EARLIEST_MONTH) if p.start_time is None else p.start_time
        _check_order(start, end)
        await self._flush_client_counts()
        if not any(month_of(start) <= month <= month_of(end) for month in await ledger.months(self.area.of(req))):
            return None
        content_type, write = _FORMATS[p.format]
        name = f"activity_export_{max(0, int(start))}_to_{int(end)}.{p.format}"
        return Response(
            stream=write(self._export_rows(req, month_of(start), month_of(end))),
            headers={"Content-Type": content_type, "Content-Disposition": f'attachment; filename="{name}"'},
        )

    @read("internal/counters/config")
    async def read_client_counting(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read whether client counting is enabled, and how long the counts are retained."""
        config, months = self.setting.value, await ledger.months(self.area.of(req))
        return {
            "billing_start_timestamp": rfc3339(start_of(_EARLIEST_MONTH)),
            "default_report_months": 12,
            "enabled": "default-disabled" if config.enabled == "default" else config.enabled,
            "minimum_retention_months": 0,
            "queries_available": any(month < self._current_month for month in months),
            "reporting_enabled": False,
            "retention_months": config.retention_months,
        }

    @update("internal/counters/config")
    async def configure_client_counting(self, req: CoreRequest, p: CountingParams) -> Response | None:
        """Enable or disable client counting, and set how long the counts are retained. Omitted settings keep their
        values.
        """
        config, warnings = self.setting.value, []
        if p.enabled:
            if p.enabled not in CHOICES:
                raise InvalidRequest(f'"enabled" must be one of: {", ".join(CHOICES)}')
            config = replace(config, enabled=p.enabled)
        if (months := p.retention_months) is not None:
            if months < 0:
                raise InvalidRequest('"retention_months" must not be negative')
            if months > _MAX_RETENTION_MONTHS:
                months = _MAX_RETENTION_MONTHS
                warnings.append(f'"retention_months" was reduced to the maximum of {months}.')
            config = replace(config, retention_months=months)
        if config.is_enabled and not config.retention_months:
            raise InvalidRequest('"retention_months" cannot be 0 while client counting is enabled')
        self.area.of(req).put(CONFIG_KEY, config.dump())
        req.on_commit(partial(self._apply_counting_config, config))
        return Response(warnings=warnings) if warnings else None

    def _apply_counting_config(self, config: ClientCounting) -> None:
        """Activate new client counting settings, and schedule the removal of counts that are past their retention."""
        self.setting.set(config)
        if (counter := self.counter()) is not None:
            counter.schedule_prune()

    @property
    def _current_month(self) -> Month:
        return month_of(self.clock.time())

    async def _flush_client_counts(self) -> None:
        if (counter := self.counter()) is not None:
            await counter.save()

    async def _build_report(self, req: CoreRequest, months: Iterable[Counter[Group]], limit: int = 0) -> Report:
        """Prepare a report on the namespaces that the caller may see. ``limit`` caps the number of namespaces; 0 means
        no limit.
        """
        ids = {group.namespace for groups in months for group in groups}
        namespaces = self._visible_namespaces(req, ids)
        return Report(namespaces, await self._mounts_by_accessor(namespaces.values()), limit)

    def _visible_namespaces(self, req: CoreRequest, ids: Iterable[str]) -> dict[str, Namespace]:
        """Return the namespaces that the caller may see, by ID.

        These are the request's namespace and the descendants in which the token's policies allow the same request. The
        root namespace also gets placeholders for those of ``ids`` that were deleted.
        """
        current = req.namespace
        subtree = {each.id: each for each in (current, *self.routing.tree.children(current, deep=True))}
        visible = {id_: namespace for id_, namespace in subtree.items() if is_allowed_in_namespace(req, namespace.path)}
        if current.id == ROOT.id:
            visible |= {id_: Namespace(id_, f'deleted namespace "{id_}"') for id_ in ids if id_ not in subtree}
        return visible

    async def _mounts_by_accessor(self, namespaces: Iterable[Namespace]) -> dict[str, MountEntry]:
        """Return the mount entries of these namespaces by accessor, to identify the auth and PKI mounts that clients
        used.
        """
        entries: dict[str, MountEntry] = {}
        for namespace in filter(self._namespace_exists, namespaces):
            entries |= {mount.entry.accessor: mount.entry for mount in (await self.routing_of(namespace)).mounts()}
        return entries

    def _namespace_exists(self, namespace: Namespace) -> bool:
        return namespace.id == ROOT.id or namespace.id in self.routing.tree.live

    async def _export_rows(self, req: CoreRequest, first: Month, last: Month) -> AsyncIterator[Row]:
        """Yield an export row for each client of a period whose namespace the caller may see."""
        namespaces: dict[str, Namespace] = {}
        mounts: Mapping[str, MountEntry] = {}
        checked = set[str]()
        async for client in ledger.clients_between(self.area.committed, first, last):
            if client.namespace not in checked:
                checked.add(client.namespace)
                namespaces = self._visible_namespaces(req, checked)
                mounts = await self._mounts_by_accessor(namespaces.values())
            if client.namespace in namespaces:
                yield await self._export_row(client, namespaces[client.namespace], mounts.get(client.accessor))

    async def _export_row(self, client: Client, namespace: Namespace, mount: MountEntry | None) -> Row:
        """Build the export row of a client, including the details of its entity if it has one."""
        entity: Entity | None = None
        groups: list[str] = []
        if client.kind == "entity" and self._namespace_exists(namespace):
            entity, groups = await self.entity_and_group_ids(namespace, client.id)
        alias = entity.alias_on(client.accessor) if entity else None
        return {
            "entity_name": entity.name if entity else "",
            "entity_alias_name": alias.name if alias else "",
            "local_entity_alias": False,
            "client_id": client.id,
            "client_type": client.kind,
            "namespace_id": client.namespace,
            "namespace_path": namespace.path,
            "mount_accessor": client.accessor,
            "mount_type": mount.type if mount else "",
            "mount_path": mount.point if mount else "",
            "token_creation_time": rfc3339(int(client.token_time)),
            "client_first_used_time": rfc3339(int(client.time)),
            "policies": entity.policies if entity else [],
            "entity_metadata": entity.metadata if entity else {},
            "entity_alias_metadata": alias.metadata if alias else {},
            "entity_alias_custom_metadata": alias.custom_metadata if alias else {},
            "entity_group_ids": groups,
        }


def _check_order(start: float, end: float) -> None:
    if start > end:
        raise InvalidRequest("start_time is later than end_time")


async def _as_json(rows: AsyncIterator[Row]) -> AsyncIterator[bytes]:
    async for row in rows:
        yield orjson.dumps(row, option=orjson.OPT_APPEND_NEWLINE)


async def _as_csv(rows: AsyncIterator[Row]) -> AsyncIterator[bytes]:
    """Stream ``rows`` as CSV with a header. Names that a spreadsheet would treat as formulas are escaped."""
    text = io.StringIO()
    table = csv.DictWriter(text, _CSV_COLUMNS, extrasaction="ignore", lineterminator="\n")
    table.writeheader()
    async for row in rows:
        # A spreadsheet would evaluate a name that looks like a formula, so such names are escaped.
        names = {name: f"'{row[name]}" for name in _NAME_COLUMNS if row[name].startswith(_FORMULA_PREFIXES)}
        table.writerow(row | names | {"local_entity_alias": "false"})
        yield text.getvalue().encode()
        text.seek(0)
        text.truncate()
    yield text.getvalue().encode()


_FORMATS: Final[Mapping[str, tuple[str, Callable[[AsyncIterator[Row]], AsyncIterator[bytes]]]]] = {
    "json": ("application/json", _as_json),
    "csv": ("text/csv", _as_csv),
}
"""The export formats, each with its content type and its serializer."""
