"""Leader election beyond the plain rules in ``test_raft_paper``: pre-vote, the leader's lease, leadership transfer, and
stale or duplicate responses."""

import pytest
from caveau.storage.raft.consensus.election import LogDiverged
from caveau.storage.raft.interface import Role, Server
from caveau.storage.raft.transport.messages import (
    MatchIndexCheck,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    StaleTermResponse,
    TimeoutNow,
)

from .node import Node, entry, make_configuration, message_types

CANDIDATE_LOGS = pytest.mark.parametrize(
    ("last_term", "last_index", "granted"),
    [(1, 9, False), (2, 3, False), (2, 4, True), (2, 5, True), (3, 2, True)],
    ids=["longer but older", "shorter", "equal", "longer", "shorter but newer"],
)


def follower():
    """A node in term 2 whose log ends with entry 4 of that term, and whose leader's lease has just expired."""
    node = Node()
    node.receive_append(entry(2), entry(3, 2), entry(4, 2), prev=1, prev_term=0, term=2)
    node.advance_time(0.5)
    return node


def pre_candidate(*arguments):
    node = Node(*arguments)
    assert message_types(node.advance_time(3)) == {PreVote}
    return node


def candidate(*arguments):
    node = pre_candidate(*arguments)
    for voter in node.raft.election.other_voters:
        node.step(voter, PreVoteResponse(term=1, granted=True))
    assert message_types(node.advance_time(0)) == {RequestVote}
    return node


def pre_vote(node, sender="c", term=3, last_term=2, last_index=4):
    """Return whether ``node`` grants a pre-vote."""
    node.step(sender, PreVote(term=term, last_log_term=last_term, last_log_index=last_index))
    ((receiver, response),) = node.run_cycle()
    assert (receiver, type(response), response.term) == (sender, PreVoteResponse, term)
    return response.granted


@CANDIDATE_LOGS
@pytest.mark.parametrize("transfer", [False, True])
def test_only_a_candidate_with_an_up_to_date_log_gets_a_vote(last_term, last_index, granted, transfer):
    node = follower()
    assert node.grants_vote(last_term=last_term, last_index=last_index, transfer=transfer) is granted
    assert (node.raft.term, node.raft.leader) == (3, None)


@CANDIDATE_LOGS
def test_only_a_candidate_with_an_up_to_date_log_gets_a_pre_vote(last_term, last_index, granted):
    node = follower()
    assert pre_vote(node, last_term=last_term, last_index=last_index) is granted
    assert (node.raft.term, node.raft.leader.id) == (2, "b")


def test_a_node_votes_once_in_each_term():
    node = follower()
    assert node.grants_vote("c")
    assert not node.grants_vote("b")
    assert node.grants_vote("b", term=4)


def test_a_rejected_candidate_does_not_use_up_the_vote():
    node = follower()
    assert not node.grants_vote("c", last_index=3)
    assert node.grants_vote("b")


@pytest.mark.parametrize(
    "message",
    [RequestVote(1, 9, 9, leadership_transfer=True), PreVote(2, 9, 9)],
    ids=["vote", "pre-vote"],
)
def test_a_candidate_of_a_stale_term_gets_the_current_term(message):
    node = follower()
    node.step("c", message)
    assert node.run_cycle() == [("c", StaleTermResponse(term=2))]


def test_a_candidate_describes_the_end_of_its_log():
    node = follower()
    log = {"term": 3, "last_log_index": 4, "last_log_term": 2}
    assert node.advance_time(3) == [(voter, PreVote(**log)) for voter in "bc"]
    assert (node.raft.term, node.raft.leader) == (2, None)
    node.step("c", PreVoteResponse(term=3, granted=True))
    assert dict(node.advance_time(0)) == {voter: RequestVote(leadership_transfer=False, **log) for voter in "bc"}
    assert not node.grants_vote("c")  # it has voted for itself


@pytest.mark.parametrize(("random", "timeout"), [(0.0, 0.8), (0.5, 1.2), (1.0, 1.6)])
def test_the_election_timeout_is_random(random, timeout):
    node = Node()
    node.random = random
    node.advance_time(0.25)
    node.receive_append(prev=1, prev_term=0, term=1)
    node.run_cycle()
    assert node.raft.election.deadline == pytest.approx(node.now + timeout)
    node.now = node.raft.election.deadline
    assert node.run_cycle() + node.run_cycle() == []
    assert message_types(node.advance_time(0.001)) == {PreVote}
    assert node.advance_time(timeout - 0.01) == []


def test_a_new_node_waits_for_a_leader():
    node = Node()
    assert node.raft.election.leader_id is None
    node.step("b", PreVoteResponse(term=1, granted=True))  # it has sent no PreVote
    assert node.advance_time(1.1) == []


def test_granting_a_vote_restarts_the_election_timeout():
    node = follower()
    assert node.grants_vote()
    assert node.advance_time(1.1) == []


def test_a_candidate_waits_a_whole_timeout_and_starts_again_with_a_pre_vote():
    node = candidate()
    assert node.advance_time(1.1) == []
    assert message_types(node.advance_time(0.2)) == {PreVote}
    assert node.raft.term == 1


