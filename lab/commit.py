"""Breaks down the latency of a commit.

The leader sends an entry to its followers while it writes the entry to its own disk. The entry is committed when a
quorum has it on disk. So the commit waits for the node that completes the quorum, which is either the leader with its
own disk or a follower.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, Self

_ROUNDING_SECONDS = 1e-6
"""Seconds by which sums of the stages may differ from measured times."""


@dataclass(frozen=True, slots=True)
class Commit:
    """The stages of a commit in seconds, as the leader measures them (see ``CommitTrace``).

    ``latency`` is how long the writer waited. ``round_trip`` and ``follower_fsync`` belong to the follower whose
    response completed the quorum, and are 0 in a single-node cluster.
    """

    latency: float
    queue: float
    write: float
    fsync: float
    quorum: float
    apply: float
    round_trip: float = 0.0
    follower_fsync: float = 0.0

    @classmethod
    def from_trace(cls, trace: Mapping[str, Any], latency: float | None = None) -> Self:
        """Build a commit from a ``CommitTrace`` in map form. ``latency`` defaults to the total time that the leader
        measured.
        """
        queue, write, fsync, quorum, apply = (trace[name] for name in ("queue", "write", "fsync", "quorum", "apply"))
        waited = write + fsync + quorum
        # The response to a retransmitted message can arrive in less time than the fsync it reports, so the fsync is
        # capped at the round trip. Nodes that responded after the commit, such as non-voters, did not contribute to it.
        responses = [(follower["round_trip"], min(follower.values())) for follower in trace["followers"].values()]
        decisive = max(
            (response for response in responses if response[0] <= waited + _ROUNDING_SECONDS), default=(0.0, 0.0)
        )
        return cls(trace["total"] if latency is None else latency, queue, write, fsync, quorum, apply, *decisive)


@dataclass(frozen=True, slots=True)
class LatencyBreakdown:
    """The latency of a commit by cause, in seconds. ``program`` is processing time, and ``waiting`` is time spent
    behind earlier commits.
    """

    network: float
    disk: float
    program: float
    waiting: float = 0.0


def typical_commit(commits: Sequence[Commit]) -> Commit:
    """Return the mean of the commits whose latency is near the median. Raises ValueError if there are no commits.

    Some commits wait for a follower and others for the leader's disk. Only the more frequent kind is averaged.
    """
    if not commits:
        raise ValueError("there are no commits")
    ordered = sorted(commits, key=lambda commit: commit.latency)
    middle = ordered[len(ordered) * 4 // 10 : len(ordered) * 6 // 10 + 1]
    kinds: tuple[list[Commit], list[Commit]] = ([], [])
    for sample in middle:
        kinds[sample.round_trip > sample.write + sample.fsync].append(sample)
    middle = max(kinds, key=len)
    return Commit(*(sum(getattr(sample, field.name) for sample in middle) / len(middle) for field in fields(Commit)))


def latency_breakdown(commit: Commit, ping: float | None = None, *, single_writer: bool = False) -> LatencyBreakdown:
    """Split the latency of a commit into network, disk, processing and queueing time.

    ``ping`` is the network's round trip time. If it is unknown, the followers' processing time counts as network time.
    ``single_writer`` means that there was no earlier commit to wait for.
    """
    leader_disk = commit.write + commit.fsync
    if commit.round_trip > leader_disk:
        disk = commit.follower_fsync
        network = commit.round_trip - disk
        network = network if ping is None else min(network, ping)
    else:
        disk, network = leader_disk, 0.0
    waiting = 0.0 if single_writer else max(commit.latency - leader_disk - commit.quorum - commit.apply, 0.0)
    return LatencyBreakdown(network, disk, max(commit.latency - waiting - disk - network, 0.0), waiting)


def estimate_saving(commit: Commit, ping: float | None = None, *, disk: float = 1.0, network: float = 1.0) -> float:
    """Return how many seconds faster the commit would be if disk and network times were scaled by these factors."""
    leader_disk = commit.write + commit.fsync
    transit = commit.round_trip - commit.follower_fsync
    trip = transit if ping is None else min(transit, ping)
    faster = commit.round_trip - commit.follower_fsync * (1 - disk) - trip * (1 - network)
    return max(leader_disk, commit.round_trip) - max(leader_disk * disk, faster)
