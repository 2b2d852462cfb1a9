"""Decides which services a route group gets. Outside the kernel, it gets only what this module lists for it."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from ...framework.toolkit.intact_reads import IntactView
from ..access.leases.abandoned import dismiss_abandoned, list_abandoned
from ..access.requests.area import Area, Schedule
from ..access.requests.privileged import root_view
from ..access.tokens import lease_parents
from ..snapshots.records import CONFIG_PREFIX, STATUS_PREFIX
from ..snapshots.restore_report import REPORT_KEY
from ..version_history import VERSIONS_KEY
from .kernel_services import KERNEL_SERVICES, inspector, proofs
from .scope import Scope, Services
from .webhooks import active_webhooks

if TYPE_CHECKING:
    from ..access.namespaces.routing import RoutingTable
    from ..config.settings import Setting
    from ..identity.store.records import Entity
    from ..identity.store.store import IdentityStore
    from ..mounts.layout import Namespace
    from ..mounts.route_groups import GroupEntry

_ByField = dict[str, object]
_FOLDERS_WITHOUT_SECRETS = (
    "entity/",
    "entity-groups/",
    "merged/",
    "group/",
    "generation/",
    "passkey/",
    "suspended-groups/",
    "email/",
)

_SHARED_SERVICES: Services = {
    "identity": lambda s: _identity(s),
    "api_addr": lambda s: lambda: s.core.config.api_addr,
    "is_sealed": lambda s: lambda: s.core.sealed,
    "address_instance": lambda s: lambda: s.core.public_address.value.instance,
    "public_url": lambda s: lambda: s.core.public_address.value.url,
    "routing": lambda s: s.tenant.routing.table,
}
"""The services that any group can get, by naming them in its fields."""


def services_of(scope: Scope, group: GroupEntry, names: list[str]) -> _ByField:
    """Return the values for the fields ``names`` of a group. Raises KeyError for a service that it may not have."""
    own = _OWN_SERVICES[group.name](scope) if group.name in _OWN_SERVICES else {}
    common = {**_SHARED_SERVICES, **KERNEL_SERVICES} if group.in_kernel else _SHARED_SERVICES
    return own | {name: common[name](scope) for name in names if name not in own}


def _identity(s: Scope, *folders: str) -> IdentityStore:
    """Return a store that can write only ``folders`` below ``identity/``. Apart from these, it can read entities and
    groups by ID, generations and passkeys. It shares no object with the kernel's store, not even cached profiles."""
    from ..identity.store.store import IdentityStore

    identity = IdentityStore(s.tenant.namespace, s.tenant.store, s.tenant.clock, lambda mount: None)
    prefix = f"{s.tenant.namespace.prefix}identity/"
    read_only = tuple(prefix + folder for folder in _FOLDERS_WITHOUT_SECRETS)
    identity.area = Area(s.tenant.store, *(prefix + folder for folder in folders), read_only=read_only)
    return identity


def _setting(s: Scope, setting: Setting[Any], *other_keys: str) -> _ByField:
    return {"setting": setting, "area": s.area(*setting.keys, *other_keys)}


def _applied(s: Scope) -> _ByField:
    from ..apply.routes import storage_paths

    return {"area": s.area(*storage_paths(s.tenant.namespace)), "watched_directories": s.core.watched_directories}


def _client_counting(s: Scope) -> _ByField:
    from ..audit.client_counts.ledger import CLIENTS_PREFIX, MONTHS_PREFIX

    async def routing_of(namespace: Namespace) -> RoutingTable:
        return (await s.namespaces.tenant(namespace)).routing.table

    async def entity_and_group_ids(namespace: Namespace, id_: str) -> tuple[Entity | None, list[str]]:
        identity, store = (await s.namespaces.tenant(namespace)).identity, s.tenant.store
        entity = await identity.entities.get(store, id_)
        return entity, [] if entity is None else await identity.groups.direct_group_ids(store, id_)

    return _setting(s, s.core.client_counting, CLIENTS_PREFIX, MONTHS_PREFIX) | {
        "counter": lambda: s.core.client_counter,
        "routing_of": routing_of,
        "entity_and_group_ids": entity_and_group_ids,
    }


def _counters(s: Scope) -> _ByField:
    from ..sys.counters import count_keys

    store, prefix = s.tenant.store, s.tenant.namespace.prefix
    return {
        "token_count": lambda: count_keys(store, f"{prefix}sys/token/id/", after=lease_parents.LAST_KEY),
        "entity_count": lambda: count_keys(store, f"{prefix}identity/entity/"),
        "allows_introspection": lambda: s.core.config.introspection_endpoint,
    }


def _events(s: Scope) -> _ByField:
    from ..events.subscription import Subscription

    return {"new_subscription": lambda *arguments: Subscription(s.tenant, *arguments)}


def _oidc(s: Scope) -> _ByField:
    from ..identity.oidc.schedule import CODE_KIND, ROTATION_KIND
    from ..identity.oidc.session import ProviderTokens

    tenant = s.tenant
    return {
        "identity": _identity(s, "refresh-grant/", "refresh-session/"),
        "tokens": ProviderTokens(tenant.router, tenant.tokens, tenant.identity, tenant.mfa, tenant.acl, tenant.clock),
        "rotations": Schedule(tenant.expiry, ROTATION_KIND),
        "code_deletions": Schedule(tenant.expiry, CODE_KIND),
        "proxy_listener_url": lambda: _proxy_listener_url(s),
    }


