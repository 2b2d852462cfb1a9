"""``sys/metrics`` in its two formats: JSON for the last interval, and Prometheus text since the start.

``collect`` reads the metrics on the event loop. The functions that format them can run in a thread.
"""

import asyncio
import re
import socket
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import cache, lru_cache
from itertools import chain
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from ...common.records import record_class
from ...framework.formats import jsontext
from ...framework.metrics import INTERVAL, Labels, Metrics, Summary, Value, quantile
from ..config import TelemetryConfig
from . import runtime

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry

_OPEN_METRICS = "application/openmetrics-text"  # requested by Prometheus servers
QUANTILES = (0.5, 0.9, 0.99)
_HELP_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n"})
_LABEL_ESCAPES = _HELP_ESCAPES | {ord('"'): r"\""}
_ALWAYS_EXPORTED = frozenset({"core.leadership_lost", "core.leadership_setup_failed", "core.step_down"})
"""Rare events, which are exported even with a count of 0, because Prometheus only detects changes in a count."""
_TIMING_ALIASES = {"token.create": ("token.create", "token.createAccessor", "token.store")}
"""Timings that have several names, because Vault measures several steps where Caveau has one. Alerts compare them."""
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
    naming = Naming(config, socket.gethostname())
    collected = collect(metrics, naming, now)

    def render() -> bytes:
        collected.gauges.extend(_named_gauges(naming, runtime.memory()))
        return as_prometheus(collected) if prometheus else jsontext.dumps(as_json(collected))

    content_type = "text/plain; version=0.0.4; charset=utf-8" if prometheus else "application/json"
    return MetricsResponse(200, await asyncio.to_thread(render), content_type)


class _Timing(NamedTuple):
    name: str
    labels: Labels
    scale: float
    observed: int
    total: float
    last: Summary
    current: Summary


@record_class(frozen=True, slots=True)
class MetricsSnapshot:
    """A snapshot of all metrics under their exported names. ``started_at`` is the interval's start, as Unix time."""

    started_at: float
    has_full_interval: bool
    gauges: list[tuple[str, Labels, float]]  # name, labels, value
    counters: list[tuple[str, Labels, float, float]]  # name, labels, total, growth in the interval
    timings: list[_Timing]


def collect(metrics: Metrics, naming: Naming, now: float) -> MetricsSnapshot:
    """Take a snapshot of the last complete interval, or of the current one if there is none yet."""
    has_full_interval = bool(metrics.interval_ended_at)
    return MetricsSnapshot(
        started_at=((metrics.interval_ended_at or now) - (INTERVAL if has_full_interval else 0)) // INTERVAL * INTERVAL,
        has_full_interval=has_full_interval,
        gauges=_named_gauges(naming, metrics.all_gauges()),
        counters=[
            (*exported, counter.value, counter.last if has_full_interval else counter.current)
            for counter in metrics.all_counters()
            if (exported := naming.exported_name(*counter.key))
        ],
        timings=[
            _Timing(*exported, timing.scale, timing.count, timing.total, timing.last, timing.current)
            for timing in metrics.all_timings()
            if timing.count or timing.key.name in _ALWAYS_EXPORTED
            for name in _TIMING_ALIASES.get(timing.key.name, (timing.key.name,))
            if (exported := naming.exported_name(name, timing.key.labels))
        ],
    )


def _named_gauges(naming: Naming, values: Iterable[Value]) -> list[tuple[str, Labels, float]]:
    return [(*exported, value) for key, value in values if (exported := naming.exported_name(*key, gauge=True))]


def as_json(collected: MetricsSnapshot) -> dict[str, Any]:
    """Format a snapshot like go-metrics: all gauges, but only the counters and timings that changed in the interval."""
    return {
        "Timestamp": datetime.fromtimestamp(collected.started_at, UTC).strftime("%Y-%m-%d %H:%M:%S +0000 UTC"),
        "Gauges": [
            {"Name": name, "Value": value, "Labels": dict(labels)} for name, labels, value in sorted(collected.gauges)
        ],
        "Points": [],
        "Counters": [
            _aggregate(name, labels, _summarize_increase(increase), 1.0)
            for name, labels, _, increase in sorted(collected.counters)
            if increase
        ],
        "Samples": [
            _aggregate(timing.name, timing.labels, summary, timing.scale)
            for timing in sorted(collected.timings, key=itemgetter(0, 1))
            if (summary := timing.last if collected.has_full_interval else timing.current).count
        ],
    }


