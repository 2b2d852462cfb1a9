"""When a node needs its next cycle, and how it treats a time during which it did not run."""

import pytest
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.transport.messages import AppendEntries, PreVote

from .node import Node, message_types


def test_a_follower_wakes_up_to_start_an_election():
    node = Node()
    seconds = node.raft.next_deadline() - node.now
    assert node.advance_time(seconds - 0.01) == []
    assert message_types(node.advance_time(0.01)) == {PreVote}


def test_an_idle_leader_wakes_up_in_time_for_its_heartbeats():
    node = Node()
    node.win_election()
    sent = []
    for _ in range(3):
        seconds = node.raft.next_deadline() - node.now
        assert 0 < seconds < node.timeouts.heartbeat
        sent += node.advance_time(seconds)
    assert message_types(sent) == {AppendEntries}


def test_a_follower_that_was_paused_starts_no_election():
    node = Node()
    node.now += 60
    node.raft.discount_pause(60)
    assert node.advance_time(0) == []


@pytest.mark.parametrize("was_paused", [True, False])
def test_a_leader_does_not_mistake_its_own_pause_for_a_lost_quorum(was_paused):
    node = Node()
    node.win_election()
    node.replicate()
    node.now += 60
    if was_paused:
        node.raft.discount_pause(60)
    node.run_cycle()
    assert node.raft.is_leader is was_paused


def test_custom_timeouts_keep_the_defaults_that_are_not_set():
    custom, default = Timeouts.custom(heartbeat=0.01), Timeouts()
    assert (custom.heartbeat, custom.election, custom.jitter) == (0.01, default.election, default.jitter)


def test_a_node_knows_why_its_election_timeout_has_its_length():
    timeouts = Node().timeouts
    assert timeouts.election_basis == "the minimum"
    timeouts.adopt_leader_timeout(2.0)
    assert timeouts.election_basis == "the leader's round trips"
    timeouts.record_round_trip("a", 5.0)
    assert timeouts.election_basis == "its own fsync times"
