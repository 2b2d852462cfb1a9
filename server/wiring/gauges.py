"""Gauges and counters whose values are collected from the server's components when the metrics are read."""

import collections
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TYPE_CHECKING

from ...framework.metrics import Value, value
from ..telemetry import runtime

if TYPE_CHECKING:
    from ..namespaces.tenant import Tenant
    from .components import Components

_TABLE_LABELS = {"auth": "auth", "mounts": "logical"}


def register(server: Components) -> None:
    """Register the server's gauges and counters. They can be collected whether the server is sealed or not."""
    metrics, seal, audit = server.metrics, server.seal, server.audit

    def collect_gauges() -> Iterator[Value]:
        cluster = server.current.cluster["cluster_name"]
        yield value("core.active", float(server.namespaces is not None and server.namespaces.active), cluster=cluster)
        yield value("core.unsealed", float(server.namespaces is not None), cluster=cluster)
        if not seal.uses_shamir:
            for backend in seal.root_key.health()["backends"]:
                yield value("seal.healthy", float(backend["healthy"]), seal=backend["name"])
        yield value("core.in_flight_requests", float(sum(1 for _ in server.in_flight_requests())), cluster=cluster)
        for path, device in audit.devices.items():
            yield value("audit.device_failing", float(bool(device.channel.failure)), device=path)
        if (namespaces := server.namespaces) is not None:
            yield from _mount_table_gauges(namespaces.tenants(), cluster)
            yield value("core.locked_users", server.current.lockout.count)
            yield value("expire.num_leases", float(namespaces.leases.total))
            yield value("expire.num_irrevocable_leases", float(namespaces.leases.irrevocable))
            for limit in server.current.quotas.leases:
                yield value("quota.lease_count.max", limit.max_leases, name=limit.name)
                yield value("quota.lease_count.counter", namespaces.lease_count(limit), name=limit.name)

    def collect_counters() -> Iterator[Value]:
        for path, device in audit.devices.items():
            yield value("audit.device_missed_entries", device.channel.lost, device=path)
        if (namespaces := server.namespaces) is not None:
            cache = namespaces.store.cache
            yield value("cache.hit", cache.hits)
            yield value("cache.miss", cache.misses)
            yield value("cache.write", cache.writes)
            yield value(
                "barrier.estimated_encryptions",
                namespaces.barrier.encryptions,
                term=str(namespaces.barrier.keyring.active),
            )

        for quota in server.current.quotas.rates:
            yield value("quota.rate_limit.violation", server.current.quotas.meter(quota).rejected, name=quota.name)
        for limit in server.current.quotas.leases:
            yield value(
                "quota.lease_count.violation", server.current.quotas.rejected_leases[limit.name], name=limit.name
            )

    for timing in getattr(seal.physical, "timings", ()):  # some stores measure timings themselves
        metrics.adopt(timing)
    metrics.gauges("core", collect_gauges)
    metrics.counts("core", collect_counters)
    runtime.register(metrics)


def _mount_table_gauges(tenants: Iterable[Tenant], cluster: str) -> Iterator[Value]:
    """Yield the number of entries and the size in bytes of each mount table, summed over all namespaces."""
    entries = collections.Counter[tuple[str, bool]]()
    sizes = collections.Counter[tuple[str, bool]]()
    for mount in chain.from_iterable(tenant.router for tenant in tenants):
        row = mount.entry.table, mount.entry.local
        entries[row] += 1
        sizes[row] += mount.entry_size
    for table, type_label in _TABLE_LABELS.items():
        for local in (False, True):
            labels = {"cluster": cluster, "local": str(local).lower(), "type": type_label}
            yield value("core.mount_table.num_entries", entries[table, local], **labels)
            yield value("core.mount_table.size", sizes[table, local], **labels)