def _summarize_increase(increase: float) -> Summary:
    """Summarize a counter's increase as if it consisted of increments of 1, which is mostly true."""
    count = max(1, round(increase))
    return Summary(count, increase, increase / count, increase / count)


def _aggregate(name: str, labels: Labels, summary: Summary, scale: float) -> dict[str, Any]:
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
        "Labels": dict(labels),
    }


def as_prometheus(collected: MetricsSnapshot) -> bytes:
    """Format a snapshot as Prometheus text (version 0.0.4), after the library's process metrics. This reads files.

    The library would add "_total" to Vault's counters, and takes five times as long, because it validates each line.
    """
    from prometheus_client import generate_latest

    families: dict[str, tuple[str, list[str]]] = {}
    for kind, dotted, text in _series(collected):
        name = prometheus_name(dotted)
        if name not in families:
            families[name] = kind, [f"# HELP {name} {dotted.translate(_HELP_ESCAPES)}\n# TYPE {name} {kind}\n"]
        if families[name][0] == kind:  # Of two types whose names are the same in Prometheus, the first is exported.
            families[name][1].append(text)
    lines = chain.from_iterable(families[name][1] for name in sorted(families))
    return generate_latest(_process_metrics()) + "".join(lines).encode()


def _series(collected: MetricsSnapshot) -> Iterator[tuple[str, str, str]]:
    """Yield the Prometheus type, the name and the lines of each time series."""
    for kind, rows in (("gauge", collected.gauges), ("counter", collected.counters)):
        for dotted, labels, value, *_ in rows:
            yield kind, dotted, f"{prometheus_name(dotted)}{_label_text(labels)} {float(value)}\n"
    for dotted, labels, scale, observed, total, last, current in collected.timings:
        name, braces, recent = prometheus_name(dotted), _label_text(labels), sorted(last.recent + current.recent)
        start = f"{name}{braces[:-1]}," if labels else f"{name}{{"
        lines = [f'{start}quantile="{q}"}} {quantile(recent, q) * scale if recent else "NaN"}\n' for q in QUANTILES]
        lines += f"{name}_sum{braces} {total * scale}\n", f"{name}_count{braces} {observed}.0\n"
        yield "summary", dotted, "".join(lines)


@lru_cache(4096)
def _label_text(labels: Labels) -> str:
    pairs = ",".join(f'{prometheus_name(name)}="{text.translate(_LABEL_ESCAPES)}"' for name, text in labels)
    return pairs and f"{{{pairs}}}"


@cache
def _process_metrics() -> CollectorRegistry:
    from prometheus_client import CollectorRegistry, GCCollector, PlatformCollector, ProcessCollector

    registry = CollectorRegistry()
    for collector in (ProcessCollector, PlatformCollector, GCCollector):
        collector(registry=registry)
    return registry


class Naming:
    """Applies the telemetry configuration's prefix, host name and filter settings to metric names."""

    def __init__(self, config: TelemetryConfig, hostname: str) -> None:
        self._prefix = f"{config.metrics_prefix}." if config.metrics_prefix else ""
        self._gauge_prefix = self._prefix if config.disable_hostname else f"{self._prefix}{hostname}."
        self._host = hostname if config.enable_hostname_label else ""
        self._default = config.filter_default
        self._filters = sorted(config.prefix_filter, key=lambda rule: -len(rule))

    def exported_name(self, name: str, labels: Labels, *, gauge: bool = False) -> tuple[str, Labels] | None:
        """Return a metric's exported name and labels, or None if the filter excludes it."""
        plain = self._prefix + name
        if not self._is_allowed(plain):
            return None
        if self._host:
            labels = tuple(sorted(dict(labels, host=self._host).items()))
        return self._gauge_prefix + name if gauge else plain, labels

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
