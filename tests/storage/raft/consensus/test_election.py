"""The rules of leader election (figure 2 and sections 5.2 and 5.4.1 of the Raft paper), PreVote and leadership
transfer, tested through the messages of one node, whether Caveau or PySyncObj implements the rule."""

from __future__ import annotations

import pytest
from caveau.storage.raft.consensus.election import Diverged
from caveau.storage.raft.interface import Role

from .node import Node, entry, kinds, members

CANDIDATE_LOGS = pytest.mark.parametrize(
    ("last_term", "last_index", "granted"),
    [(1, 9, False), (2, 3, False), (2, 4, True), (2, 5, True), (3, 2, True)],
    ids=["longer but older", "shorter", "equal", "longer", "shorter but newer"],
)


def follower():
    """A node in term 2 whose log ends with entry 4 of that term, and whose promise to its leader has just expired."""
    node = Node()
    node.append(entry(2), entry(3, 2), entry(4, 2), prev=1, prev_term=0, term=2)
    node.wait(0.5)
    return node


def pre_candidate(*arguments):
    node = Node(*arguments)
    assert kinds(node.wait(3)) == {"ask_vote"}
    return node


def candidate(*arguments):
    node = pre_candidate(*arguments)
    for voter in node.raft.election.voters:
        node.take(voter, type="would_vote", term=1, granted=True)
    assert kinds(node.wait(0)) == {"request_vote"}
    return node


def pre_vote(node, sender="c", term=3, last_term=2, last_index=4):
    """Return whether ``node`` grants a pre-vote."""
    node.take(sender, type="ask_vote", term=term, last_log_term=last_term, last_log_index=last_index)
    ((receiver, response),) = node.round()
    assert (receiver, response["type"], response["term"]) == (sender, "would_vote", term)
    return response["granted"]


def vote(node, sender="c", term=3, last_term=2, last_index=4, transfer=False):
    """Return whether ``node`` grants a vote."""
    node.take(
        sender, type="request_vote", term=term, last_log_term=last_term, last_log_index=last_index, transfer=transfer
    )
    return (sender, {"type": "response_vote", "term": term}) in node.round()


@CANDIDATE_LOGS
@pytest.mark.parametrize("transfer", [False, True])
def test_only_a_candidate_with_an_up_to_date_log_gets_a_vote(last_term, last_index, granted, transfer):
    node = follower()
    assert vote(node, last_term=last_term, last_index=last_index, transfer=transfer) is granted
    assert (node.raft.term, node.raft.leader) == (3, None)


@CANDIDATE_LOGS
def test_only_a_candidate_with_an_up_to_date_log_gets_a_pre_vote(last_term, last_index, granted):
    node = follower()
    assert pre_vote(node, last_term=last_term, last_index=last_index) is granted
    assert (node.raft.term, node.raft.leader.id) == (2, "b")


def test_a_node_votes_once_in_each_term():
    node = follower()
    assert vote(node, "c")
    assert not vote(node, "b")
    assert vote(node, "b", term=4)


def test_a_rejected_candidate_does_not_use_up_the_vote():
    node = follower()
    assert not vote(node, "c", last_index=3)
    assert vote(node, "b")


@pytest.mark.parametrize(
    "message",
    [{"type": "request_vote", "term": 1, "transfer": True}, {"type": "ask_vote", "term": 2}],
    ids=["vote", "pre-vote"],
)
def test_a_candidate_of_a_past_term_is_told_the_current_term(message):
    node = follower()
    node.take("c", last_log_term=9, last_log_index=9, **message)
    assert node.round() == [("c", {"type": "newer_term", "term": 2})]


def test_a_candidate_describes_the_end_of_its_log():
    node = follower()
    log = {"term": 3, "last_log_index": 4, "last_log_term": 2}
    assert node.wait(3) == [(voter, {"type": "ask_vote", **log}) for voter in "bc"]
    assert (node.raft.term, node.raft.leader) == (2, None)
    node.take("c", type="would_vote", term=3, granted=True)
    assert dict(node.wait(0)) == {voter: {"type": "request_vote", "transfer": False, **log} for voter in "bc"}
    assert not vote(node, "c")  # it has voted for itself


