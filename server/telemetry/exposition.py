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

from ...framework import jsontext
from ...framework.metrics import INTERVAL, Key, Metrics, Summary, Value, quantile
from ...framework.records import dataclass
from ..config import TelemetryConfig
from . import runtime

_OPEN_METRICS = "application/openmetrics-text"  # requested by Prometheus servers
QUANTILES = (0.5, 0.9, 0.99)
_TOTAL = re.compile(rb"^(# (?:HELP|TYPE) \S+)_total ", re.MULTILINE)
_SINCE_THE_START = frozenset({"core.leadership_lost", "core.leadership_setup_failed", "core.step_down"})
"""Rare events. Their count is shown from the start, because Prometheus only notices that a count has changed."""
_STEPS = {"token.create": ("token.create", "token.createAccessor", "token.store")}
"""Timings that have several names, because Vault measures several steps where Caveau has one. Alerts compare them."""
_Sample = tuple[str, dict[str, str], float]
"""Suffix of the name, additional labels, value."""
_UNUSABLE = re.compile(r"[^a-zA-Z0-9_:]")  # in a name: see "Metric names and labels" in Prometheus' documentation


class Exposed(NamedTuple):
    """The answer to a request for metrics."""

    status: int
    body: bytes
    content_type: str = "text/plain"


async def expose(metrics: Metrics, config: TelemetryConfig, format: str, accept: str, now: float) -> Exposed:
    """All metrics as JSON, unless ``format`` is "prometheus", or the client accepts the format of Prometheus."""
    prometheus = format == "prometheus" or (not format and accept.startswith(_OPEN_METRICS))
    if format not in ("", "prometheus"):
        return Exposed(400, f'metric response format "{format[:64]}" unknown'.encode())
    if prometheus and not config.prometheus_retention_time:
        return Exposed(400, b"prometheus is not enabled")
    memory = await asyncio.to_thread(runtime.memory)
    collected = collect(metrics, Naming(config, socket.gethostname()), now, memory)
    if prometheus:
        text = await asyncio.to_thread(as_prometheus, collected)
        return Exposed(200, text, "text/plain; version=0.0.4; charset=utf-8")
    return Exposed(200, jsontext.dumps(as_json(collected)), "application/json")


class _Timing(NamedTuple):
    name: str
    labels: dict[str, str]
    scale: float
    observed: int
    total: float
    summary: Summary  # of the last interval
    recent: tuple[float, ...]


@dataclass(frozen=True, slots=True)
class Collected:
    """All metrics, with their exported names. ``began``: the start of the interval, in seconds since the epoch."""

    began: float
    gauges: list[tuple[str, dict[str, str], float]]  # name, labels, value
    counters: list[tuple[str, dict[str, str], float, float]]  # name, labels, total, growth in the interval
    timings: list[_Timing]

    def collect(self) -> Iterator[Any]:
        """The metrics for the Prometheus library."""
        from prometheus_client.metrics_core import Metric

        families: dict[str, Metric] = {}
        for kind, dotted, labels, samples in self._series():
            name = prometheus_name(dotted)
            family = families.get(name)
            if family is None:
                family = families[name] = Metric(name, dotted, kind)
            elif family.type != kind:
                continue  # the names are the same in Prometheus, but the types differ: only the first is exported
            for suffix, extra, value in samples:
                family.add_sample(name + suffix, {prometheus_name(k): v for k, v in labels.items()} | extra, value)
        return iter([families[name] for name in sorted(families)])

    def _series(self) -> Iterator[tuple[str, str, dict[str, str], list[_Sample]]]:
        for name, labels, value in self.gauges:
            yield "gauge", name, labels, [("", {}, value)]
        for name, labels, total, _ in self.counters:
            yield "counter", name, labels, [("", {}, total)]
        for timing in self.timings:
            recent = sorted(timing.recent)
            samples: list[_Sample] = [
                ("", {"quantile": f"{share:g}"}, quantile(recent, share) * timing.scale) for share in QUANTILES
            ]
            samples += ("_sum", {}, timing.total * timing.scale), ("_count", {}, float(timing.observed))
            yield "summary", timing.name, timing.labels, samples


