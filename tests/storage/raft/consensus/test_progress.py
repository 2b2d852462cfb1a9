"""Probing, the window, bare heartbeats, and the rounds in which a learner catches up."""

import pytest
from caveau.storage.raft.monitoring import node_status

from .node import append_requests, append_responses
from .test_replication import established_leader, follower, leader


def leader_with_full_window():
    node = established_leader()
    node.now += 0.01
    for _ in range(3):
        node.propose(2_200_000)
    assert append_requests(node.run_cycle()) == [(20, [21]), (21, [22])]
    return node


def test_no_entries_follow_a_probe_until_it_has_succeeded():
    node = leader()
    node.propose()
    node.receive_response("b", 1)  # a keepalive
    assert append_requests(node.run_cycle()) == []
    node.receive_response("b", 21)
    assert append_requests(node.run_cycle()) == [(20, [21])]


def test_only_the_first_of_several_rejections_resends_entries():
    node = leader_with_full_window()
    sent_at, node.now = node.now, node.now + 0.01
    for resent in ([(20, [21])], []):
        node.receive_response("b", 21, success=False, sent_at=sent_at)
        assert append_requests(node.run_cycle()) == resent
    node.receive_response("b", 21, sent_at=sent_at)  # nor does a delayed acknowledgement end the probe
    assert append_requests(node.run_cycle()) == []


def test_a_bare_heartbeat_keeps_the_lease_while_entries_are_in_transit():
    node = leader_with_full_window()
    assert append_requests(node.advance_time(0.11)) == [(0, [])]
    for count in range(20):
        node.receipts["b"] = count
        node.receive_response("b", 1, sent_at=-node.now)
        assert node.raft.replication.lease_expiry == pytest.approx(node.now + 0.4)
        assert append_requests(node.advance_time(0.11)) == [(0, []), (22, [])]
    assert node.raft.replication.commit_index == 20
    assert node_status(node.raft, "", removed=False).peers[0].seconds_without_progress > 2
    node.receive_response("b", 23)  # to the empty request, because the other responses were lost
    assert append_requests(node.run_cycle()) == [(22, [23])]


def test_a_bare_heartbeat_grants_a_lease_but_commits_and_acknowledges_nothing():
    node = follower()
    node.now += 1
    node.receive_append(prev=0, prev_term=0, term=2, commit=5)
    assert (append_responses(node.run_cycle()), node.raft.replication.commit_index) == ([(1, True)], 3)
    assert not node.grants_vote(last_index=9)


def test_a_member_has_caught_up_after_a_round_that_is_shorter_than_an_election_timeout():
    assert not any(map(leader().raft.replication.is_caught_up, "cx"))
    node = established_leader()
    for seconds, is_caught_up in ((5, False), (1, False), (0.5, True)):
        node.now += seconds
        node.receive_response("b", node.raft.log.last_index + 1)
        node.propose()
        node.run_cycle()
        node.receive_response("c", node.raft.log.last_index)
        assert node.raft.replication.is_caught_up("c") is is_caught_up
    node.now += 1
    assert not node.raft.replication.is_caught_up("c")


def test_the_log_says_why_a_leader_has_stepped_down(caplog):
    established_leader().advance_time(1)
    assert "stepping down as the leader: quorum lost, no response from b, c for 0.7 s" in caplog.text
