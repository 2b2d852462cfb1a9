"""Connections that carry heartbeats but no entries, or nothing at all."""

import pytest
from caveau.storage.raft.transport.messages import AppendEntries, PreVote, PreVoteResponse, TimeoutNow

from .node import Node, message_types, of_type
from .test_replication import established_leader


def lead(node, seconds, healthy="", stalled="bc"):
    """Let time pass, in which ``stalled`` get only bare heartbeats. Return whether the node still leads."""
    for _ in range(round(seconds / 0.05)):
        for peer, request in of_type(AppendEntries, node.advance_time(0.05)):
            if peer in healthy or (peer in stalled and request.is_bare_heartbeat):
                node.receive_response(peer, request.prev_log_index + len(request.entries) + 1, sent_at=request.sent_at)
        if not node.raft.is_leader:
            return False
    return True


@pytest.fixture
def node():
    node = established_leader()
    assert lead(node, 0.5, healthy="bc")
    return node


@pytest.mark.parametrize("stalled", ["bc", "b"], ids=["both stalled", "one stalled and one down"])
def test_a_leader_whose_entries_reach_no_quorum_steps_down_and_reconnects(node, stalled):
    outcome = node.propose()
    assert lead(node, 0.6, stalled=stalled)
    assert not lead(node, 0.3, stalled=stalled)
    assert node.reconnected == []
    node.advance_time(node.raft.next_deadline() - node.now)
    assert node.reconnected == list(stalled)
    assert isinstance(outcome[0], Exception)


def test_it_then_lets_the_others_campaign_first(node):
    assert not lead(node, 1)
    assert PreVote not in message_types(node.advance_time(2))
    assert PreVote in message_types(node.advance_time(2))


def test_it_asks_the_most_up_to_date_voter_to_take_over(node):
    node.propose()
    node.replicate("c")
    assert lead(node, 0.6)
    assert of_type(TimeoutNow, node.advance_time(0.3)) == [("c", TimeoutNow(node.raft.term))]
    assert not node.raft.reads.has_lease


def test_a_stalled_minority_is_reconnected_without_an_election(node):
    assert lead(node, 9, healthy="b")
    assert node.reconnected == []
    assert lead(node, 2, healthy="b")
    assert node.reconnected == ["c"]


def test_a_large_entry_is_not_stalled_while_its_parts_arrive(node):
    node.propose(400_000)
    for count in range(40):
        node.receipts |= {"b": count, "c": count}
        assert lead(node, 1)
    assert node.reconnected == []
    assert not lead(node, 6)


@pytest.mark.parametrize(("seconds_later", "still_leads"), [(1, True), (120, False)])
def test_a_recent_gap_makes_the_leader_more_patient(node, seconds_later, still_leads):
    assert lead(node, 0.5)
    assert lead(node, seconds_later, healthy="bc")
    assert lead(node, 1.5) == still_leads


def test_the_leaders_own_pause_is_not_a_stall(node):
    assert lead(node, 0.3)
    node.now += 20
    node.raft.discount_pause(20)
    assert lead(node, 0.2)


def test_a_node_without_a_leader_reconnects_to_voters_that_ignore_its_pre_votes():
    node = Node()
    for _ in range(7):
        node.advance_time(1)
        node.step("b", PreVoteResponse(node.raft.term + 1, granted=False))
    assert node.reconnected == ["c"]


def test_a_follower_keeps_its_idle_connections():
    node = Node()
    for _ in range(30):
        node.receive_append(prev=0, prev_term=0, term=1)
        node.advance_time(0.5)
    assert node.reconnected == []
