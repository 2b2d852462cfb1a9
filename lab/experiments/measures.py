"""The metrics that summarize a run. ``expect`` statements refer to them by name."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

from ..prediction import quantile
from .leaderless import leaderless_seconds
from .run import Period, Read, Run, Write

SECONDS, COUNT = "s", ""


class Measure(NamedTuple):
    """A metric of a run. ``unit`` is ``SECONDS`` or ``COUNT``. ``about`` names the kind of client that it needs, if
    any. A latency is infinite if the requests that determine it never succeeded.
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
        [part for period in periods if period.until > since for part in _starting_at(period, since, requests)]
        for periods, requests in ((run.writing, run.writes), (run.reading, run.reads))
    )
    return replace(
        run,
        writing=writing,
        reading=reading,
        writes=[write for write in run.writes if write.ended >= since],
        reads=[read for read in run.reads if read.ended >= since],
        leader_changes=[turn for turn in run.leader_changes if turn.at >= since],
    )


def _starting_at(period: Period, since: float, requests: Sequence[Write] | Sequence[Read]) -> list[Period]:
    """Return the part of a period from ``since`` on. An open-loop writer's starts with its next due write, and a
    pausing client's at the end of its pause."""
    skipped = max(since - period.since, 0.0)
    if period.rate:
        return [period._replace(unmeasured=period.arrivals().count_before(skipped))]
    pause_ends = {
        request.client: request.ended + period.pause for request in requests if request.entry and request.ended < since
    }
    return [
        period._replace(first=client, last=client, since=max(period.since + skipped, pause_ends.get(client, 0.0)))
        for client in range(period.first, period.last + 1)
    ]


class Wait(NamedTuple):
    """The time that a client has waited for a successful response, including retries. ``entry`` is that of the response
    from ``node``, or 0 if none came before the client stopped. ``size`` is that of a written value, in bytes."""

    since: float
    until: float
    node: str = ""
    entry: int = 0
    size: int = 0

    @property
    def seconds(self) -> float:
        return self.until - self.since


def _closed_loop_waits(
    periods: Sequence[Period], requests: Sequence[Write] | Sequence[Read], end: float
) -> Iterator[Wait]:
    """A client completes its last request after its period, so only the ``end`` of the run cuts that wait short."""
    completions: defaultdict[int, list[tuple[float, str, int]]] = defaultdict(list)
    for request in requests:
        if request.entry:
            completions[request.client].append((request.ended, request.node, request.entry))
    for period in periods:
        for client in range(period.first, period.last + 1):
            since = period.since
            for at, node, entry in (*sorted(completions[client]), (period.until, period.node, 0)):
                yield Wait(since, min(at, end), node, entry if at <= end else 0, period.size)
                since = at + period.pause


def _open_loop_waits(run: Run) -> Iterator[Wait]:
    """Yield the wait of each open-loop write, from the time when it was due."""
    for period in run.writing:
        if not period.rate:
            continue
        arrivals = period.arrivals()
        acknowledged = {
            arrivals.number_at(write.began - period.since): (write.ended, write.node, write.entry)
            for write in reversed(run.writes)
            if write.entry and write.client == period.first
        }
        # A leader may commit a write and fail before it responds. The next leader does not repeat that write, so it
        # counts as acknowledged together with the next one.
        response = period.until, "", 0
        for number in reversed(range(period.unmeasured, arrivals.count_before(period.until - period.since))):
            response = acknowledged.get(number, response)
            yield Wait(period.since + arrivals.due_at(number), *response, period.size)


def latencies(run: Run) -> list[float]:
    """Return the latencies of the acknowledged writes, and of the open-loop writes that are still waiting at the end.

    A waiting write counts with the time that it has waited so far. If no acknowledged write has taken that long, the
    cluster may be dead, and the latency is infinite.
    """
    open_loop = {period.first for period in run.writing if period.rate}
    waits = [(write.ended - write.began, True) for write in run.writes if write.entry and write.client not in open_loop]
    waits += [(wait.seconds, bool(wait.entry)) for wait in _open_loop_waits(run)]
    slowest = max((wait for wait, is_acknowledged in waits if is_acknowledged), default=-inf)
    return [wait if wait <= slowest else inf for wait, _ in waits]


def write_waits(run: Run) -> Iterator[Wait]:
    yield from _closed_loop_waits([period for period in run.writing if not period.rate], run.writes, run.experiment.end)
    yield from _open_loop_waits(run)


def read_waits(run: Run) -> Iterator[Wait]:
    return _closed_loop_waits(run.reading, run.reads, run.experiment.end)


def _longest(waits: Iterator[Wait]) -> float:
    return max([0.0, *(wait.seconds for wait in waits)])


def _latency_quantile(q: float) -> Callable[[Run], float]:
    """Return a function that computes the ``q`` quantile of a run's write latency."""
    return lambda run: quantile(latencies(run) or [inf], q)


def _count_elections(run: Run) -> float:
    """Count how often a node won an election after the start."""
    return sum(turn.at > 0 and turn.leader == turn.node for turn in run.leader_changes)


def _median_read_latency(run: Run) -> float:
    """Return the median latency of the successful reads."""
    values = [read.ended - read.began for read in run.reads if read.entry]
    return quantile(values or [inf], 0.5)


MEASURES = {
    "wait": Measure("longest time that a writer waited for a response, including retries", SECONDS,
                    lambda run: _longest(write_waits(run))),
    "median": Measure("median latency of writes", SECONDS, _latency_quantile(0.5)),
    "p99": Measure("99th percentile latency of writes", SECONDS, _latency_quantile(0.99)),
    "read": Measure("median latency of reads", SECONDS, _median_read_latency, "readers"),
    "read-wait": Measure("longest time that a reader waited for a response, including retries", SECONDS,
                         lambda run: _longest(read_waits(run)), "readers"),
    "writes": Measure("acknowledged writes", COUNT, lambda run: sum(write.entry > 0 for write in run.writes)),
    "failed": Measure("writes that failed or had an unknown outcome", COUNT,
                      lambda run: sum(not write.entry for write in run.writes)),
    "elections": Measure("number of times a leader was elected", COUNT, _count_elections, ""),
    "leaderless": Measure("total time without a running leader", SECONDS, leaderless_seconds, ""),
}  # fmt: skip
