"""The latency breakdown of commits with known timings."""

from __future__ import annotations

from typing import Any

import pytest
from caveau.lab.commit import Commit, LatencyBreakdown, estimate_saving, latency_breakdown, typical_commit


def trace(followers: dict[str, tuple[float, float]], fsync: float = 1.0, quorum: float = 5.0) -> dict[str, Any]:
    """Build a commit trace. ``followers`` maps each name to its round-trip time and fsync time."""
    timings = {
        name: {"round_trip": trip, "fsync": follower_fsync} for name, (trip, follower_fsync) in followers.items()
    }
    times = {"queue": 0.5, "write": 0.0, "fsync": fsync, "quorum": quorum, "apply": 0.5}
    return {"index": 1, "size": 9, **times, "total": sum(times.values()), "followers": timings}


def test_the_response_that_completes_the_quorum_counts():
    commit = Commit.from_trace(trace({"slow": (9.0, 3.0), "decisive": (6.0, 2.0), "fast": (2.0, 1.0)}))
    assert (commit.latency, commit.round_trip, commit.follower_fsync) == (7.0, 6.0, 2.0)


def test_non_voters_are_ignored():
    alone = Commit.from_trace(trace({"reader": (6.0, 2.0)}, quorum=0.5))
    assert (alone.round_trip, alone.follower_fsync) == (0.0, 0.0)
    assert latency_breakdown(alone, single_writer=True) == LatencyBreakdown(network=0.0, disk=1.0, program=1.5)


def test_a_commit_waits_for_a_follower():
    commit = Commit.from_trace(trace({"b": (6.0, 2.0)}), 8.0)
    assert latency_breakdown(commit, 3.0, single_writer=True) == LatencyBreakdown(network=3.0, disk=2.0, program=3.0)
    assert latency_breakdown(commit, 3.0) == LatencyBreakdown(network=3.0, disk=2.0, program=1.5, waiting=1.5)
    assert latency_breakdown(commit) == LatencyBreakdown(network=4.0, disk=2.0, program=0.5, waiting=1.5)


def test_a_commit_waits_for_the_disk_of_the_leader():
    commit = Commit.from_trace(trace({"b": (6.0, 2.0)}, fsync=20.0, quorum=0.0))
    assert latency_breakdown(commit, 3.0, single_writer=True) == LatencyBreakdown(network=0.0, disk=20.0, program=1.0)
    assert estimate_saving(commit, 3.0, network=0.5) == 0.0
    assert estimate_saving(commit, 3.0, disk=0.1) == 20.0 - (6.0 - 2.0 * 0.9)  # now the follower is slower


def test_a_response_to_a_resent_message():
    commit = Commit.from_trace(trace({"b": (5.0, 700.0)}))
    assert (commit.round_trip, commit.follower_fsync) == (5.0, 5.0)


def test_only_one_kind_of_commits_is_typical():
    """The mean of both kinds would describe a commit that waits for neither the leader nor a follower."""
    by_leader = Commit.from_trace(trace({"b": (6.0, 2.0)}, fsync=20.0, quorum=0.0), 8.0)
    by_follower = Commit.from_trace(trace({"b": (6.0, 2.0)}), 8.0)
    assert typical_commit([by_leader, by_follower, by_follower]) == by_follower
    assert typical_commit([by_leader, by_leader, by_follower]) == by_leader


def test_one_node():
    commit = Commit.from_trace(trace({}, quorum=0.0))
    assert latency_breakdown(commit, 0.0, single_writer=True) == LatencyBreakdown(network=0.0, disk=1.0, program=1.0)
    assert estimate_saving(commit, 0.0, disk=0.5) == 0.5


def test_outliers_do_not_change_what_is_typical():
    commits = [Commit(latency, 0, 0, latency, 0, 0) for latency in (1.0, 2.0, 3.0, 4.0, 500.0)]
    assert typical_commit(commits).latency == pytest.approx(3.5)
    with pytest.raises(ValueError, match="no commits"):
        typical_commit([])
