"""The requests of a log recovery, the responses that count, and how the node behaves during and after it."""

import pytest
from caveau.storage.raft.log.wal import mark_incomplete
from caveau.storage.raft.transport.messages import (
    AppendEntriesResponse,
    DamageReport,
    MatchIndexCheck,
    RecoveryRequest,
    RecoveryResponse,
    StaleTermResponse,
)

from .node import THREE_VOTERS, Node, entry, make_configuration
from .test_log_recovery import RecoveringNode


def receivers(sent, message_type):
    return [peer for peer, message in sent if isinstance(message, message_type)]


def test_a_request_is_repeated_twice_a_second():
    node = RecoveringNode()
    assert receivers(node.advance_time(0.25), RecoveryRequest) == []
    assert receivers(node.advance_time(0.25), RecoveryRequest) == ["b", "c"]


def test_request_ids_use_the_precision_of_the_random_number_and_fit_in_64_bits():
    node = RecoveringNode()
    old_request_id = node.request_id
    node.random += 2**-50
    node.reconnect()
    assert old_request_id < node.request_id < 2**63


def test_a_running_node_that_has_lost_entries_stops_voting_and_needs_two_rounds():
    node = Node()
    node.receive_append(entry(2), prev=1, prev_term=0, term=1, commit=2)
    node.step("c", MatchIndexCheck(term=2, match_index=4))
    assert (node.raft.term, node.raft.leader.id) == (2, "c")
    node.step("b", RecoveryRequest(7))
    (response,) = (message for _, message in node.run_cycle() if isinstance(message, RecoveryResponse))
    assert response.log_incomplete
    node.now += 1
    assert not node.grants_vote(term=9, last_term=8, last_index=99)
    node.configuration = THREE_VOTERS
    for _ in range(2):
        assert node.raft.recovery.is_querying
        node.now += 1
        node.request_id = RecoveringNode.last_request_id(node)
        RecoveringNode.receive_positions(node, "bc")
    assert not node.raft.recovery.is_querying


def test_a_querying_node_informs_a_deposed_leader_of_the_term():
    node = RecoveringNode()
    node.receive_append(prev=1, prev_term=0, term=0, leader="c")
    assert ("c", StaleTermResponse(1)) in node.run_cycle()


def test_a_node_without_its_files_keeps_the_leader_alive_and_requests_a_snapshot_but_accepts_no_entries():
    node = RecoveringNode()
    empty_node = Node()
    node.disk, node.state_machine = empty_node.disk, empty_node.state_machine
    mark_incomplete(node.disk)
    node.reconnect()
    node.start_second_round(last_index=1, last_term=0)
    node.receive_positions("bc", last_index=1, last_term=0)
    assert ("b", DamageReport(state_damaged=True, log_incomplete=True, wants_snapshot=True)) in node.run_cycle()
    node.receive_append(entry(2), prev=1, prev_term=0, term=3)
    assert receivers(node.run_cycle(), AppendEntriesResponse) == ["b"]
    assert node.raft.log.last_index == 1


def test_a_recovered_node_is_healthy_and_votes_again():
    node, changes = RecoveringNode(), []
    node.raft.damage.on_change = lambda: changes.append(node.raft.damage.log_incomplete)
    node.start_second_round()
    node.receive_positions("bc")
    node.receive_append(entry(3, 2), entry(4, 2), prev=2, prev_term=1, term=3)
    assert ("b", DamageReport(False, False, False)) in node.advance_time(1)
    assert changes == [False]
    assert node.grants_vote(term=4)


def test_the_configuration_comes_from_the_most_up_to_date_log():
    node = RecoveringNode()
    for _ in range(2):  # both rounds have the same request ID here
        node.configuration = THREE_VOTERS
        node.receive_positions("b", last_index=4)
        node.configuration = make_configuration("abcd")
        node.receive_positions("c", last_index=5)
    assert node.raft.recovery.is_querying


def test_the_log_of_a_learner_does_not_restrict_the_vote():
    node = RecoveringNode(make_configuration("abc", "d"))
    for _ in range(2):
        node.receive_positions("d", last_index=9)
        node.receive_positions("bc", last_index=4)
    assert node.grants_vote(term=4, last_index=4)


@pytest.mark.parametrize(
    ("voters", "learners", "incomplete", "recovers"),
    [("abc", "z", "", True), ("abcd", "", "d", False), ("abcde", "", "de", False), ("abcdefg", "", "fg", True)],
)
def test_all_other_voters_are_enough_if_a_majority_is_intact(voters, learners, incomplete, recovers):
    node = RecoveringNode(make_configuration(voters, learners))
    for _ in range(2):
        node.receive_positions(incomplete, incomplete=True)
        node.receive_positions(peer for peer in voters[1:] if peer not in incomplete)
    assert node.raft.recovery.is_querying is not recovers


def test_the_vote_is_used_up_even_if_no_peer_knows_a_later_term():
    node = RecoveringNode()
    node.receive_append(prev=2, prev_term=1, term=5)
    node.now += 1
    for _ in range(2):
        node.receive_positions("bc", term=3)
    assert node.raft.leader.id == "b"
    assert not node.grants_vote(term=5)
    assert node.grants_vote(term=6)


def test_the_leader_is_forgotten_if_a_peer_knows_a_later_term():
    node = RecoveringNode()
    node.receive_append(prev=2, prev_term=1, term=1)
    node.receive_positions("bc", term=3)
    assert (node.raft.term, node.raft.leader) == (3, None)
