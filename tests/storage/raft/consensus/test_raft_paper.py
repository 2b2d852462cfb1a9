"""One test for each rule in figure 2 of the Raft paper, in the order of the figure.

Each test passes messages to ``Raft.step`` and so runs through the PySyncObj adapter, whichever side implements the
rule. Nothing is mocked but the clock, the disk and the network.
"""

import pytest
from caveau.storage.raft.interface import Role
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.transport.messages import (
    InstallSnapshot,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    StaleTermResponse,
)

from .node import Node, append_requests, append_responses, entry, make_configuration, message_types

LEASE_SECONDS = 0.5


def follower(*terms, commit=0):
    """Return a follower of ``b`` whose entries from index 2 on have these terms. Its lease has expired."""
    node = Node()
    entries = [entry(index, term) for index, term in enumerate(terms, start=2)]
    node.receive_append(*entries, prev=1, prev_term=0, term=terms[-1], commit=commit)
    node.advance_time(LEASE_SECONDS)
    return node


def node_in_role(role):
    """Return a node with this role in term 2."""
    node = follower(2 if role is Role.FOLLOWER else 1)
    if role is Role.CANDIDATE:
        node.start_election()
    elif role is Role.LEADER:
        node.win_election()
    assert (node.raft.role, node.raft.term) == (role, 2)
    return node


def log_terms(node):
    """Return the terms of the entries from index 2 on."""
    return [log_entry.term for log_entry in node.raft.log.entries[1:]]


class TestState:
    def test_current_term_is_persisted_before_responding(self):
        node = Node()
        node.receive_append(prev=1, prev_term=0, term=7)
        node.raft.begin_cycle()
        assert node.sent == []
        assert append_responses(node.run_cycle()) == [(2, True)]
        node.restart()
        assert node.raft.term == 7

    def test_voted_for_is_persisted_before_responding(self):
        node = follower(1)
        node.step("c", RequestVote(term=3, last_log_index=4, last_log_term=2))
        node.raft.begin_cycle()
        assert node.sent == []
        assert node.run_cycle() == [("c", RequestVoteResponse(3))]
        node.restart()
        node.advance_time(LEASE_SECONDS)
        assert not node.grants_vote("b", term=3)
        assert node.grants_vote("b", term=4)

    def test_log_is_persisted_before_responding(self):
        node = follower(1)
        node.receive_append(entry(3), prev=2, prev_term=1, term=1)
        node.raft.begin_cycle()
        assert node.sent == []
        assert append_responses(node.run_cycle()) == [(4, True)]
        assert Wal(node.disk).open().entries[1:] == [entry(2), entry(3)]

    def test_commit_index_and_last_applied_increase_monotonically(self):
        node = follower(1, 1, 1, commit=4)
        node.receive_append(entry(5), prev=4, prev_term=1, term=1, commit=2)
        node.run_cycle()
        assert (node.raft.replication.commit_index, node.raft.log.last_applied) == (4, 4)

    def test_next_index_and_match_index_are_reinitialized_after_election(self):
        node = node_in_role(Role.LEADER)
        node.receive_response("b", 4)
        node.receive_append(entry(4, 3), entry(5, 3), prev=3, prev_term=2, term=3)
        sent = node.win_election()
        assert node.raft.replication.match_index("b") == 0
        assert append_requests(sent) == [(4, [5, 6])]  # the no-op entry 6, after an entry to compare


class TestAppendEntries:
    def test_1_reply_false_if_term_is_less_than_current_term(self):
        node = follower(2)
        node.receive_append(entry(3, 1), prev=1, prev_term=0, term=1, leader="c")
        assert node.run_cycle() == [("c", StaleTermResponse(2))]
        assert (log_terms(node), node.raft.leader.id) == ([2], "b")

    @pytest.mark.parametrize(("prev", "prev_term"), [(4, 1), (3, 2)], ids=["missing", "another term"])
    def test_2_reply_false_if_log_has_no_entry_at_prev_log_index_with_prev_log_term(self, prev, prev_term):
        node = follower(1, 1)
        node.receive_append(entry(prev + 1, 2), prev=prev, prev_term=prev_term, term=2, commit=3)
        assert [success for _, success in append_responses(node.run_cycle())] == [False]
        assert (log_terms(node), node.state_machine.index) == ([1, 1], 1)

    def test_3_delete_a_conflicting_entry_and_all_that_follow_it(self):
        node = follower(1, 1, 1, 1)
        node.receive_append(entry(2, 1), entry(3, 2), prev=1, prev_term=0, term=2)
        assert append_responses(node.run_cycle()) == [(4, True)]
        assert log_terms(node) == [1, 2]
        node.restart()
        assert log_terms(node) == [1, 2]

    def test_3_delete_nothing_without_a_conflict(self):
        node = follower(1, 1, 1)
        node.receive_append(entry(2), prev=1, prev_term=0, term=1)
        assert append_responses(node.run_cycle()) == [(3, True)]
        assert log_terms(node) == [1, 1, 1]

    def test_4_append_any_new_entries_not_already_in_the_log(self):
        node = follower(1, 1)
        node.receive_append(entry(3), entry(4), entry(5, 2), prev=2, prev_term=1, term=2)
        assert append_responses(node.run_cycle()) == [(6, True)]
        assert node.raft.log.entries[1:] == [entry(2), entry(3), entry(4), entry(5, 2)]

    @pytest.mark.parametrize(
        ("entries", "prev", "leader_commit", "expected"),
        [([entry(5)], 4, 3, 3), ([entry(5)], 4, 9, 5), ([], 3, 9, 3), ([entry(3)], 2, 9, 3)],
        ids=["leader commit", "last new entry", "heartbeat", "known entry"],
    )
    def test_5_commit_index_is_min_of_leader_commit_and_last_new_entry(self, entries, prev, leader_commit, expected):
        node = follower(1, 1, 1)
        node.receive_append(*entries, prev=prev, prev_term=1, term=1, commit=leader_commit)
        assert node.raft.replication.commit_index == expected