def test_a_follower_that_loses_the_connection_to_its_leader_waits_only_for_the_lease():
    node = Node()
    node.receive_append(prev=1, prev_term=0, term=1)
    node.run_cycle()
    node.raft.on_connection_change("b", False)
    assert node.advance_time(0.69) == []  # the lease of 0.5 s, and half of the usual random delay of 0.4 s
    assert message_types(node.advance_time(0.02)) == {PreVote}


def test_a_damaged_node_lets_healthy_ones_campaign_first_when_the_leader_disconnects():
    node = Node()
    node.raft.damage.found_in_state = True
    node.receive_append(prev=1, prev_term=0, term=1)
    node.raft.on_connection_change("b", False)
    assert PreVote not in message_types(node.advance_time(2.29))  # 0.7 s, and the longest election timeout of 1.6 s
    assert PreVote in message_types(node.advance_time(0.02))


def test_a_new_leader_waits_for_its_first_responses_as_much_longer_as_its_election_took():
    node = Node()
    node.start_election()
    node.now += 1
    node.step("b", RequestVoteResponse(node.raft.term))
    node.run_cycle()
    node.advance_time(1 + node.timeouts.check_quorum - 0.01)
    assert node.raft.is_leader
    node.advance_time(0.02)
    assert not node.raft.is_leader


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
def test_pre_votes_and_votes_need_a_majority(voters, needed):
    node = pre_candidate(make_configuration(voters, "z"))
    for response, role in [(PreVoteResponse(1, granted=True), Role.CANDIDATE), (RequestVoteResponse(1), Role.LEADER)]:
        for voter in "z" + voters[1:needed] * 2:
            node.step(voter, response)
        node.advance_time(0)
        assert node.raft.role is not role
        node.step(voters[needed], response)
        node.advance_time(0)
        assert node.raft.role is role


def test_responses_of_an_earlier_attempt_do_not_count():
    node = candidate(make_configuration("abcde"))
    node.step("b", RequestVoteResponse(term=1))
    node.advance_time(3)
    node.step("b", PreVoteResponse(term=2, granted=True))
    node.advance_time(3)
    node.step("c", PreVoteResponse(term=2, granted=True))
    assert (node.advance_time(0), node.raft.term) == ([], 1)
    node.step("d", PreVoteResponse(term=2, granted=True))
    node.advance_time(0)
    for voter in "bcd":
        node.step(voter, RequestVoteResponse(term=1))
    node.step("c", RequestVoteResponse(term=2))
    assert node.raft.role is Role.CANDIDATE
    node.step("b", RequestVoteResponse(term=2))
    assert node.raft.is_leader


def test_a_learner_never_starts_an_election():
    for others in ("bc", ""):
        node = Node(make_configuration(others, "a"))
        assert node.advance_time(3) == []
        node.receive_append(prev=1, prev_term=0, term=1)
        node.run_cycle()
        node.step("b", TimeoutNow(term=1))
        assert node.advance_time(0) == []
        assert node.raft.role is Role.FOLLOWER


def test_the_only_voter_leads_immediately():
    assert Node(make_configuration("a")).raft.is_leader


def test_a_node_without_connections_does_not_raise_its_term():
    node = pre_candidate()
    node.step("b", PreVoteResponse(term=1, granted=True))
    for other in "bc":
        node.raft.on_connection_change(other, False)
    node.run_cycle()
    node.raft.on_connection_change("b", True)
    node.step("c", PreVoteResponse(term=1, granted=True))  # too late
    node.advance_time(0)
    assert node.raft.term == 0


@pytest.mark.parametrize("order", [1, -1], ids=["before", "after"])
def test_a_leader_cancels_a_pre_vote(order):
    node = follower()
    node.advance_time(3)
    events = [
        lambda: node.receive_append(prev=4, prev_term=2, term=2),
        lambda: node.step("c", PreVoteResponse(term=3, granted=True)),
    ]
    for event in events[::order]:
        event()
    node.now += 3
    assert RequestVote not in message_types(node.advance_time(0))


def test_the_first_leader_cancels_a_pre_vote_for_its_own_term():
    node = pre_candidate()
    node.receive_append(prev=1, prev_term=0, term=1)
    node.step("c", PreVoteResponse(term=1, granted=True))
    node.now += 3
    assert RequestVote not in message_types(node.advance_time(0))


def test_of_two_pre_candidates_the_one_with_the_lower_name_yields():
    node = pre_candidate()
    node.now += 0.3
    assert not pre_vote(node, "A", term=1, last_term=0, last_index=1)
    assert pre_vote(node, "b", term=1, last_term=0, last_index=1)
    node.step("c", PreVoteResponse(term=1, granted=True))
    assert node.advance_time(1.1) == []


@pytest.mark.parametrize(
    ("waited", "term", "last_index"), [(0, 1, 2), (0.4, 1, 1), (0, 2, 1)], ids=["longer log", "late", "later term"]
)
def test_a_pre_candidate_also_grants_a_pre_vote_to_a_lower_name(waited, term, last_index):
    node = pre_candidate()
    node.now += waited
    assert pre_vote(node, "A", term=term, last_term=0, last_index=last_index)


