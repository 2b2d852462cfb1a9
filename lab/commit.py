"""The latency of a write, by stage and by cause. The leader measures both (see ``commit_timing``)."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from statistics import fmean
from typing import Any, NamedTuple, Self


class TracedWrite(NamedTuple):
    """A write, with the ``CommitTrace`` of its entry in map form. Times are in seconds."""

    arrived_at: float
    latency: float
    trace: Mapping[str, Any]


def writes_of(trace: Mapping[str, Any]) -> Iterator[TracedWrite]:
    """Yield the writes that share an entry, as if they had arrived at equal intervals."""
    for number in range(trace["writes"]):
        delay = trace["spread"] * number / max(trace["writes"] - 1, 1)
        yield TracedWrite(trace["queued_at"] + delay, trace["total"] - delay, trace)


@dataclass(frozen=True, slots=True)
class Commit:
    """The stages and the causes of a write's ``latency``, in seconds (see ``CommitTrace`` and ``CommitParts``).

    ``round_trip`` and the next two fields belong to the last follower that the quorum needed, and are 0 without one.
    """

    latency: float
    queue: float
    write: float
    fsync: float
    quorum: float
    apply: float
    round_trip: float = 0.0
    follower_fsync: float = 0.0
    follower_waiting: float = 0.0
    network: float = 0.0
    disk: float = 0.0
    program: float = 0.0
    waiting: float = 0.0

    @classmethod
    def from_trace(cls, trace: Mapping[str, Any], latency: float | None = None) -> Self:
        """Build a commit from a ``CommitTrace`` in map form. ``latency`` defaults to that of its first write."""
        latency = trace["total"] if latency is None else latency
        parts, follower = dict(trace["parts"]), trace["quorum_follower"] or {}
        # The trace describes the first write. A later one has missed the start of the queue, which is the waiting.
        missed = min(max(trace["total"] - latency, 0.0), trace["queue"])
        missed_waiting = min(missed, trace["queue_waiting"])
        parts["waiting"] -= missed_waiting
        parts["program"] -= missed - missed_waiting
        return cls(
            latency,
            *(trace[name] for name in ("queue", "write", "fsync", "quorum", "apply")),
            *(follower.get(name) or 0.0 for name in ("round_trip", "fsync", "waiting")),
            **parts,
        )


@dataclass(frozen=True, slots=True)
class LatencyBreakdown:
    """The latency of a commit by cause, in seconds. ``program`` is processing time, ``waiting`` is time spent behind
    other commits, and ``unexplained`` is what no measurement covers.
    """

    network: float
    disk: float
    program: float
    waiting: float = 0.0
    unexplained: float = 0.0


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
        kinds[sample.network > 0].append(sample)
    middle = max(kinds, key=len)
    return Commit(*(fmean(getattr(sample, field.name) for sample in middle) for field in fields(Commit)))


def latency_breakdown(commit: Commit, ping: float | None = None) -> LatencyBreakdown:
    """Split the latency of a commit into its causes.

    ``ping`` is the network's round trip time. If it is unknown, the time until a busy process reads a message counts as
    network time. Otherwise, that time is unexplained.
    """
    network = commit.network if ping is None else min(commit.network, ping)
    measured = network, commit.disk, commit.program, commit.waiting
    return LatencyBreakdown(*measured, max(commit.latency - sum(measured), 0.0))
