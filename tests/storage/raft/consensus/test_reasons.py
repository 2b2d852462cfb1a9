"""A node tells an observer why it has made a decision."""

import pytest
from caveau.storage.raft.consensus.reasons import Reason
from caveau.storage.raft.transport.messages import (
    AppendEntries,
    MatchIndexCheck,
    PreVote,
    PreVoteResponse,
    RequestVote,
    StaleTermResponse,
    TimeoutNow,
)

from .node import Node, entry, make_configuration


def observe(node):
    reasons = []
    node.raft.outbox.explain = lambda *arguments: reasons.append(arguments)
    return reasons


def follower(silence=0.6):
    """Return a node whose log ends at entry 2 of term 2, and that has not heard from its leader for ``silence``."""
    node = Node()
    node.receive_append(entry(2, 2), prev=1, prev_term=0, term=2)
    node.advance_time(silence)
    return node


def heartbeat(term, prev, prev_term):
    return AppendEntries(term, prev, prev_term, [], 0, 0, 0.0, 0.5, 0.8)


@pytest.mark.parametrize(("silence", "earlier", "message", "reason"), [
    (0, None, PreVote(3, 2, 2), Reason.IN_LEASE),
    (0, None, RequestVote(3, 2, 2), Reason.IN_LEASE),
    (0.6, None, PreVote(3, 9, 1), Reason.CANDIDATE_BEHIND),
    (0.6, None, RequestVote(3, 9, 1), Reason.CANDIDATE_BEHIND),
    (0.6, RequestVote(3, 2, 2), RequestVote(3, 2, 2), Reason.ALREADY_VOTED),
    (2, PreVoteResponse(3, True), PreVote(3, 2, 2), Reason.WON_PRE_VOTE),
    (2, None, PreVote(3, 2, 2), Reason.WON_TIE_BREAK),
    (0, None, heartbeat(1, 2, 2), Reason.STALE_TERM),
    (0, None, heartbeat(3, 3, 2), Reason.LOG_TOO_SHORT),
    (0, None, heartbeat(3, 2, 3), Reason.LOG_CONFLICT),
    (0, None, TimeoutNow(2), Reason.CANNOT_TAKE_OVER),
    (0, MatchIndexCheck(2, 9), PreVote(3, 9, 2), Reason.RECOVERING),
    (0, MatchIndexCheck(2, 9), heartbeat(3, 2, 2), Reason.RECOVERING),
    (0, MatchIndexCheck(2, 9), PreVoteResponse(3, True), None),
    (0.6, None, PreVote(3, 2, 2), None),
    (0.6, None, RequestVote(3, 2, 2), None),
    (0, None, heartbeat(3, 2, 2), None),
])  # fmt: skip
def test_only_a_rejected_request_has_a_reason(silence, earlier, message, reason):
    node = follower(silence)
    if earlier:
        node.step("b", earlier)
    reasons = observe(node)
    node.step("A", message)  # this name loses a tie-break against "a"
    assert reasons == ([(reason, "A", message)] if reason else [])


def test_a_pre_candidate_names_the_rival_to_which_it_yields():
    reasons = observe(node := follower(silence=2))
    node.step("c", PreVote(3, 2, 2))
    assert reasons == [(Reason.LOST_TIE_BREAK, "c")]


def test_a_node_says_why_it_starts_no_election():
    learner, recovering, isolated = nodes = Node(make_configuration("bc", learners="a")), follower(), follower()
    reasons = list(map(observe, nodes))
    recovering.step("b", MatchIndexCheck(2, 9))
    isolated.step("b", TimeoutNow(2))
    for peer in "bc":
        isolated.raft.on_connection_change(peer, False)
    for node in (learner, recovering, isolated):
        node.advance_time(5)
    assert reasons == [
        [(Reason.NOT_A_VOTER,)],
        [(Reason.LOG_INCOMPLETE,)],
        [(Reason.LEADER_DISCONNECTED,), (Reason.NO_CONNECTIONS,)],
    ]


def test_a_leader_says_nothing_until_it_steps_down():
    reasons = observe(node := Node())
    node.win_election()
    node.propose()
    node.replicate()
    node.advance_time(1)
    node.win_election()
    node.step("c", StaleTermResponse(7))
    assert reasons == [(Reason.NO_QUORUM,), (Reason.HIGHER_TERM, "c", StaleTermResponse(7))]


@pytest.mark.parametrize(
    ("target", "expected"), [("b", [Reason.TARGET_CAUGHT_UP, Reason.TARGET_SILENT]), ("c", [Reason.TARGET_BEHIND])]
)
def test_a_leader_says_how_far_an_aborted_transfer_got(target, expected):
    reasons = observe(node := Node())
    node.win_election()
    node.raft.leadership_transfer.start(target, lambda error: None)
    for _ in range(4):
        node.replicate("b")
        node.advance_time(0.5)
    assert reasons == [(reason, target) for reason in (Reason.TRANSFER_STARTED, *expected)]
