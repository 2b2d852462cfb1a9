"""``sys/metrics`` in its two formats: JSON for the last interval, and Prometheus text since the start.

``collect`` reads the metrics on the event loop. The functions that format them can run in a thread.
"""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, NamedTuple

from ...common.records import record_class
from ...framework.formats import jsontext
from ...framework.metrics import INTERVAL, Key, Metrics, Summary, Value, quantile
from ..config import TelemetryConfig
from . import runtime

_OPEN_METRICS = "application/openmetrics-text"  # requested by Prometheus servers
QUANTILES = (0.5, 0.9, 0.99)
_QUANTILE_LABELS = [(q, {"quantile": f"{q:g}"}) for q in QUANTILES]
_TOTAL = re.compile(rb"\n# HELP (\S+)_total (.*)\n# TYPE \1_total ")  # a literal start is faster to find than ``^``
_ALWAYS_EXPORTED = frozenset({"core.leadership_lost", "core.leadership_setup_failed", "core.step_down"})
"""Rare events, which are exported even with a count of 0, because Prometheus only detects changes in a count."""
_TIMING_ALIASES = {"token.create": ("token.create", "token.createAccessor", "token.store")}
"""Timings that have several names, because Vault measures several steps where Caveau has one. Alerts compare them."""
_Sample = tuple[str, dict[str, str], float]
"""Suffix of the name, additional labels, value."""
# in a name: see "Metric names and labels" in Prometheus' documentation
_INVALID_NAME_CHARACTERS = re.compile(r"[^a-zA-Z0-9_:]")


class MetricsResponse(NamedTuple):
    status: int
    body: bytes
    content_type: str = "text/plain"


async def expose(metrics: Metrics, config: TelemetryConfig, format: str, accept: str, now: float) -> MetricsResponse:
    """Render all metrics as JSON, or as Prometheus text if ``format`` or the Accept header selects that.

    The status is 400 for an unknown format, or if Prometheus is disabled.
    """
    prometheus = format == "prometheus" or (not format and accept.startswith(_OPEN_METRICS))
    if format not in ("", "prometheus"):
        return MetricsResponse(400, f'metric response format "{format[:64]}" unknown'.encode())
    if prometheus and not config.prometheus_retention_time:
        return MetricsResponse(400, b"prometheus is not enabled")
    memory = await asyncio.to_thread(runtime.memory)
    collected = collect(metrics, Naming(config, socket.gethostname()), now, memory)
    if prometheus:
        text = await asyncio.to_thread(as_prometheus, collected)
        return MetricsResponse(200, text, "text/plain; version=0.0.4; charset=utf-8")
    return MetricsResponse(200, jsontext.dumps(as_json(collected)), "application/json")


class _Timing(NamedTuple):
    name: str
    labels: dict[str, str]
    scale: float
    observed: int
    total: float
    summary: Summary  # of the last interval
    recent: tuple[float, ...]


@record_class(frozen=True, slots=True)
class MetricsSnapshot:
    """A snapshot of all metrics under their exported names. ``started_at`` is the interval's start, as Unix time."""

    started_at: float
    gauges: list[tuple[str, dict[str, str], float]]  # name, labels, value
    counters: list[tuple[str, dict[str, str], float, float]]  # name, labels, total, growth in the interval
    timings: list[_Timing]

    def collect(self) -> Iterator[Any]:
        """Return the metric families. This is the collector interface of ``prometheus_client``."""
        from prometheus_client.metrics_core import Metric

        families: dict[str, Metric] = {}
        for kind, dotted, labels, samples in self._series():
            name = prometheus_name(dotted)
            family = families.get(name)
            if family is None:
                family = families[name] = Metric(name, dotted, kind)
            elif family.type != kind:
                continue  # the names are the same in Prometheus, but the types differ: only the first is exported
            valid_labels = {prometheus_name(label): text for label, text in labels.items()}
            for suffix, extra, value in samples:
                family.add_sample(name + suffix, valid_labels | extra, value)
        return iter([families[name] for name in sorted(families)])

    def _series(self) -> Iterator[tuple[str, str, dict[str, str], list[_Sample]]]:
        """Yield the Prometheus type, name, labels and samples of each time series."""
        for name, labels, value in self.gauges:
            yield "gauge", name, labels, [("", {}, value)]
        for name, labels, total, _ in self.counters:
            yield "counter", name, labels, [("", {}, total)]
        for timing in self.timings:
            recent = sorted(timing.recent)
            samples: list[_Sample] = [("", label, quantile(recent, q) * timing.scale) for q, label in _QUANTILE_LABELS]
            samples += ("_sum", {}, timing.total * timing.scale), ("_count", {}, float(timing.observed))
            yield "summary", timing.name, timing.labels, samples


