"""The ``sys/`` groups that configure and maintain the server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..access.requests.privileged import root_view
from ..access.tokens import anchors
from ..audit.client_counts.config import CONFIG_KEY
from ..config.public_address import ADDRESS_KEY
from ..http.cors import CORS_KEY
from ..http.ui.headers import UI_HEADERS_KEY
from ..installation import VERSIONS_KEY
from ..maintenance.snapshots.schedule import CONFIG_PREFIX, STATUS_PREFIX
from ..mounts.layout import Namespace
from ..mounts.mounts import Router
from ..mounts.route_groups import GroupTable
from .services import Factory, Services

if TYPE_CHECKING:
    from ..identity.records import Entity

GROUPS = GroupTable[Services]()


@GROUPS.at("config/address", "internal/ui/address")
def _address() -> Factory:
    from ..sys.address import AddressRoutes

    return AddressRoutes, lambda s: AddressRoutes(
        s.context, s.area(ADDRESS_KEY), s.core.public_address, lambda: s.core.on_public_address(), lambda: s.core.config
    )


@GROUPS.at("applied")
def _applied() -> Factory:
    from ..sys.applied import AppliedRoutes, storage_paths

    return AppliedRoutes, lambda s: AppliedRoutes(
        s.context, s.area(*storage_paths(s.tenant.namespace)), s.core.watched_directories
    )


@GROUPS.at("audit", "audit-hash", "config/auditing")
def _audit() -> Factory:
    from ..sys.audit import AuditRoutes

    return AuditRoutes, lambda s: AuditRoutes(
        s.context, s.core.audit, s.tenant.store, s.tenant.routing, lambda: s.core.config
    )


@GROUPS.at("anomalies", "internal/audit")
def _audit_log() -> Factory:
    from ..sys.audit_log import AuditLogRoutes

    return AuditLogRoutes, lambda s: AuditLogRoutes(
        s.context,
        s.tenant.routing.tree,
        lambda: [tenant.routing for tenant in s.namespaces.tenants()],
        s.core.audit.json_file_device,
        None if s.core.anomalies is None else s.core.anomalies.recent,
    )


@GROUPS.at("internal/counters/activity", "internal/counters/config")
def _client_counting() -> Factory:
    from ..audit.client_counts.ledger import CLIENTS_PREFIX, MONTHS_PREFIX
    from ..sys.client_counting import ClientCountingRoutes

    def create(s: Services) -> ClientCountingRoutes:
        namespaces, store = s.namespaces, s.tenant.store

        async def router_of(namespace: Namespace) -> Router:
            return (await namespaces.tenant(namespace)).router

        async def entity_and_group_ids(namespace: Namespace, id_: str) -> tuple[Entity | None, list[str]]:
            identity = (await namespaces.tenant(namespace)).identity
            entity = await identity.entities.get(store, id_)
            return entity, [] if entity is None else await identity.groups.direct_group_ids(store, id_)

        return ClientCountingRoutes(
            s.context, s.area(CONFIG_KEY, CLIENTS_PREFIX, MONTHS_PREFIX), s.core.client_counting,
            lambda: s.core.client_counter, namespaces.tree, router_of, entity_and_group_ids,
        )  # fmt: skip

    return ClientCountingRoutes, create


@GROUPS.at("config/cors")
def _cors() -> Factory:
    from ..sys.cors import CorsRoutes

    return CorsRoutes, lambda s: CorsRoutes(s.context, s.area(CORS_KEY), s.core.cors)


@GROUPS.at("internal/counters/entities", "internal/counters/requests", "internal/counters/tokens", "internal/inspect")
def _counters() -> Factory:
    from ..sys.counters import CounterRoutes, count_keys

    return CounterRoutes, lambda s: CounterRoutes(
        s.context,
        s.tenant.router,
        lambda: s.core.config,
        lambda: count_keys(s.tenant.store, f"{s.tenant.namespace.prefix}sys/token/id/", after=anchors.LAST_KEY),
        lambda: count_keys(s.tenant.store, f"{s.tenant.namespace.prefix}identity/entity/"),
    )


@GROUPS.at("activation-flags", "experiments", "well-known")
def _features() -> Factory:
    from ..sys.features import FeatureRoutes

    return FeatureRoutes, lambda s: FeatureRoutes(s.context)


@GROUPS.at("config/state", "host-info", "version-history")
def _host() -> Factory:
    from ..sys.host import HostRoutes

    return HostRoutes, lambda s: HostRoutes(s.context, s.area(VERSIONS_KEY), lambda: s.core.config)


@GROUPS.at("loggers", "monitor")
def _loggers() -> Factory:
    from ..sys.loggers import LoggerRoutes

    return LoggerRoutes, lambda s: LoggerRoutes(s.context, lambda: s.core.stopping or s.core.tenant is not s.tenant)


@GROUPS.at("plugins/runtimes")
def _plugin_runtimes() -> Factory:
    from ..sys.plugin_runtimes import PluginRuntimeRoutes

    return PluginRuntimeRoutes, lambda s: PluginRuntimeRoutes(s.context)


@GROUPS.at("clock", "problems", "storage/lost-writes")
def _problems() -> Factory:
    from ..sys.problems import ProblemRoutes

    return ProblemRoutes, lambda s: ProblemRoutes(
        s.context,
        s.core.problem_reports,
        lambda req: s.core.timekeeper.confirm(root_view(req)),
        s.core.storage_monitor.acknowledge_lost_writes,
    )


@GROUPS.at("storage/raft/snapshot-auto")
def _snapshot_auto() -> Factory:
    from ..sys.snapshot_auto import SnapshotAutoRoutes

    return SnapshotAutoRoutes, lambda s: SnapshotAutoRoutes(
        s.context, s.area(CONFIG_PREFIX, STATUS_PREFIX), s.core.schedules
    )


@GROUPS.at("storage/repair", "storage/verify")
def _storage_health() -> Factory:
    from ..sys.storage_health import StorageHealthRoutes

    return StorageHealthRoutes, lambda s: StorageHealthRoutes(
        s.context,
        s.core.storage_monitor,
        s.core.seal,
        s.core.lost_writes,
        s.namespaces,
        lambda: s.core.sealed,
        s.core.suspend,
        s.core.resume,
    )


@GROUPS.at("storage/raft/scheduled-snapshots")
def _stored_snapshots() -> Factory:
    from ..sys.stored_snapshots import StoredSnapshotRoutes

    return StoredSnapshotRoutes, lambda s: StoredSnapshotRoutes(s.context, s.core.schedules, s.core.snapshots)


@GROUPS.at("tools")
def _tools() -> Factory:
    from ..sys.tools import ToolRoutes

    return ToolRoutes, lambda s: ToolRoutes(s.context)


@GROUPS.at("config/ui")
def _ui_headers() -> Factory:
    from ..sys.ui_headers import UiHeaderRoutes

    return UiHeaderRoutes, lambda s: UiHeaderRoutes(s.context, s.area(UI_HEADERS_KEY), s.core.ui_headers)