class TestRequestVote:
    def test_1_reply_false_if_term_is_less_than_current_term(self):
        node = follower(2)
        node.step("c", RequestVote(term=1, last_log_index=9, last_log_term=9))
        assert node.run_cycle() == [("c", StaleTermResponse(2))]

    def test_2_grant_vote_only_if_voted_for_is_null(self):
        """The paper also repeats a vote for the same candidate. That is not needed, because a candidate asks once."""
        node = follower(2)
        assert node.grants_vote("c", term=3)
        assert not node.grants_vote("b", term=3)
        assert node.grants_vote("b", term=4)

    @pytest.mark.parametrize(
        ("last_term", "last_index", "granted"),
        [(1, 9, False), (2, 2, False), (2, 3, True), (2, 4, True), (3, 2, True)],
        ids=["longer but older", "shorter", "equal", "longer", "shorter but newer"],
    )
    def test_2_grant_vote_only_if_candidate_log_is_at_least_as_up_to_date(self, last_term, last_index, granted):
        assert follower(1, 2).grants_vote(term=4, last_term=last_term, last_index=last_index) is granted


class TestAllServers:
    def test_apply_entries_while_commit_index_exceeds_last_applied(self):
        node = follower(1, 1, 1)
        assert node.state_machine.rows == {}
        node.receive_append(prev=4, prev_term=1, term=1, commit=3)
        node.run_cycle()
        assert (node.raft.log.last_applied, set(node.state_machine.rows)) == (3, {"k2", "k3"})

    @pytest.mark.parametrize("role", list(Role))
    @pytest.mark.parametrize("source", ["AppendEntries", "RequestVote", "InstallSnapshot", "response"])
    def test_convert_to_follower_if_a_request_or_response_has_a_higher_term(self, role, source):
        """A leader's lease overrides this rule for RequestVote, except in a leadership transfer (dissertation §4.2.3).
        The response that reports a higher term is StaleTermResponse."""
        node = node_in_role(role)
        if source == "AppendEntries":
            node.receive_append(prev=1, prev_term=0, term=5, leader="c")
        elif source == "RequestVote":
            node.step("c", RequestVote(5, 1, 0, leadership_transfer=role is Role.LEADER))
        elif source == "InstallSnapshot":
            node.step("c", InstallSnapshot(5, 1, 1, 0, b"", 1, size=1, offset=0, data=b"x", sha256=b""))
        else:
            node.step("c", StaleTermResponse(5))
        assert (node.raft.role, node.raft.term, node.raft.log.voted_for) == (Role.FOLLOWER, 5, None)


class TestFollowers:
    def test_respond_to_rpcs_from_candidates_and_leaders(self):
        node = follower(1)
        assert node.grants_vote("c", term=3)
        node.receive_append(prev=2, prev_term=1, term=3, leader="c")
        ((receiver, response),) = node.run_cycle()
        assert (receiver, response.term, response.success) == ("c", 3, True)

    def test_convert_to_candidate_if_the_election_timeout_elapses(self):
        """The pre-vote comes first (dissertation §9.6)."""
        node = follower(1)
        assert message_types(node.advance_time(1)) == {PreVote}
        node.step("c", PreVoteResponse(2, granted=True))
        node.run_cycle()
        assert node.raft.role is Role.CANDIDATE

    def test_append_entries_from_the_current_leader_resets_the_election_timeout(self):
        node = follower(1)
        node.receive_append(prev=2, prev_term=1, term=1)
        assert PreVote not in message_types(node.advance_time(1))

    def test_granting_a_vote_resets_the_election_timeout(self):
        node = follower(1)
        assert node.grants_vote()
        assert node.advance_time(1) == []


