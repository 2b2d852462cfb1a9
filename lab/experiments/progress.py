"""Checks that a cluster makes progress whenever its conditions allow that, and compares bytes sent with bytes needed.

Each ``Phase`` is checked by itself. The bounds are generous, so that a violation is a defect and not bad luck.
"""

from collections.abc import Iterable, Iterator
from itertools import pairwise, permutations
from math import inf
from typing import NamedTuple, override

from ..units import byte_size, duration
from .request_path import RequestPaths
from .run import Period, Phase, Run, Violation

_FAILOVER_SECONDS = 6.0  # to start a node, connect, and hold two elections
_FAILOVER_ROUND_TRIPS = 30
_AFTERMATH_SECONDS = 25.0
"""How long TCP's backoff and a grown election timeout can outlast a partition, a pause or a stalled disk."""
_BYTES_PER_ROUND_TRIP = 64 << 10  # the least that a transfer must achieve
_MESSAGE_OVERHEAD_BYTES = 400  # of a write and its commit index
_MIN_BYTES_PER_SECOND = 16_000  # on a slower link, the heartbeats are a load of their own
_MAX_DISK_DELAY_SECONDS = 0.1
_SLACK_FACTOR = 2
_RESENT_BYTES_PER_CONNECTION = 128 << 10


class Traffic(NamedTuple):
    """The bytes of entries and snapshots that have crossed the links to ``node``, and those that it could use."""

    node: str
    sent: int
    needed: int

    @override
    def __str__(self) -> str:
        return f"{byte_size(self.sent)} sent to {self.node}, {byte_size(self.needed)} needed"


def traffic(run: Run, *, only_snapshots: bool = False) -> list[Traffic]:
    deliveries = [each for each in run.deliveries if each.is_snapshot or not only_snapshots]
    return [
        Traffic(node, sum(each.size for each in own), sum(each.needed for each in own))
        for node in run.experiment.nodes
        if (own := [each for each in deliveries if each.node == node])
    ]


def describe_traffic(run: Run) -> list[str]:
    lines = [f"    {each}" for each in traffic(run)]
    return ["Replicated data:", *lines] if lines else []


def check_progress(run: Run) -> list[Violation]:
    """Return the violations of a simulated run."""
    experiment = run.experiment
    if not experiment.can_check_progress:
        return []
    findings, paths = list(_check_traffic(run)), RequestPaths(run)
    for phase, until in zip(run.phases, [*(each.since for each in run.phases[1:]), experiment.end], strict=True):
        if until - phase.since > _FAILOVER_SECONDS:
            findings += _PhaseCheck(run, paths, phase, until).findings()
    details: dict[str, list[str]] = {}
    for description, detail in findings:
        details.setdefault(description, []).append(detail)
    return [Violation(description, len(texts), texts[0]) for description, texts in details.items()]


def _check_traffic(run: Run) -> Iterator[tuple[str, str]]:
    if run.experiment.keywords & {"drop", "corrupt-disk"}:
        return  # a node has to reject what follows a missing entry
    # Each new leader or connection starts with a guess, and with an entry for comparison.
    bursts = (period.size * (period.last - period.first + 1) for period in run.writing)
    largest_entry = max([0, *bursts, *(stages.trace["size"] for stages in run.stages)])
    terms = len({state.term for state in run.states})
    for subject, totals, factor, bytes_per_start in (
        ("the same part of a snapshot", traffic(run, only_snapshots=True), 1.2, _RESENT_BYTES_PER_CONNECTION),
        ("the same data", traffic(run), _SLACK_FACTOR, _RESENT_BYTES_PER_CONNECTION + 2 * largest_entry),
    ):
        for each in totals:
            starts = terms - 1 + sum(each.node in nodes for _, *nodes in run.connections)
            if each.sent > factor * each.needed + starts * bytes_per_start:
                yield f"{subject} was sent many times", str(each)


def _is_disturbed(phase: Phase, nodes: Iterable[str]) -> bool:
    """Return whether anything but bandwidth and latency holds up the messages between ``nodes``."""
    return any(
        phase.links[a, b].cut
        or phase.links[a, b].loss
        or 0 < phase.links[a, b].bandwidth < _MIN_BYTES_PER_SECOND
        or (a, b) in phase.drops
        or a in phase.paused
        or phase.disks[a] > _MAX_DISK_DELAY_SECONDS
        for a, b in permutations(nodes, 2)
    )


def _reachable(phase: Phase) -> list[str]:
    """Return the running nodes that are not cut off from all others."""
    running = [node for node in phase.disks if node not in phase.killed and node not in phase.paused]
    return [a for a in running if any(not phase.links[a, b].cut for b in running if b != a)]


def _round_trip(phase: Phase, nodes: Iterable[str]) -> float:
    """Return the longest round trip between two of ``nodes``, including an fsync."""
    trips = (
        2 * (phase.links[pair].delay + phase.links[pair].jitter) + phase.disks[pair[0]]
        for pair in permutations(nodes, 2)
    )
    return max(trips, default=0.0) + 0.002