def test_candidates_are_rejected_until_the_leaders_lease_expires():
    node = Node()
    node.advance_time(1)
    node.receive_append(prev=1, prev_term=0, term=2)
    node.advance_time(0.4375)
    assert not pre_vote(node)
    assert not node.grants_vote()
    node.advance_time(0.0625)
    assert pre_vote(node)
    assert node.grants_vote()


def test_a_leader_grants_neither_votes_nor_pre_votes():
    node = Node()
    node.win_election()
    assert not pre_vote(node)
    assert not node.grants_vote()
    assert node.raft.is_leader


@pytest.mark.parametrize("role", list(Role))
def test_a_later_term_makes_any_node_a_follower_that_has_not_voted(role):
    node = candidate() if role is Role.CANDIDATE else Node()
    if role is Role.LEADER:
        node.win_election()
    elif role is Role.FOLLOWER:
        node.receive_append(prev=1, prev_term=0, term=1)
    node.advance_time(0.5)
    leader = node.raft.leader
    node.step("c", StaleTermResponse(term=1))
    assert (node.raft.role, node.raft.leader) == (role, leader)
    node.step("c", StaleTermResponse(term=5))
    assert (node.raft.role, node.raft.term, node.raft.leader) == (Role.FOLLOWER, 5, None)
    assert node.grants_vote(term=5)


def test_a_candidate_follows_a_leader_of_its_own_term():
    node = candidate()
    node.receive_append(prev=1, prev_term=0, term=1)
    node.step("c", RequestVoteResponse(term=1))
    assert (node.raft.role, node.raft.leader.id) == (Role.FOLLOWER, "b")
    assert node.raft.election.last_leader_contact == {"b": node.now}


def test_a_request_for_a_vote_in_the_current_term_does_not_unseat_the_leader():
    node = follower()
    node.grants_vote(term=2)
    assert node.raft.leader.id == "b"


def test_two_leaders_in_one_term_stop_the_node():
    node = Node()
    node.win_election()
    with pytest.raises(LogDiverged, match="b and this node are both leader in term 1"):
        node.receive_append(prev=1, prev_term=0, term=1)


def test_a_leadership_transfer_skips_the_pre_vote_and_the_timeout():
    node = follower()
    node.step("b", TimeoutNow(term=2))
    node.receive_append(prev=4, prev_term=2, term=2)  # a heartbeat does not postpone it
    requests = [message for _, message in node.advance_time(0) if isinstance(message, RequestVote)]
    assert [(message.term, message.leadership_transfer) for message in requests] == [(3, True)] * 2
    assert message_types(node.advance_time(3)) == {PreVote}


@pytest.mark.parametrize(("sender", "term"), [("c", 2), ("b", 1)])
def test_only_the_current_leader_can_transfer_the_leadership(sender, term):
    node = follower()
    node.step(sender, TimeoutNow(term=term))
    assert node.advance_time(0) == []


def test_a_later_term_cancels_a_leadership_transfer():
    node = follower()
    node.step("b", TimeoutNow(term=2))
    node.step("c", StaleTermResponse(term=3))
    assert RequestVote not in message_types(node.advance_time(0))


def test_a_node_whose_start_took_long_also_begins_with_a_pre_vote():
    node = Node()
    node.recover()
    node.raft.on_connection_change("b", True)
    assert message_types(node.advance_time(3)) == {PreVote}


def test_any_message_of_a_leader_cancels_the_first_pre_vote():
    node = pre_candidate()
    node.step("b", MatchIndexCheck(term=1, match_index=1))
    node.step("c", PreVoteResponse(term=1, granted=True))
    assert node.advance_time(0) == []


@pytest.mark.parametrize("leader", [Server("b", "b"), Server("unknown", "")])
def test_the_leader_has_an_address_only_if_it_is_in_the_configuration(leader):
    node = Node()
    node.receive_append(prev=1, prev_term=0, term=1, leader=leader.id)
    assert node.raft.leader == leader


def test_a_candidate_knows_no_leader():
    assert candidate().raft.leader is None


def test_a_sole_voter_reports_itself_as_the_leader():
    node = Node(make_configuration("a"))
    node.advance_time(0)
    assert node.raft.leader == Server("a", "a")


@pytest.mark.parametrize("cause", ["a later term", "no quorum"])
def test_a_deposed_leader_waits_a_whole_election_timeout(cause):
    node = Node()
    node.win_election()
    node.now += 10
    if cause == "a later term":
        node.step("b", StaleTermResponse(node.raft.term + 1))
    node.run_cycle()
    assert not node.raft.is_leader
    assert node.advance_time(1.19) == []
    assert message_types(node.advance_time(0.02)) == {PreVote}


def test_a_later_term_does_not_restart_the_timer_of_a_follower():
    """Otherwise, a candidate that cannot win could keep the other nodes from campaigning."""
    node = follower()
    deadline = node.raft.election.deadline
    assert not node.grants_vote(last_term=1)
    assert (node.raft.term, node.raft.election.deadline) == (3, deadline)
