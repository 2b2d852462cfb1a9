"""Numbers of tokens, entities and what engines count. They are updated periodically, since counting reads through the
store."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from ...framework.errors import CaveauError
from ...framework.metrics import Value, value
from ...framework.wire import parse_duration
from ...storage.prefix import PrefixView
from ..mounts.layout import ROOT
from .counters import count

if TYPE_CHECKING:
    from ...framework.metrics import Metrics
    from ..namespaces.namespaces import Namespaces

_log = logging.getLogger("caveau.server.telemetry.usage")
_TIME = "%Y-%m-%d %H:%M:%S +0000 UTC"


def period(text: str) -> float:
    """``usage_gauge_period`` in seconds; 0 for ``none``."""
    return 0.0 if text in ("", "none") else parse_duration(text)


async def measure(namespaces: Namespaces | None) -> list[Value]:
    """Numbers of tokens and entities by namespace, of leases by expiry time, and the gauges of engines; nothing if the
    server is sealed. Covers at most ``maximum_gauge_cardinality`` namespaces."""
    if namespaces is None:
        return []
    found, entities = [], 0
    shown = [ROOT, *namespaces.live.values()][: namespaces.current.config.telemetry.maximum_gauge_cardinality]
    cluster = namespaces.current.cluster["cluster_name"]
    for namespace in shown:
        labels = {"cluster": cluster, "namespace": namespace.path or "root"}
        found.append(value("token.count", await count(namespaces.store, f"{namespace.prefix}sys/token/id/"), **labels))
        here = await count(namespaces.store, f"{namespace.prefix}identity/entity/")
        found.append(value("identity.entity.count", here, **labels))
        entities += here
    for each in namespaces.tenants()[: len(shown)]:
        for mount in each.router:
            found += await mount.engine.usage(PrefixView(each.store, mount.prefix))
    found += await _expirations(namespaces)
    return [*found, value("identity.num_entities", entities)]


async def _expirations(namespaces: Namespaces) -> list[Value]:
    """How many leases and tokens expire at which time, rounded to the nearest multiple of ``lease_metrics_epsilon``."""
    telemetry = namespaces.current.config.telemetry
    step, labelled = telemetry.lease_metrics_epsilon, telemetry.add_lease_metrics_namespace_labels
    ahead = step * telemetry.num_lease_metrics_buckets
    if not ahead:
        return []
    counts = Counter[tuple[float, str]]()
    async for namespace, when in namespaces.expirations(namespaces.clock.time() + ahead):
        counts[(when + step / 2) // step * step, namespace.path or "root" if labelled else ""] += 1
    found = []
    for (when, path), number in counts.most_common(telemetry.maximum_gauge_cardinality):
        labels = {
            "cluster": namespaces.current.cluster["cluster_name"],
            "expiring": f"{datetime.fromtimestamp(when, UTC):{_TIME}}",
        }
        if labelled:
            labels["namespace"] = path
        found.append(value("expire.leases.by_expiration", number, **labels))
    return found


async def watch(metrics: Metrics, current_namespaces: Callable[[], Namespaces | None], seconds: float) -> None:
    """Update the usage gauges every ``seconds``. ``current_namespaces`` returns None while the server is sealed."""
    known: list[Value] = []
    metrics.gauges("usage", lambda: known if current_namespaces() is not None else ())
    while True:
        await asyncio.sleep(seconds)
        try:
            known = await measure(current_namespaces())
        except CaveauError as error:  # the server is being sealed, or the store is unavailable
            _log.debug("tokens and entities were not counted: %s", error)
        except Exception:
            _log.exception("tokens and entities were not counted")
