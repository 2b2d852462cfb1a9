"""An emptied node never acts as the voter that had its ID."""

import pytest
from caveau.storage.raft.consensus import membership
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log.commands import decode_configuration
from caveau.storage.raft.transport.messages import DamageReport, InstallSnapshot, StaleTermResponse

from .node import Node, append_requests, entry, of_type


@pytest.fixture
def admitted():
    node = Node(Configuration())
    for _ in range(2):  # a join can be repeated
        node.raft.election.on_admitted(term=5, index=40)
    node.advance_time(1)
    return node


def test_it_votes_only_for_candidates_that_know_of_its_admission(admitted):
    assert not admitted.grants_vote(term=6, last_term=4, last_index=90)
    assert not admitted.grants_vote(term=6, last_term=5, last_index=39)
    assert admitted.grants_vote(term=6, last_term=5, last_index=40)


def test_it_acknowledges_nothing_to_an_earlier_leader(admitted):
    admitted.receive_append(entry(2, term=4), prev=1, prev_term=0, term=4)
    assert admitted.run_cycle() == [("b", StaleTermResponse(5))]


def commit(node, *changes):
    for change in changes:
        node.raft.propose(Proposal(b"", lambda index, error: None, change=change))
        node.replicate()


@pytest.fixture
def leader():
    """A leader whose log lists ``c`` as a voter, and ``d`` as a learner."""
    node = Node()
    node.win_election()
    node.replicate()
    commit(node, membership.add_learner(Server("d", "d")))
    node.raft.on_connection_change("d", True)
    node.run_cycle()
    return node


def report_empty_log(node, peer):
    node.receive_response(peer, 2, success=False)
    sent = []
    for _ in range(4):
        sent += node.run_cycle()
        node.run_background()
    return sent


@pytest.mark.parametrize("has_older_copy", [False, True])
def test_it_gets_a_snapshot_in_which_it_is_a_learner_instead_of_the_log(leader, has_older_copy):
    if has_older_copy:
        leader.step("c", DamageReport(state_damaged=True, log_incomplete=False, wants_snapshot=True))
        leader.run_cycle()
        leader.background = [(lambda result=task(): result, callback) for task, callback in leader.background]  # noqa: B008
    commit(leader, membership.remove("c", "a"), membership.add_learner(Server("c", "c")))
    sent = report_empty_log(leader, "c")
    assert not any(indexes for _, indexes in append_requests(sent, "c"))
    ((_, snapshot),) = of_type(InstallSnapshot, sent)
    assert not decode_configuration(snapshot.configuration, 0).find("c").voter


def test_a_node_with_a_new_id_gets_the_log(leader):
    assert append_requests(report_empty_log(leader, "d"), "d") == [(1, [2, 3])]


def test_a_disk_id_is_not_recorded_for_a_member_that_has_changed_meanwhile(leader):
    member = leader.raft.log.configuration.find("d")
    commit(leader, membership.record_disk_id(member, "new"), membership.record_disk_id(member, "old"))
    assert [server.disk_id for server in leader.raft.log.configuration.servers] == ["", "", "", "new"]
