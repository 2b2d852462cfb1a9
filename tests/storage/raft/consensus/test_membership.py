"""Membership changes (chapter 4 of the dissertation), and how a node learns that it was removed."""

import pytest
from caveau.storage.raft.consensus import membership
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.raft import RemovedFromCluster
from caveau.storage.raft.interface import Configuration, MembershipRefused, Server
from caveau.storage.raft.transport.messages import (
    NodeRemoved,
    PreVote,
    RecoveryRequest,
    RecoveryResponse,
    StaleTermResponse,
)

from .node import Node, append_requests, make_configuration, of_type

MEMBERS = make_configuration("ab", learners="c")


def propose_change(node, change):
    outcome = []
    node.raft.propose(Proposal(b"", lambda index, error: outcome.append(error or index), change=change))
    return outcome


@pytest.fixture
def leader():
    node = Node()
    node.win_election()
    node.replicate("bc")
    return node


@pytest.mark.parametrize(("change", "expected"), [
    (membership.add_learner(Server("d", "d")), make_configuration("ab", learners="cd").servers),
    (membership.add_learner(Server("b", "moved")), (Server("a", "a"), Server("b", "moved"), Server("c", "c", False))),
    (membership.change_address("c", "b"), (Server("a", "a"), Server("b", "b"), Server("c", "b", voter=False))),
    (membership.promote("c", lambda _: True), make_configuration("abc").servers),
    (membership.demote("b", "a"), make_configuration("a", learners="bc").servers),
    (membership.remove("b", "a"), make_configuration("a", learners="c").servers),
    (membership.remove("z", "a"), MEMBERS.servers),
])  # fmt: skip
def test_a_change_affects_one_node(change, expected):
    assert change(MEMBERS) == expected


@pytest.mark.parametrize(("change", "problem"), [
    (membership.add_learner(Server("d", "b")), "b is the address of node b"),
    (membership.change_address("z", "z"), "node z is not a member"),
    (membership.promote("z", lambda _: True), "node z is not a member"),
    (membership.promote("b", lambda _: True), "node b is already a voter"),
    (membership.promote("c", lambda _: False), "node c has not caught up"),
    (membership.demote("c", "a"), "node c is not a voter"),
    (membership.demote("a", "a"), "transfer leadership to another node first"),
    (membership.remove("a", "a"), "transfer leadership to another node first"),
])  # fmt: skip
def test_an_impossible_change_is_rejected(change, problem):
    with pytest.raises(MembershipRefused, match=problem):
        change(MEMBERS)


def test_the_only_voter_cannot_be_removed():
    with pytest.raises(MembershipRefused, match="the only voter"):
        membership.remove("a", "a")(make_configuration("a", learners="b"))


@pytest.mark.parametrize("server", [Server("", "d"), Server("d", "")])
def test_a_new_node_needs_an_id_and_an_address(server):
    with pytest.raises(MembershipRefused, match="needs an id and an address"):
        membership.add_learner(server)


def test_a_demoted_node_counts_towards_the_quorum_only_after_its_promotion(leader):
    propose_change(leader, membership.demote("c", "a"))
    leader.replicate()
    outcome = leader.propose()
    leader.replicate("c")
    assert outcome == []
    propose_change(leader, membership.promote("c", lambda _: True))
    leader.replicate("c")
    assert outcome == [4]


def test_a_change_without_effect_succeeds_and_appends_nothing(leader):
    outcome = propose_change(leader, membership.remove("z", "a"))
    leader.run_cycle()
    assert (outcome, leader.raft.log.last_index) == ([1], 2)


def test_a_node_is_told_of_its_removal_only_after_the_commit(leader):
    outcome = propose_change(leader, membership.remove("c", "a"))
    assert of_type(NodeRemoved, leader.advance_time(0)) == []
    assert of_type(NodeRemoved, leader.replicate() + leader.advance_time(0)) == [("c", NodeRemoved(3))]
    assert (outcome, leader.state_machine.configuration.servers) == ([3], make_configuration("ab").servers)


def entries_for(peer, sent):
    return [index for _, indexes in append_requests(sent, peer) for index in indexes]


@pytest.mark.parametrize(("change", "after_commit"), [(membership.remove, []), (membership.demote, [4, 5])])
def test_a_voter_does_not_get_the_change_that_ends_its_vote_before_the_commit(leader, change, after_commit):
    leader.propose()
    propose_change(leader, change("c", "a"))
    leader.propose()
    sent = leader.run_cycle() + leader.advance_time(0.2)
    assert (entries_for("b", sent), entries_for("c", sent)) == ([3, 4, 5], [3])
    assert entries_for("c", leader.replicate("b") + leader.advance_time(0.01)) == after_commit


def test_a_node_that_missed_its_removal_is_told_when_it_campaigns(leader):
    leader.step("z", PreVote(5, 1, 0))
    assert of_type(NodeRemoved, leader.sent) == [("z", NodeRemoved(1))]


def test_a_node_that_is_not_a_member_can_query_the_log_without_becoming_one(leader):
    leader.step("z", RecoveryRequest(7))
    [(receiver, response)] = of_type(RecoveryResponse, leader.run_cycle())
    assert (receiver, response.request_id, response.last_log_index) == ("z", 7, 2)
    assert set(leader.raft.replication.progress) == {"b", "c"}


def test_a_removed_node_stops():
    with pytest.raises(RemovedFromCluster) as removed:
        Node().step("b", NodeRemoved(4))
    assert removed.value.index == 4


@pytest.mark.parametrize(("configuration", "sender", "index"), [
    (MEMBERS, "b", 0), (MEMBERS, "c", 4), (Configuration((), 0), "b", 4),
], ids=["outdated", "not from the leader", "to a node that is joining"])  # fmt: skip
def test_a_doubtful_removal_notice_is_ignored(configuration, sender, index):
    node = Node(configuration)
    node.receive_append(prev=1, prev_term=0, term=1)
    node.step(sender, NodeRemoved(index))
    assert node.raft.election.leader_id == "b"


def test_a_leader_without_a_lease_tells_a_removed_node_once_a_quorum_has_responded(leader):
    leader.raft.replication.revoke_lease()  # as in a leadership transfer that then fails
    leader.step("z", PreVote(5, 1, 0))
    assert of_type(NodeRemoved, leader.sent + leader.run_cycle()) == []
    assert of_type(NodeRemoved, leader.replicate() + leader.advance_time(0)) == [("z", NodeRemoved(1))]


def test_a_follower_tells_a_removed_node_only_while_it_has_a_leader():
    node = Node()
    node.step("z", PreVote(5, 1, 0))
    assert of_type(NodeRemoved, node.sent) == []
    node.receive_append(prev=1, prev_term=0, term=1)
    node.step("z", PreVote(5, 1, 0))
    assert of_type(NodeRemoved, node.sent) == [("z", NodeRemoved(1))]


@pytest.mark.parametrize("is_connected", [False, True])
def test_a_leader_that_has_been_replaced_tells_no_node_of_its_removal(leader, is_connected):
    leader.raft.replication.revoke_lease()
    leader.raft.on_connection_change("z", is_connected)
    leader.step("z", PreVote(5, 1, 0))
    leader.step("b", StaleTermResponse(9))
    assert of_type(NodeRemoved, leader.sent + leader.run_cycle()) == []


def test_a_new_address_is_committed_like_any_other_change(leader):
    outcome = propose_change(leader, membership.change_address("c", "moved"))
    leader.replicate("b")
    assert outcome == [leader.raft.log.configuration.index]
    assert leader.raft.log.configuration.find("c") == Server("c", "moved")
