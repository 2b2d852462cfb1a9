"""The latency breakdown of commits with known timings."""

from __future__ import annotations

from typing import Any

import pytest
from caveau.lab.commit import Commit, Shares, saved, shares, typical


def trace(followers: dict[str, tuple[float, float]], fsync: float = 1.0, quorum: float = 5.0) -> dict[str, Any]:
    """Build a commit trace. ``followers`` maps each name to its round-trip time and fsync time."""
    timings = {
        name: {"round_trip": trip, "fsync": follower_fsync} for name, (trip, follower_fsync) in followers.items()
    }
    times = {"queue": 0.5, "write": 0.0, "fsync": fsync, "quorum": quorum, "apply": 0.5}
    return {"index": 1, "size": 9, **times, "total": sum(times.values()), "followers": timings}


def test_the_answer_that_completes_the_majority_counts():
    commit = Commit.of(trace({"slow": (9.0, 3.0), "decisive": (6.0, 2.0), "fast": (2.0, 1.0)}))
    assert (commit.latency, commit.round_trip, commit.follower_fsync) == (7.0, 6.0, 2.0)


def test_a_node_that_does_not_vote_has_no_part_in_it():
    alone = Commit.of(trace({"reader": (6.0, 2.0)}, quorum=0.5))
    assert (alone.round_trip, alone.follower_fsync) == (0.0, 0.0)
    assert shares(alone, alone=True) == Shares(network=0.0, disk=1.0, program=1.5)


def test_a_commit_waits_for_a_follower():
    commit = Commit.of(trace({"b": (6.0, 2.0)}), 8.0)
    assert shares(commit, 3.0, alone=True) == Shares(network=3.0, disk=2.0, program=3.0)
    assert shares(commit, 3.0) == Shares(network=3.0, disk=2.0, program=1.5, waiting=1.5)
    assert shares(commit) == Shares(network=4.0, disk=2.0, program=0.5, waiting=1.5)


def test_a_commit_waits_for_the_disk_of_the_leader():
    commit = Commit.of(trace({"b": (6.0, 2.0)}, fsync=20.0, quorum=0.0))
    assert shares(commit, 3.0, alone=True) == Shares(network=0.0, disk=20.0, program=1.0)
    assert saved(commit, 3.0, network=0.5) == 0.0
    assert saved(commit, 3.0, disk=0.1) == 20.0 - (6.0 - 2.0 * 0.9)  # now the follower is slower


def test_an_answer_to_a_message_that_was_sent_twice():
    commit = Commit.of(trace({"b": (5.0, 700.0)}))
    assert (commit.round_trip, commit.follower_fsync) == (5.0, 5.0)


def test_only_one_kind_of_commits_is_typical():
    """The mean of both kinds would describe a commit that waits for neither the leader nor a follower."""
    by_leader = Commit.of(trace({"b": (6.0, 2.0)}, fsync=20.0, quorum=0.0), 8.0)
    by_follower = Commit.of(trace({"b": (6.0, 2.0)}), 8.0)
    assert typical([by_leader, by_follower, by_follower]) == by_follower
    assert typical([by_leader, by_leader, by_follower]) == by_leader


def test_one_node():
    commit = Commit.of(trace({}, quorum=0.0))
    assert shares(commit, 0.0, alone=True) == Shares(network=0.0, disk=1.0, program=1.0)
    assert saved(commit, 0.0, disk=0.5) == 0.5


def test_outliers_do_not_change_what_is_typical():
    commits = [Commit(latency, 0, 0, latency, 0, 0) for latency in (1.0, 2.0, 3.0, 4.0, 500.0)]
    assert typical(commits).latency == pytest.approx(3.5)
    with pytest.raises(ValueError, match="no commits"):
        typical([])