class _PhaseCheck:
    def __init__(self, run: Run, paths: RequestPaths, phase: Phase, until: float) -> None:
        self._run, self._paths, self._phase, self._until = run, paths, phase, until
        self._first_leader, self._last_leader = paths.leader(phase.since), paths.leader(until - 0.001)
        self._nodes = _reachable(phase)
        self._writers = [period for period in run.writing if period.since < until <= period.until + 0.01]
        recent = [a for a, b in pairwise(run.phases) if phase.since - _AFTERMATH_SECONDS < b.since <= phase.since]
        is_aftermath = any(_is_disturbed(each, run.experiment.nodes) for each in recent)
        round_trip = max(map(self._voter_round_trip, (*recent, phase)))
        self._failover_seconds = _FAILOVER_SECONDS + _FAILOVER_ROUND_TRIPS * round_trip
        self._settled_at = phase.since + self._failover_seconds + _AFTERMATH_SECONDS * is_aftermath

    def _voter_round_trip(self, phase: Phase) -> float:
        """Return the longest round trip between the reachable voters, or between all nodes if they are no quorum."""
        leader, nodes = self._paths.leader(phase.since), _reachable(phase)
        leaders = {leader.node, self._last_leader.node}
        voters = set(leader.voters).intersection(nodes)
        return _round_trip(phase, leaders | voters if 2 * len(voters) > len(leader.voters) else phase.disks)

    def findings(self) -> Iterator[tuple[str, str]]:
        """Yield the description and the details of each violation."""
        states = [self._paths.state(node, at) for node in self._nodes for at in (self._settled_at, self._until)]
        if _is_disturbed(self._phase, self._nodes) or any(each.recovering or each.role == "halted" for each in states):
            return
        running = set(self._nodes) - {state.node for state in states if state.role in ("down", "removed")}
        leaders = self._first_leader, self._last_leader
        if all(2 * len(running.intersection(leader.voters)) > len(leader.voters) for leader in leaders):
            yield from self._check_leader()
            yield from self._check_writes(running)
            early = self._paths.leader(self._phase.since + 1)  # an ``add`` has taken effect by then, or has to wait
            members = ((*leader.voters, *leader.learners) for leader in (early, self._last_leader))
            for node in sorted(running.intersection(*members)):
                yield from self._check_follower(node)

    def _check_leader(self) -> Iterator[tuple[str, str]]:
        for at, node, rule, *_ in self._run.decisions:
            if rule == "alone" and node in self._nodes and self._settled_at < at < self._until:
                yield "a leader stepped down although it could reach a quorum", f"{node} at {at:.2f} s"

    def _check_writes(self, running: set[str]) -> Iterator[tuple[str, str]]:
        if not self._writers:
            return
        # A node that is promoted in this phase must have caught up before, so it may delay only the new writes.
        burst = sum(period.size * (period.last - period.first + 1) for period in self._writers)
        transfer = 0.0
        for voters in (self._first_leader.voters, self._last_leader.voters):
            seconds = [
                self._transfer_seconds(node, burst + self._missing_bytes(node) * (node in self._first_leader.voters))
                for node in running.intersection(voters)
            ]
            transfer = max(transfer, sorted(seconds)[len(voters) // 2])
        pause = min(map(self._longest_pause, self._writers))
        commits = [
            each.ended for each in self._run.writes if each.entry and self._phase.since < each.ended < self._until
        ]
        for since, until in pairwise([self._phase.since, *commits, self._until]):
            bound = max(self._settled_at - since, self._failover_seconds) + pause + transfer
            if until - since > bound:
                detail = f"none was committed from {since:.2f} s to {until:.2f} s, but {duration(bound)} are enough"
                yield "writes stopped although a quorum could communicate", detail

    def _longest_pause(self, period: Period) -> float:
        """Return the longest time in this phase for which the writers have had nothing to write."""
        if not period.rate:
            return period.pause
        return max(period.arrivals().gaps(self._phase.since - period.since, self._until - period.since))

    def _check_follower(self, node: str) -> Iterator[tuple[str, str]]:
        """The node must get what was committed before the phase, and then keep up."""
        since, missing = self._phase.since, self._missing_bytes(node)
        bound = self._settled_at - since + self._transfer_seconds(node, missing)
        for at in (since + bound, self._until) if since + bound < self._until else ():
            goal, last = self._paths.leader(at - bound).commit, self._paths.state(node, at).last
            if last < goal:
                detail = f"{node} had entry {last} of {goal} at {at:.2f} s"
                yield (
                    "a follower did not catch up",
                    f"{detail}, but {duration(bound)} are enough for {byte_size(missing)}",
                )
                return

    def _missing_bytes(self, node: str) -> int:
        """Return an upper bound for what ``node`` lacks: the writes since its commit index, and a snapshot."""
        run, since = self._run, self._phase.since
        periods = [period for period in run.writing if period.since < self._until]
        sizes = {client: period.size for period in periods for client in range(period.first, period.last + 1)}
        commit = self._paths.state(node, since).commit
        writes = [write for write in run.writes if write.began < since and not 0 < write.entry <= commit]
        return sum(sizes.values()) + sum(sizes[write.client] + _MESSAGE_OVERHEAD_BYTES for write in writes)

    def _transfer_seconds(self, node: str, size: int) -> float:
        """Return a bound for sending ``size`` bytes to ``node``. It is infinite if the link cannot carry the load."""
        phase, leader = self._phase, self._last_leader.node
        if node == leader:
            return 0.0
        round_trip = _round_trip(phase, (leader, node))
        rate = min(phase.links[leader, node].bandwidth or inf, _BYTES_PER_ROUND_TRIP / round_trip)
        load = sum(
            (period.size + _MESSAGE_OVERHEAD_BYTES)
            * (period.rate or (period.last - period.first + 1) / (period.pause + 0.001))
            for period in self._writers
        )
        if _SLACK_FACTOR * load > rate:
            return inf
        return _SLACK_FACTOR * size / (rate - load) + _FAILOVER_ROUND_TRIPS / 2 * round_trip