@pytest.mark.parametrize(("chance", "timeout"), [(0.0, 0.8), (0.5, 1.2), (1.0, 1.6)])
def test_the_election_timeout_is_random(chance, timeout):
    node = Node()
    node.chance = chance
    node.wait(0.25)
    node.append(prev=1, prev_term=0, term=1)
    node.round()
    assert node.raft.election.deadline == pytest.approx(node.now + timeout)
    node.now = node.raft.election.deadline
    assert node.round() + node.round() == []
    assert kinds(node.wait(0.001)) == {"ask_vote"}
    assert node.wait(timeout - 0.01) == []


def test_a_new_node_waits_for_a_leader():
    node = Node()
    assert node.raft.election.leader_id is None
    node.take("b", type="would_vote", term=1, granted=True)  # it has not asked
    assert node.wait(1.1) == []


def test_granting_a_vote_restarts_the_election_timeout():
    node = follower()
    assert vote(node)
    assert node.wait(1.1) == []


def test_a_candidate_waits_a_whole_timeout_and_starts_again_with_a_pre_vote():
    node = candidate()
    assert node.wait(1.1) == []
    assert kinds(node.wait(0.2)) == {"ask_vote"}
    assert node.raft.term == 1


def test_a_follower_that_loses_the_connection_to_its_leader_waits_only_for_its_promise():
    node = Node()
    node.append(prev=1, prev_term=0, term=1)
    node.round()
    node.raft.connected("b", False)
    assert node.wait(0.69) == []  # the promise of 0.5 s, and half of the usual random delay of 0.4 s
    assert kinds(node.wait(0.02)) == {"ask_vote"}


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
def test_pre_votes_and_votes_need_a_majority(voters, needed):
    node = pre_candidate(members(voters, "z"))
    for kind, role in [("would_vote", Role.CANDIDATE), ("response_vote", Role.LEADER)]:
        for voter in "z" + voters[1:needed] * 2:
            node.take(voter, type=kind, term=1, granted=True)
        node.wait(0)
        assert node.raft.role is not role
        node.take(voters[needed], type=kind, term=1, granted=True)
        node.wait(0)
        assert node.raft.role is role


def test_responses_of_an_earlier_attempt_do_not_count():
    node = candidate(members("abcde"))
    node.take("b", type="response_vote", term=1)
    node.wait(3)
    node.take("b", type="would_vote", term=2, granted=True)
    node.wait(3)
    node.take("c", type="would_vote", term=2, granted=True)
    assert (node.wait(0), node.raft.term) == ([], 1)
    node.take("d", type="would_vote", term=2, granted=True)
    node.wait(0)
    for voter in "bcd":
        node.take(voter, type="response_vote", term=1)
    node.take("c", type="response_vote", term=2)
    assert node.raft.role is Role.CANDIDATE
    node.take("b", type="response_vote", term=2)
    assert node.raft.is_leader


def test_a_nonvoter_never_starts_an_election():
    for others in ("bc", ""):
        node = Node(members(others, "a"))
        assert node.wait(3) == []
        node.append(prev=1, prev_term=0, term=1)
        node.round()
        node.take("b", type="timeout_now", term=1)
        assert node.wait(0) == []
        assert node.raft.role is Role.FOLLOWER


def test_the_only_voter_leads_immediately():
    assert Node(members("a")).raft.is_leader


def test_a_node_without_connections_does_not_raise_its_term():
    node = pre_candidate()
    node.take("b", type="would_vote", term=1, granted=True)
    for other in "bc":
        node.raft.connected(other, False)
    node.round()
    node.raft.connected("b", True)
    node.take("c", type="would_vote", term=1, granted=True)  # too late
    node.wait(0)
    assert node.raft.term == 0


@pytest.mark.parametrize("order", [1, -1], ids=["before", "after"])
def test_a_leader_cancels_a_pre_vote(order):
    node = follower()
    node.wait(3)
    events = [
        lambda: node.append(prev=4, prev_term=2, term=2),
        lambda: node.take("c", type="would_vote", term=3, granted=True),
    ]
    for event in events[::order]:
        event()
    node.now += 3
    assert "request_vote" not in kinds(node.wait(0))