def collect(metrics: Metrics, naming: Naming, now: float, further: Iterable[Value] = ()) -> Collected:
    """Covers the last complete interval, or the current one if there is none yet. ``further`` are additional gauges."""
    whole = bool(metrics.turned)
    return Collected(
        began=((metrics.turned or now) - (INTERVAL if whole else 0)) // INTERVAL * INTERVAL,
        gauges=[
            (*shown, value)
            for key, value in (*metrics.all_gauges(), *further)
            if (shown := naming.shown(key, gauge=True))
        ],
        counters=[
            (*shown, each.value, each.last if whole else each.current)
            for each in metrics.all_counters()
            if (shown := naming.shown(each.key))
        ],
        timings=[
            _Timing(*shown, each.scale, each.count, each.total, each.last if whole else each.current, each.lately)
            for each in metrics.all_timings()
            if each.count or each.key.name in _SINCE_THE_START
            for name in _STEPS.get(each.key.name, (each.key.name,))
            if (shown := naming.shown(each.key._replace(name=name)))
        ],
    )


def as_json(collected: Collected) -> dict[str, Any]:
    """The format of go-metrics: all gauges, but only those counters and timings that changed in the interval."""
    return {
        "Timestamp": datetime.fromtimestamp(collected.began, UTC).strftime("%Y-%m-%d %H:%M:%S +0000 UTC"),
        "Gauges": _sorted({"Name": name, "Value": value, "Labels": labels} for name, labels, value in collected.gauges),
        "Points": [],
        "Counters": _sorted(
            _aggregate(name, labels, _increments(lately), 1.0)
            for name, labels, _, lately in collected.counters
            if lately
        ),
        "Samples": _sorted(
            _aggregate(each.name, each.labels, each.summary, each.scale)
            for each in collected.timings
            if each.summary.count
        ),
    }


def _sorted(rows: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(rows, key=lambda row: (row["Name"], sorted(row["Labels"].items())))


def _increments(grown: float) -> Summary:
    """For the growth of a counter. Assumes increments of 1, which is mostly true."""
    count = max(1, round(grown))
    return Summary(count, grown, grown / count, grown / count)


def _aggregate(name: str, labels: dict[str, str], summary: Summary, scale: float) -> dict[str, Any]:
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


def as_prometheus(collected: Collected) -> bytes:
    """The text format, version 0.0.4. It begins with the library's own metrics of the process. Reads files."""
    from prometheus_client import GCCollector, PlatformCollector, ProcessCollector, generate_latest
    from prometheus_client.registry import CollectorRegistry

    process = CollectorRegistry()
    for collector in (ProcessCollector, PlatformCollector, GCCollector):
        collector(registry=process)
    # Vault's counters do not end in "_total", which the library adds in their descriptions.
    return generate_latest(process) + _TOTAL.sub(rb"\1 ", generate_latest(collected))


class Naming:
    """The naming rules of one configuration."""

    def __init__(self, config: TelemetryConfig, hostname: str) -> None:
        self._prefix = f"{config.metrics_prefix}." if config.metrics_prefix else ""
        self._gauge_prefix = self._prefix if config.disable_hostname else f"{self._prefix}{hostname}."
        self._host = {"host": hostname} if config.enable_hostname_label else {}
        self._default = config.filter_default
        self._filters = sorted(config.prefix_filter, key=lambda rule: -len(rule))

    def shown(self, key: Key, *, gauge: bool = False) -> tuple[str, dict[str, str]] | None:
        """Name and labels, or None if the filter excludes the metric."""
        plain = self._prefix + key.name
        if not self._passes(plain):
            return None
        return (self._gauge_prefix + key.name if gauge else plain), dict(key.labels) | self._host

    def _passes(self, name: str) -> bool:
        """The longest matching prefix decides."""
        for rule in self._filters:
            if name.startswith(rule[1:]):
                return rule[0] == "+"
        return self._default


@lru_cache(4096)
def prometheus_name(dotted: str) -> str:
    name = _UNUSABLE.sub("_", dotted)
    return f"_{name}" if name[:1].isdigit() else name