class TestCandidates:
    def test_start_election_increments_current_term(self):
        node = follower(4)
        node.start_election()
        assert node.raft.term == 5

    def test_start_election_votes_for_self(self):
        node = node_in_role(Role.CANDIDATE)
        assert node.raft.log.voted_for == "a"
        assert not node.grants_vote(term=2)

    def test_start_election_resets_the_election_timer(self):
        assert node_in_role(Role.CANDIDATE).advance_time(1) == []

    def test_start_election_sends_request_vote_to_all_other_servers(self):
        request = RequestVote(term=3, last_log_index=4, last_log_term=2)
        assert dict(follower(1, 2, 2).start_election()) == {"b": request, "c": request}

    @pytest.mark.parametrize(("voters", "needed"), [("abc", 1), ("abcd", 2), ("abcde", 2)])
    def test_become_leader_with_votes_from_a_majority(self, voters, needed):
        node = Node(make_configuration(voters))
        node.start_election()
        for voter in voters[1 : needed + 1]:
            assert node.raft.role is Role.CANDIDATE
            node.step(voter, RequestVoteResponse(1))
        assert (node.raft.role, node.raft.leader.id) == (Role.LEADER, "a")

    def test_convert_to_follower_on_append_entries_from_a_new_leader(self):
        node = node_in_role(Role.CANDIDATE)
        node.receive_append(prev=9, prev_term=2, term=2, leader="c")  # even if the logs do not match
        assert (node.raft.role, node.raft.term, node.raft.leader.id) == (Role.FOLLOWER, 2, "c")

    def test_start_a_new_election_if_the_election_timeout_elapses(self):
        node = node_in_role(Role.CANDIDATE)
        assert {request.term for _, request in node.start_election()} == {3}
        assert node.raft.role is Role.CANDIDATE


class TestLeaders:
    def test_send_initial_append_entries_to_each_server_upon_election(self):
        node = node_in_role(Role.CANDIDATE)
        node.step("b", RequestVoteResponse(2))
        assert append_requests(node.sent, "b") == append_requests(node.sent, "c") == [(1, [2, 3])]

    def test_repeat_heartbeats_during_idle_periods(self):
        node = node_in_role(Role.LEADER)
        for _ in range(3):
            node.replicate("bc")
            sent = node.advance_time(0.11)
            assert append_requests(sent, "b") == append_requests(sent, "c") == [(3, [])]

    def test_append_a_client_command_and_respond_after_it_is_applied(self):
        node = node_in_role(Role.LEADER)
        outcome = node.propose()
        node.run_cycle()
        assert (log_terms(node), outcome) == ([1, 2, 2], [])
        node.receive_response("b", 5)
        updates = node.raft.commit()
        assert (node.raft.replication.commit_index, outcome) == (4, [])
        node.state_machine.apply(updates)
        node.raft.finish_cycle(updates)
        assert (outcome, node.state_machine.get("k")) == ([4], b"\0")

    def test_send_entries_from_next_index_if_the_last_log_index_is_not_below_it(self):
        node = node_in_role(Role.LEADER)
        node.replicate()
        node.propose()
        node.propose()
        assert append_requests(node.run_cycle()) == [(3, [4, 5])]

    def test_update_next_index_and_match_index_if_append_entries_succeeds(self):
        node = node_in_role(Role.LEADER)
        progress = node.raft.replication.progress["b"]
        node.receive_response("b", 2, success=False)
        assert (progress.next_index, progress.match_index) == (2, 0)
        node.receive_response("b", 4)
        assert (progress.next_index, progress.match_index) == (4, 3)

    def test_decrement_next_index_and_retry_after_a_log_inconsistency(self):
        node = follower(1, 1, 1, 1)
        node.win_election()
        node.receive_response("b", 4, success=False, conflict=True)
        assert append_requests(node.run_cycle()) == [(2, [3, 4, 5, 6])]

    def test_commit_the_highest_index_that_a_majority_matches(self):
        node = Node(make_configuration("abcde"))
        node.win_election()
        for _ in range(3):
            node.propose()
        node.run_cycle()
        for voter, match_index, commit_index in [("b", 5, 1), ("c", 3, 3), ("d", 4, 4)]:
            node.receive_response(voter, match_index + 1)
            node.run_cycle()
            assert node.raft.replication.commit_index == commit_index

    def test_commit_by_counting_replicas_only_in_the_current_term(self):
        """The scenario of figure 8 (§5.4.2)."""
        node = follower(1, 1)
        node.win_election()
        node.receive_response("b", 4)
        node.receive_response("c", 4)
        node.run_cycle()
        assert node.raft.replication.commit_index == 1
        node.receive_response("c", 5)
        node.run_cycle()
        assert node.raft.replication.commit_index == 4
