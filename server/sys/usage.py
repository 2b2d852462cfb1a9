"""Usage gauges: counts of tokens, entities, secrets and leases, and the gauges of engines.

They are updated periodically, because counting scans the store.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from ...common.errors import NotActive, Sealed
from ...framework.metrics import Metrics, Value, value
from ...framework.wire import parse_duration
from ...storage.transactions.prefix import PrefixView
from ..mounts.layout import ROOT

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces

_TIME_FORMAT = "%Y-%m-%d %H:%M:%S +0000 UTC"


def parse_period(text: str) -> float:
    """Parse ``usage_gauge_period`` into seconds. Returns 0 for ``none``."""
    return 0.0 if text in ("", "none") else parse_duration(text)


async def measure(namespaces: Namespaces | None) -> list[Value]:
    """Collect the object counts of each namespace, lease counts by expiry time, and the gauges of engines.

    Returns nothing if the server is sealed. Covers at most ``maximum_gauge_cardinality`` namespaces.
    """
    if namespaces is None:
        return []
    from .object_counts import count_objects, count_secrets, limit_cardinality

    values: list[Value] = []
    entities = 0
    limit = namespaces.current.config.telemetry.maximum_gauge_cardinality
    covered = [ROOT, *namespaces.tree.live.values()][:limit]
    cluster = namespaces.current.cluster["cluster_name"]
    for namespace in covered:
        labels = {"cluster": cluster, "namespace": namespace.path or "root"}
        values += await count_objects(namespaces, namespace, labels)
        from .counters import count_keys

        entity_count = await count_keys(namespaces.store, f"{namespace.prefix}identity/entity/")
        values.append(value("identity.entity.count", entity_count, **labels))
        entities += entity_count
    for tenant in namespaces.tenants()[: len(covered)]:
        labels = {"cluster": cluster, "namespace": tenant.namespace.path or "root"}
        values += await count_secrets(tenant, labels)
        for mount in tenant.router:
            values += await mount.engine.usage(PrefixView(tenant.store, mount.prefix))
    values += await _expiration_gauges(namespaces)
    return [*limit_cardinality(values, limit), value("identity.num_entities", entities)]


async def _expiration_gauges(namespaces: Namespaces) -> list[Value]:
    """Count the leases and tokens by expiry time, rounded to the nearest multiple of ``lease_metrics_epsilon``."""
    telemetry = namespaces.current.config.telemetry
    step, labelled = telemetry.lease_metrics_epsilon, telemetry.add_lease_metrics_namespace_labels
    horizon = step * telemetry.num_lease_metrics_buckets
    if not horizon:
        return []
    counts = Counter[tuple[float, str]]()
    async for namespace, due in namespaces.expirations(namespaces.clock.time() + horizon):
        counts[(due.when + step / 2) // step * step, namespace.path or "root" if labelled else ""] += 1
    values = []
    for (when, path), number in counts.most_common(telemetry.maximum_gauge_cardinality):
        labels = {
            "cluster": namespaces.current.cluster["cluster_name"],
            "expiring": f"{datetime.fromtimestamp(when, UTC):{_TIME_FORMAT}}",
        }
        if labelled:
            labels["namespace"] = path
        values.append(value("expire.leases.by_expiration", number, **labels))
    return values


async def watch(metrics: Metrics, current_namespaces: Callable[[], Namespaces | None], seconds: float) -> None:
    """Update the usage gauges every ``seconds``. ``current_namespaces`` returns None while the server is sealed."""
    latest: list[Value] = []
    metrics.gauges("usage", lambda: latest if current_namespaces() is not None else ())
    while True:
        await asyncio.sleep(seconds)
        if (namespaces := current_namespaces()) is None:
            latest = []
            continue
        with (
            namespaces.store.problems.job("statistics", "usage gauges").attempt("failed to count tokens and entities"),
            suppress(Sealed, NotActive),
        ):
            latest = await measure(namespaces)
