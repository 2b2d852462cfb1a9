"""Formats the measurements as text for a terminal."""

from collections.abc import Sequence

from .commit import Commit, LatencyBreakdown, latency_breakdown, typical_commit
from .load import Load
from .prediction import quantile
from .replay import Savings
from .study import SLOW_DISK_SECONDS, Findings, Forecast
from .units import digits, duration

_COMPONENT_LABELS = {
    "network": "on the network",
    "disk": "on the disk",
    "program": "in the program",
    "waiting": "waiting for other commits",
    "unexplained": "unexplained",
}
_BAR_WIDTH = 40
_MISPREDICTION_FACTOR = 2.0
"""The factor by which a commit must be slower than predicted to be called a miss."""
_MIN_RETRANSMIT_SECONDS = 0.05
"""The minimum latency of a commit that probably waited for a retransmission. It is less than TCP's 200 ms, because the
commit may have started during the wait."""


def _significant_components(latency: float, parts: LatencyBreakdown) -> list[tuple[str, float, str]]:
    """Return the name, seconds and rounded milliseconds of each latency component above 1 %, longest first.

    The longest absorbs the rounding errors, so that the components add up to the latency.
    """
    components = [(name, getattr(parts, name)) for name in _COMPONENT_LABELS]
    components = sorted(
        (component for component in components if component[1] > latency / 100), key=lambda component: -component[1]
    )
    places = digits(latency)
    rounded = [round(share * 1000, places) for _, share in components]
    rounded[0] = round(latency * 1000, places) - sum(rounded[1:])
    return [(name, share, f"{ms:.{places}f}") for (name, share), ms in zip(components, rounded, strict=True)]


def format_breakdown(latency: float, parts: LatencyBreakdown) -> str:
    """Format a latency and its components: ``5.1 ms: 4.0 on the network, 0.9 on the disk, 0.2 in the program``."""
    named = ", ".join(f"{ms} {_COMPONENT_LABELS[name]}" for name, _, ms in _significant_components(latency, parts))
    return f"{latency * 1000:.{digits(latency)}f} ms: {named}"


def format_bars(latency: float, parts: LatencyBreakdown) -> str:
    """Format the latency components as a bar chart."""
    components = _significant_components(latency, parts)
    longest, width = components[0][1], max(8, *(len(name) for name, _, _ in components))
    return "\n".join(
        f"    {name:{width}} {'█' * max(round(share / longest * _BAR_WIDTH), 1)} {ms} ms"
        for name, share, ms in components
    )


def format_advice(commit: Commit, savings: Savings) -> str:
    """Describe how much time a disk or a network that is twice as fast would save."""
    if not commit.round_trip:
        return f"A disk that is twice as fast would save {duration(savings.disk)}."
    return (
        f"Disks that are twice as fast would save {duration(savings.disk)}, and a network that is twice as fast "
        f"would save {duration(savings.network)}."
    )


def describe(findings: Findings) -> list[str]:
    """Return the report on the findings as paragraphs and charts, the most important first."""
    alone, *_, many = findings.loads
    commit = typical_commit(alone.commits)
    parts = latency_breakdown(commit, findings.ping)
    paragraphs = [
        f"A commit takes {format_breakdown(commit.latency, parts)}.",
        format_bars(commit.latency, parts),
        format_advice(commit, alone.savings),
    ]
    paragraphs += [describe_concurrency(many, findings.ping), format_load_table(findings.all_loads)]
    if findings.fixed_rates:
        paragraphs.append(describe_fixed_rate(findings.fixed_rates[-1], findings.ping))
    if findings.slow:
        follower, leader = (
            duration(typical_commit(findings.slow[role].commits).latency) for role in ("follower", "leader")
        )
        paragraphs.append(
            f"With {duration(SLOW_DISK_SECONDS)} of extra disk latency on one follower, a commit takes "
            f"{follower}. With the same delay on the leader, it takes {leader}."
        )
    if "the leader dies" in findings.waits:
        follower, leader = (duration(findings.waits[f"{role} dies"]) for role in ("a follower", "the leader"))
        paragraphs.append(
            f"When a follower dies, writes stall for at most {follower}. When the leader dies, they stall for {leader}."
        )
    paragraphs += map(describe_forecast, findings.forecasts)
    if findings.busy:
        paragraphs.append(
            "Other processes were using this machine during the measurement, so all times are inflated, "
            "especially the processing time."
        )
    return paragraphs


def describe_concurrency(load: Load, ping: float) -> str:
    """Describe the throughput and latency with many concurrent writers."""
    commit = typical_commit(load.commits)
    return (
        f"{load.writers} concurrent writers achieve {load.rate:,.0f} commits per second. Each commit "
        f"then takes {format_breakdown(commit.latency, latency_breakdown(commit, ping))}."
    )


def describe_fixed_rate(load: Load, ping: float) -> str:
    commit = typical_commit(load.commits)
    parts = format_breakdown(commit.latency, latency_breakdown(commit, ping))
    return (
        "Writers that wait for their responses fall into step, which hides queueing. If "
        f"{load.fixed_rate:,} writes per second arrive at random, a commit takes {parts}."
    )


def format_load_table(loads: Sequence[Load]) -> str:
    """Format throughput and latency by number of writers or rate. ``per sync`` is the number of commits that share one
    fsync.
    """
    rows = [f"    {'writers':>13}{'commits/s':>12}{'per sync':>11}{'time':>10}{'p99':>10}"]
    for load in loads:
        time, late = duration(typical_commit(load.commits).latency), duration(quantile(load.latencies, 0.99))
        rows.append(f"    {load.label:>13}{load.rate:>12,.0f}{load.shared:>11.1f}{time:>10}{late:>10}")
    return "\n".join(rows)


def describe_forecast(forecast: Forecast) -> str:
    """Compare the predicted latency with the measured one, and explain a large difference."""
    if not forecast.loss:  # omit the measured median, which can differ from the typical commit's latency
        expected = duration(quantile(forecast.predicted, 0.5))
        return f"Separate measurements of the network and the disk predict a commit latency of {expected}."
    p99, limit = quantile(forecast.measured, 0.99), quantile(forecast.predicted, 0.99)
    text = (
        f"With {forecast.loss * 100:g} % packet loss, the p99 commit latency is {duration(p99)}. The "
        f"predicted p99 is {duration(limit)}."
    )
    if p99 > max(_MISPREDICTION_FACTOR * limit, _MIN_RETRANSMIT_SECONDS):
        text += (
            " The prediction ignores that TCP retransmits a lost packet only after about 200 ms, which "
            "also blocks the following commits."
        )
    return text


def describe_running_server(commits: Sequence[Commit], savings: Savings) -> list[str]:
    """Return the report on the latest commits of a running server."""
    commit = typical_commit(commits)
    parts = latency_breakdown(commit)
    p99 = quantile([sample.latency for sample in commits], 0.99)
    return [
        f"A commit takes {format_breakdown(commit.latency, parts)}.",
        format_bars(commit.latency, parts),
        format_advice(commit, savings),
        f"These results cover the last {len(commits)} commits. The p99 latency was {duration(p99)}."
        + " The network time includes the time until a busy node reads a message." * bool(commit.round_trip),
    ]
