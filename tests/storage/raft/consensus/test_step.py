"""Which messages make ``Raft.step`` request a cycle, and what it does without one."""

import pytest
from caveau.storage.raft.transport.messages import NodeRemoved, PreVote, ReadIndex, ReadIndexResponse, StaleTermResponse

from .node import Node, of_type


@pytest.fixture
def leader():
    """An idle leader with a lease. Both followers have its last entry, 2, and know that it is committed."""
    node = Node()
    node.win_election()
    for peer in "bc":
        node.receive_response(peer, 3)
    node.advance_time(0)
    node.advance_time(0.01)
    return node


def test_only_the_response_that_completes_a_quorum_requires_a_cycle(leader):
    leader.propose()
    leader.run_cycle()
    assert leader.receive_response("b", 3) is False
    assert leader.receive_response("b", 4) is True
    leader.run_cycle()
    assert leader.receive_response("c", 4) is False


def test_a_response_requires_a_cycle_if_a_proposal_is_waiting(leader):
    leader.propose()
    assert leader.receive_response("b", 3) is True


def test_a_response_requires_a_cycle_during_a_leadership_transfer(leader):
    leader.raft.replication.transferring_leadership = True
    assert leader.receive_response("b", 3) is True


def test_a_read_requires_cycles_only_without_a_lease(leader):
    assert leader.step("b", ReadIndex(1)) is False
    leader.raft.replication.revoke_lease()
    assert leader.step("b", ReadIndex(2)) is True
    leader.run_cycle()
    assert leader.receive_response("b", 3) is True


def test_a_read_requires_a_cycle_if_the_follower_lacks_the_commit_index(leader):
    leader.propose()
    leader.run_cycle()
    leader.receive_response("b", 4)
    leader.run_cycle()
    assert leader.step("b", ReadIndex(1)) is True


def test_a_read_index_response_requires_no_cycle():
    assert Node().step("b", ReadIndexResponse(1, 1)) is False


def test_a_deposed_leader_fails_its_proposals_before_the_next_cycle(leader):
    outcome = leader.propose()
    leader.run_cycle()
    assert leader.step("b", StaleTermResponse(5)) is True
    assert "leadership was lost" in str(outcome[0])


def test_an_established_leader_does_not_announce_itself_again(leader):
    leader.step("b", StaleTermResponse(1))
    assert leader.sent == []


def test_a_removed_node_is_notified_although_its_term_is_old(leader):
    leader.step("z", PreVote(0, 1, 0))
    assert of_type(NodeRemoved, leader.sent) == [("z", NodeRemoved(1))]