def test_of_two_pre_candidates_the_one_with_the_lower_name_yields():
    node = pre_candidate()
    node.now += 0.3
    assert not pre_vote(node, "A", term=1, last_term=0, last_index=1)
    assert pre_vote(node, "b", term=1, last_term=0, last_index=1)
    node.take("c", type="would_vote", term=1, granted=True)
    assert node.wait(1.1) == []


@pytest.mark.parametrize(
    ("waited", "term", "last_index"), [(0, 1, 2), (0.4, 1, 1), (0, 2, 1)], ids=["longer log", "late", "later term"]
)
def test_a_pre_candidate_also_grants_a_pre_vote_to_a_lower_name(waited, term, last_index):
    node = pre_candidate()
    node.now += waited
    assert pre_vote(node, "A", term=term, last_term=0, last_index=last_index)


def test_a_promise_holds_until_it_expires():
    node = Node()
    node.wait(1)
    node.append(prev=1, prev_term=0, term=2)
    node.wait(0.4375)
    assert not pre_vote(node)
    assert not vote(node)
    node.wait(0.0625)
    assert pre_vote(node)
    assert vote(node)


def test_a_leader_grants_neither_votes_nor_pre_votes():
    node = Node()
    node.lead()
    assert not pre_vote(node)
    assert not vote(node)
    assert node.raft.is_leader


@pytest.mark.parametrize("role", list(Role))
def test_a_later_term_makes_any_node_a_follower_that_has_not_voted(role):
    node = candidate() if role is Role.CANDIDATE else Node()
    if role is Role.LEADER:
        node.lead()
    elif role is Role.FOLLOWER:
        node.append(prev=1, prev_term=0, term=1)
    node.wait(0.5)
    leader = node.raft.leader
    node.take("c", type="newer_term", term=1)
    assert (node.raft.role, node.raft.leader) == (role, leader)
    node.take("c", type="newer_term", term=5)
    assert (node.raft.role, node.raft.term, node.raft.leader) == (Role.FOLLOWER, 5, None)
    assert vote(node, term=5)


def test_a_candidate_follows_a_leader_of_its_own_term():
    node = candidate()
    node.append(prev=1, prev_term=0, term=1)
    node.take("c", type="response_vote", term=1)
    assert (node.raft.role, node.raft.leader.id) == (Role.FOLLOWER, "b")
    assert node.raft.election.heard == {"b": node.now}


def test_a_request_for_a_vote_in_the_current_term_does_not_unseat_the_leader():
    node = follower()
    vote(node, term=2)
    assert node.raft.leader.id == "b"


def test_two_leaders_in_one_term_stop_the_node():
    node = Node()
    node.lead()
    with pytest.raises(Diverged, match="b leads in term 1"):
        node.append(prev=1, prev_term=0, term=1)


def test_a_leadership_transfer_skips_the_pre_vote_and_the_timeout():
    node = follower()
    node.take("b", type="timeout_now", term=2)
    node.append(prev=4, prev_term=2, term=2)  # a heartbeat does not postpone it
    requests = [message for _, message in node.wait(0) if message["type"] == "request_vote"]
    assert [(message["term"], message["transfer"]) for message in requests] == [(3, True)] * 2
    assert kinds(node.wait(3)) == {"ask_vote"}


@pytest.mark.parametrize(("sender", "term"), [("c", 2), ("b", 1)])
def test_only_the_current_leader_can_transfer_the_leadership(sender, term):
    node = follower()
    node.take(sender, type="timeout_now", term=term)
    assert node.wait(0) == []


def test_a_later_term_cancels_a_leadership_transfer():
    node = follower()
    node.take("b", type="timeout_now", term=2)
    node.take("c", type="newer_term", term=3)
    assert "request_vote" not in kinds(node.wait(0))


def test_a_node_whose_start_took_long_also_begins_with_a_pre_vote():
    node = Node()
    node.load()
    node.raft.connected("b", True)
    assert kinds(node.wait(3)) == {"ask_vote"}


def test_any_message_of_a_leader_cancels_the_first_pre_vote():
    node = pre_candidate()
    node.take("b", type="confirmed", term=1, index=1)
    node.take("c", type="would_vote", term=1, granted=True)
    assert node.wait(0) == []