def collect(metrics: Metrics, naming: Naming, now: float, extra_gauges: Iterable[Value] = ()) -> MetricsSnapshot:
    """Take a snapshot of the last complete interval, or of the current one if there is none yet.

    ``extra_gauges`` are added to the registered gauges.
    """
    has_full_interval = bool(metrics.interval_ended_at)
    return MetricsSnapshot(
        started_at=((metrics.interval_ended_at or now) - (INTERVAL if has_full_interval else 0)) // INTERVAL * INTERVAL,
        gauges=[
            (*exported, value)
            for key, value in (*metrics.all_gauges(), *extra_gauges)
            if (exported := naming.exported_name(key, gauge=True))
        ],
        counters=[
            (*exported, counter.value, counter.last if has_full_interval else counter.current)
            for counter in metrics.all_counters()
            if (exported := naming.exported_name(counter.key))
        ],
        timings=[
            _Timing(
                *exported,
                timing.scale,
                timing.count,
                timing.total,
                timing.last if has_full_interval else timing.current,
                timing.recent_samples,
            )
            for timing in metrics.all_timings()
            if timing.count or timing.key.name in _ALWAYS_EXPORTED
            for name in _TIMING_ALIASES.get(timing.key.name, (timing.key.name,))
            if (exported := naming.exported_name(Key(name, timing.key.labels)))
        ],
    )


def as_json(collected: MetricsSnapshot) -> dict[str, Any]:
    """Format a snapshot like go-metrics: all gauges, but only the counters and timings that changed in the interval."""
    return {
        "Timestamp": datetime.fromtimestamp(collected.started_at, UTC).strftime("%Y-%m-%d %H:%M:%S +0000 UTC"),
        "Gauges": _sort_rows(
            {"Name": name, "Value": value, "Labels": labels} for name, labels, value in collected.gauges
        ),
        "Points": [],
        "Counters": _sort_rows(
            _aggregate(name, labels, _summarize_increase(increase), 1.0)
            for name, labels, _, increase in collected.counters
            if increase
        ),
        "Samples": _sort_rows(
            _aggregate(timing.name, timing.labels, timing.summary, timing.scale)
            for timing in collected.timings
            if timing.summary.count
        ),
    }


def _sort_rows(rows: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(rows, key=lambda row: (row["Name"], sorted(row["Labels"].items())))


def _summarize_increase(increase: float) -> Summary:
    """Summarize a counter's increase as if it consisted of increments of 1, which is mostly true."""
    count = max(1, round(increase))
    return Summary(count, increase, increase / count, increase / count)


def _aggregate(name: str, labels: dict[str, str], summary: Summary, scale: float) -> dict[str, Any]:
    """Format a summary as a go-metrics aggregate, with its values multiplied by ``scale``."""
    return {
        "Name": name,
        "Count": summary.count,
        "Rate": summary.total * scale / INTERVAL,
        "Sum": summary.total * scale,
        "Min": summary.low * scale,
        "Max": summary.high * scale,
        "Mean": summary.mean * scale,
        "Stddev": summary.deviation * scale,
        "Labels": labels,
    }


def as_prometheus(collected: MetricsSnapshot) -> bytes:
    """Format a snapshot as Prometheus text (version 0.0.4), after the library's own process metrics. This reads
    files.
    """
    from prometheus_client import GCCollector, PlatformCollector, ProcessCollector, generate_latest
    from prometheus_client.registry import CollectorRegistry

    process = CollectorRegistry()
    for collector in (ProcessCollector, PlatformCollector, GCCollector):
        collector(registry=process)
    # Vault's counters do not end in "_total", which the library adds in their descriptions.
    text = _TOTAL.sub(rb"\n# HELP \1 \2\n# TYPE \1 ", b"\n" + generate_latest(collected))
    return generate_latest(process) + text[1:]


class Naming:
    """Applies the telemetry configuration's prefix, host name and filter settings to metric names."""

    def __init__(self, config: TelemetryConfig, hostname: str) -> None:
        self._prefix = f"{config.metrics_prefix}." if config.metrics_prefix else ""
        self._gauge_prefix = self._prefix if config.disable_hostname else f"{self._prefix}{hostname}."
        self._host = {"host": hostname} if config.enable_hostname_label else {}
        self._default = config.filter_default
        self._filters = sorted(config.prefix_filter, key=lambda rule: -len(rule))

    def exported_name(self, key: Key, *, gauge: bool = False) -> tuple[str, dict[str, str]] | None:
        """Return a metric's exported name and labels, or None if the filter excludes it."""
        plain = self._prefix + key.name
        if not self._is_allowed(plain):
            return None
        return (self._gauge_prefix + key.name if gauge else plain), dict(key.labels) | self._host

    def _is_allowed(self, name: str) -> bool:
        """Return whether ``prefix_filter`` allows a metric. The longest matching prefix wins."""
        for rule in self._filters:
            if name.startswith(rule[1:]):
                return rule[0] == "+"
        return self._default


@lru_cache(4096)
def prometheus_name(dotted: str) -> str:
    """Convert a dotted name to a valid Prometheus metric or label name."""
    name = _INVALID_NAME_CHARACTERS.sub("_", dotted)
    return f"_{name}" if name[:1].isdigit() else name
