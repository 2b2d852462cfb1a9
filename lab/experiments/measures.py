"""The metrics that summarize a run. ``expect`` statements refer to them by name."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

from ..prediction import quantile
from .run import Period, Read, Run, Write

SECONDS, COUNT = "s", ""


class Measure(NamedTuple):
    """A metric of a run. ``unit`` is ``SECONDS`` or ``COUNT``. ``requires`` names the kind of client that it needs, if
    any.
    """

    text: str
    unit: str
    find: Callable[[Run], float]
    about: str = "writers"

    def evaluate(self, run: Run) -> float:
        """Compute the metric over the measured part of the run."""
        return self.find(_measured_part(run))


def _measured_part(run: Run) -> Run:
    """Return the run without the requests and leader changes that precede the start of measurement."""
    since = run.experiment.measured
    if not since:
        return run
    writing, reading = (
        [period._replace(since=max(period.since, since)) for period in periods if period.until > since]
        for periods in (run.writing, run.reading)
    )
    return replace(
        run,
        writing=writing,
        reading=reading,
        writes=[write for write in run.writes if write.ended >= since],
        reads=[read for read in run.reads if read.ended >= since],
        leader_changes=[turn for turn in run.leader_changes if turn.at >= since],
    )


def _longest_wait(periods: Sequence[Period], requests: Sequence[Write] | Sequence[Read]) -> float:
    """Return the longest time that a client waited for a successful response, counting up to the end if none came."""
    completions: defaultdict[int, list[float]] = defaultdict(list)
    for request in requests:
        if request.entry:
            completions[request.client].append(request.ended)
    longest = 0.0
    for period in periods:
        for client in range(period.first, period.last + 1):
            before = period.since - period.pause
            for at in (*sorted(completions[client]), period.until):
                longest = max(longest, min(at, period.until) - before - period.pause)
                before = at
    return longest


def latencies(run: Run) -> list[float]:
    """Return the latencies of the acknowledged writes."""
    return [write.ended - write.began for write in run.writes if write.entry]


def _latency_quantile(q: float) -> Callable[[Run], float]:
    """Return a function that computes the ``q`` quantile of a run's write latency."""

    def compute(run: Run) -> float:
        values = latencies(run)
        return quantile(values, q) if values else run.experiment.end

    return compute


def _count_elections(run: Run) -> float:
    """Count how often a node became the leader after the start."""
    return sum(turn.at > 0 and turn.leader == turn.node for turn in run.leader_changes)


def _median_read_latency(run: Run) -> float:
    """Return the median latency of the successful reads."""
    values = [read.ended - read.began for read in run.reads if read.entry]
    return quantile(values, 0.5) if values else run.experiment.end


MEASURES = {
    "wait": Measure("longest time that a writer waited for a response, including retries", SECONDS,
                    lambda run: _longest_wait(run.writing, run.writes)),
    "median": Measure("median latency of acknowledged writes", SECONDS, _latency_quantile(0.5)),
    "p99": Measure("99th percentile latency of acknowledged writes", SECONDS, _latency_quantile(0.99)),
    "read": Measure("median latency of reads", SECONDS, _median_read_latency, "readers"),
    "read-wait": Measure("longest time that a reader waited for a response, including retries", SECONDS,
                         lambda run: _longest_wait(run.reading, run.reads), "readers"),
    "writes": Measure("acknowledged writes", COUNT, lambda run: sum(write.entry > 0 for write in run.writes)),
    "failed": Measure("writes that failed or had an unknown outcome", COUNT,
                      lambda run: sum(not write.entry for write in run.writes)),
    "elections": Measure("number of times a leader was elected", COUNT, _count_elections, ""),
}  # fmt: skip
