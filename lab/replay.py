"""Predicts the latency with faster disks or a faster network, from the traces of one run.

Scaling each part of the latency would be wrong when commits overlap: a disk that is twice as fast may finish before the
next write arrives, and then all waiting disappears. So the writes are replayed, at the times when they arrived, through
a model of the leader's cycle with each node's median sync and round trip. The model has no processing time, so only
the difference between two replays is used.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from math import inf
from operator import attrgetter
from statistics import median
from typing import NamedTuple

from .commit import TracedWrite
from .prediction import quantile

_ROUNDING_SECONDS = 1e-7


@dataclass(frozen=True, slots=True)
class Savings:
    """By how many seconds the median latency would fall if all disks, or all links, were twice as fast, and the
    same for the p99."""

    disk: float = 0.0
    network: float = 0.0
    disk_p99: float = 0.0
    network_p99: float = 0.0


def estimate_savings(writes: Sequence[TracedWrite], *, batching: bool = True) -> Savings:
    """``writes`` must be consecutive ones, and not a sample."""
    periods = _busy_periods(writes)
    leader = _Node(median(write.trace["last_fsync"] for write in writes), 0.0)
    followers = _median_followers(writes)

    def replay(disk: float, network: float) -> list[float]:
        scaled_leader = leader.scaled(disk, network)
        scaled = {name: follower.scaled(disk, network) for name, follower in followers.items()}
        return list(chain.from_iterable(_replay(period, scaled_leader, scaled, batching) for period in periods))

    today, faster_disks, faster_network = replay(1.0, 1.0), replay(0.5, 1.0), replay(1.0, 0.5)

    def saving(faster: list[float], q: float) -> float:
        return max(quantile(today, q) - quantile(faster, q), 0.0)

    return Savings(
        disk=saving(faster_disks, 0.5),
        network=saving(faster_network, 0.5),
        disk_p99=saving(faster_disks, 0.99),
        network_p99=saving(faster_network, 0.99),
    )


def _busy_periods(writes: Sequence[TracedWrite]) -> list[list[TracedWrite]]:
    """Group the writes that have overlapped. Each group is replayed alone, because a writer that has waited for its
    response must not overtake it in the model."""
    periods: list[list[TracedWrite]] = []
    busy_until = -inf
    for write in sorted(writes, key=attrgetter("arrived_at")):
        if write.arrived_at >= busy_until - _ROUNDING_SECONDS:
            periods.append([])
        periods[-1].append(write)
        busy_until = max(busy_until, write.arrived_at + write.latency)
    return periods


class _Node(NamedTuple):
    """The seconds of a sync, and of a message's way from the leader."""

    fsync: float
    one_way: float

    def scaled(self, disk: float, network: float) -> _Node:
        return _Node(self.fsync * disk, self.one_way * network)


def _median_followers(writes: Sequence[TracedWrite]) -> dict[str, _Node]:
    samples = defaultdict[str, list[_Node]](list)
    for write in writes:
        for name, follower in write.trace["followers"].items():
            if follower["voter"]:
                busy = follower["fsync"] if follower["busy"] is None else follower["busy"]
                samples[name].append(_Node(follower["fsync"], max(follower["round_trip"] - busy, 0.0) / 2))
    return {name: _Node(*map(median, zip(*nodes, strict=True))) for name, nodes in samples.items()}


class _Disk:
    """With ``batching``, it syncs together everything that has arrived during the previous sync."""

    def __init__(self, batching: bool) -> None:
        self._batching = batching
        self._started_at = self._finished_at = -inf

    def sync(self, arrived_at: float, seconds: float) -> float:
        """Return when an entry is durable."""
        if arrived_at > self._started_at or not self._batching:
            self._started_at = max(arrived_at, self._finished_at)
            self._finished_at = self._started_at + seconds
        return self._finished_at


def _replay(
    writes: Sequence[TracedWrite], leader: _Node, followers: Mapping[str, _Node], batching: bool
) -> Iterator[float]:
    """Return the latencies of ``writes`` in the model."""
    arrivals = [write.arrived_at for write in writes]
    leader_disk, follower_disks = _Disk(batching), {name: _Disk(batching) for name in followers}
    cycle_starts: list[float] = []
    cycle_ends = [-inf]
    entries: list[tuple[Sequence[float], float]] = []  # the arrivals in each entry, and when a quorum has it
    first = 0
    while first < len(writes):
        trace, started_at = writes[first].trace, max(arrivals[first], cycle_ends[-1])
        durable_at = leader_disk.sync(started_at, leader.fsync)
        acknowledgements = [
            follower_disks[name].sync(started_at + follower.one_way, follower.fsync) + follower.one_way
            for name, follower in followers.items()
            if name in trace["followers"]
        ]
        # The leader appends no other entry until its own sync has finished, or the followers alone form a quorum.
        cycle_starts.append(started_at)
        cycle_ends.append(min(durable_at, _nth(acknowledgements, trace["quorum_size"], inf)))
        last = bisect_right(arrivals, started_at) if batching else first + 1
        entries.append((arrivals[first:last], _nth([durable_at, *acknowledgements], trace["quorum_size"], durable_at)))
        first = last
    # If the leader is in another cycle when the quorum is complete, it commits the entry at the end of that cycle.
    return (
        max(quorum_at, cycle_ends[bisect_right(cycle_starts, quorum_at - _ROUNDING_SECONDS)]) - arrived_at
        for entry_arrivals, quorum_at in entries
        for arrived_at in entry_arrivals
    )


def _nth(times: Sequence[float], number: int, default: float) -> float:
    return sorted(times)[number - 1] if len(times) >= number else default