async def _forbid_machine_names(s: Scope, hosts: Iterable[str]) -> None:
    from ..identity.machines.name_conflicts import forbid_machine_names  # loaded on first use

    await forbid_machine_names(IntactView(s.tenant.store), hosts)


def _proxy_listener_url(s: Scope) -> str:
    """Return the URL of the last full listener that serves plain HTTP to a trusted proxy, or ""."""
    urls = [
        f"http://{listener.address}".replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//127.0.0.1:")
        for listener in s.core.config.listeners
        if (listener.scheme, listener.role) == ("http", "default") and listener.x_forwarded_for_authorized_addrs
    ]
    return urls[-1] if urls else ""


def _token_inspection(s: Scope) -> _ByField:
    from ..access.logins.token_lookup import RedactedTokenLookup

    return {"inspector": inspector(s), "tokens": RedactedTokenLookup(s.tenant.routing, s.tenant.tokens)}


def _webhooks(s: Scope) -> _ByField:
    from ..events.webhooks.authorization import Owners
    from ..events.webhooks.webhooks import stored_webhooks

    area = s.area(stored_webhooks(s.tenant.namespace).path)
    return {"area": area, "owners": Owners(s.namespaces), "webhooks": lambda: active_webhooks(s.core)}


_OWN_SERVICES: Mapping[str, Callable[[Scope], _ByField]] = {
    "AddressRoutes": lambda s: (
        _setting(s, s.core.public_address)
        | {"on_change": lambda: s.core.on_public_address(), "forbid_machine_names": partial(_forbid_machine_names, s)}
    ),
    "AppliedRoutes": _applied,
    "AuditLogRoutes": lambda s: {
        "loaded_namespaces": lambda: [tenant.routing.table for tenant in s.namespaces.tenants()],
        "json_file_device": s.core.audit.json_file_device,
        "anomalies": None if s.core.anomalies is None else s.core.anomalies.recent,
    },
    "CapabilityRoutes": _token_inspection,
    "ClientCountingRoutes": _client_counting,
    "CorsRoutes": lambda s: _setting(s, s.core.cors),
    "CounterRoutes": _counters,
    "EventRoutes": _events,
    "ExplainRoutes": _token_inspection,
    "ExternalKeyRoutes": lambda s: {
        "external_keys": s.tenant.external_keys,
        "area": s.area(f"{s.tenant.namespace.prefix}sys/external-keys/"),
    },
    "HealthRoutes": lambda s: {
        "role": s.core.role,
        "problems": s.core.problems,
        "is_initialized": s.core.seal.initialized,
        "cluster": lambda: s.core.current.cluster,
        "instance_id": lambda: s.core.instance.value.id,
        "clock_skew": lambda: s.core.timekeeper.skew,
        "shares_database": s.core.ha is not None and s.core.seal.storage_type == "postgresql",
    },
    "HostRoutes": lambda s: {"area": s.area(VERSIONS_KEY), "config": lambda: s.core.config},
    "IntentRoutes": lambda s: {
        "describe_intents": s.tenant.intents.describe_all,
        "recover_now": s.tenant.intents.recover,
        "discard": s.tenant.intents.discard,
    },
    "InternalRoutes": lambda s: {
        "inspector": inspector(s),
        "keep_deleted_for": lambda: s.core.config.retention_seconds,
    },
    "LoggerRoutes": lambda s: {"must_close_streams": lambda: s.core.stopping or s.core.tenant is not s.tenant},
    "MethodRoutes": lambda s: {
        "identity": _identity(s, "mfa/method/", "mfa/totp/"),
        "find_method": s.tenant.mfa.find_method,
        "methods": s.tenant.mfa.methods,
        "delete_method": s.tenant.mfa.delete_method,
        "as_owner": proofs(s).owner,
    },
    "MetricsRoutes": lambda s: {
        "registry": s.core.metrics,
        "in_flight_requests": s.core.in_flight_requests,
        "telemetry": lambda: s.core.config.telemetry,
    },
    "MfaRoutes": lambda s: {"validate_login": lambda *arguments: s.tenant.mfa_logins.validate(*arguments)},
    "OidcRoutes": _oidc,
    "OpenApiRoutes": lambda s: {"inspector": inspector(s)},
    "ProblemRoutes": lambda s: {
        "reports": s.core.problem_reports,
        "sends_notifications": lambda: bool(s.core.config.notify.urls),
        "sends_heartbeat": lambda: bool(s.core.config.notify.heartbeat_url),
        "trust_system_time": lambda req: s.core.timekeeper.confirm(root_view(req)),
        "clear_lost_writes": s.core.storage_monitor.acknowledge_lost_writes,
        "release_hold": s.core.restore_hold.release,
        "abandoned_credentials": lambda: list_abandoned(s.tenant.store),
        "dismiss_abandoned": lambda checksum: dismiss_abandoned(s.tenant.store, checksum),
        "dismiss_expiry": s.core.expiry_watcher.dismiss,
    },
    "SnapshotAutoRoutes": lambda s: {
        "area": s.area(CONFIG_PREFIX, STATUS_PREFIX, REPORT_KEY),
        "schedules": s.core.schedules,
    },
    "UiHeaderRoutes": lambda s: _setting(s, s.core.ui_headers),
    "WebhookRoutes": _webhooks,
    "WhoCanRoutes": lambda s: {"inspector": inspector(s)},
}
"""The services of single groups outside the kernel, by the name of the group."""
