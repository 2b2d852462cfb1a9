"""Linearizable reads (§6.4 of the dissertation). A read gets an index, or None if it has to be retried."""

import pytest
from caveau.common.errors import StoreError
from caveau.storage.raft.transport.messages import ReadIndex, ReadIndexResponse, StaleTermResponse

from .node import Node, entry, of_type


def read(node):
    outcome = []
    node.raft.reads.request(outcome.append)
    return outcome


@pytest.fixture
def leader():
    """A leader with a lease that has applied its last entry, 2."""
    node = Node()
    node.win_election()
    node.replicate("bc")
    return node


@pytest.fixture
def follower():
    node = Node()
    node.receive_append(entry(2), entry(3), prev=1, prev_term=0, term=1)
    node.run_cycle()
    return node


def test_a_leader_with_a_lease_reads_immediately(leader):
    assert leader.raft.reads.can_read_locally
    assert read(leader) == [2]


def test_a_read_waits_for_the_entries_that_are_committed_but_not_applied(leader):
    leader.propose()
    leader.run_cycle()
    leader.receive_response("b", 4)
    updates = leader.raft.commit()
    assert not leader.raft.reads.can_read_locally
    outcome = read(leader)
    assert outcome == []
    leader.state_machine.apply(updates)
    leader.raft.finish_cycle(updates)
    assert outcome == [3]


def test_a_read_without_a_lease_waits_for_a_quorum(leader):
    leader.raft.replication.revoke_lease()
    outcome = read(leader)
    leader.advance_time(0)
    assert outcome == []
    leader.replicate()
    assert outcome == [2]


@pytest.mark.parametrize("cause", ["a later term", "no quorum"])
def test_a_deposed_leader_fails_its_reads(leader, cause):
    leader.raft.replication.revoke_lease()
    outcome = read(leader)
    leader.run_cycle()
    if cause == "a later term":
        leader.step("b", StaleTermResponse(5))
    else:
        leader.advance_time(60)
    assert outcome == [None]


def test_a_read_that_waits_for_a_leader_is_served_when_its_own_node_is_elected():
    node = Node()
    outcome = read(node)
    node.win_election()
    assert outcome == []
    node.replicate()
    node.replicate()
    assert outcome == [2]


def test_a_follower_gives_no_read_index(follower):
    follower.step("c", ReadIndex(7))
    assert follower.sent == [("c", ReadIndexResponse(7, 0))]


@pytest.mark.parametrize(("index", "expected"), [(3, 3), (0, None)])
def test_a_follower_gets_the_index_from_the_leader(follower, index, expected):
    outcome = read(follower)
    [(receiver, request)] = of_type(ReadIndex, follower.sent)
    follower.step(receiver, ReadIndexResponse(request.request_id, index))
    assert (receiver, outcome) == ("b", [expected])


def test_a_forwarded_read_fails_when_the_leader_disconnects(follower):
    outcome = read(follower)
    follower.raft.on_connection_change("b", False)
    assert outcome == [None]


def test_a_wait_ends_when_its_index_is_applied_unless_it_is_cancelled(follower):
    reads, applied, cancelled = follower.raft.reads, [], []
    reads.call_when_applied(3, applied.append)
    reads.call_when_applied(3, cancel_me := lambda index: cancelled.append(index))
    reads.cancel_wait(cancel_me)
    for commit, expected in ((2, []), (3, [3])):
        follower.receive_append(prev=3, prev_term=1, term=1, commit=commit)
        follower.run_cycle()
        assert applied == expected
    assert cancelled == []


def test_a_stopping_node_fails_its_reads_and_waits():
    node, waited = Node(), []
    outcome = read(node)
    node.raft.reads.call_when_applied(9, waited.append)
    node.raft.fail(StoreError("the node is stopping"))
    assert outcome == waited == [None]
