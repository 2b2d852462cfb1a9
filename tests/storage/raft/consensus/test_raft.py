"""Edge cases of a single node, including regression tests for the bugs found in PySyncObj 0.3.17."""

import pickle
from typing import get_args

import pysyncobj.pickle
import pytest
from caveau.common.errors import StoreError
from caveau.storage.raft.consensus import membership
from caveau.storage.raft.consensus.election import LogDiverged
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.raft import AppendEntriesDelayed
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Role, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry, Wal
from caveau.storage.raft.transport import messages
from caveau.storage.raft.transport.messages import (
    AppendEntries,
    AppendEntriesResponse,
    PreVote,
    PreVoteResponse,
    ReadIndex,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    StaleTermResponse,
    TimeoutNow,
)

from .node import THREE_VOTERS, Node, append_responses, entry, message_types


@pytest.fixture
def node() -> Node:
    return Node()


def test_step_has_a_handler_for_every_message_type(node: Node) -> None:
    assert node.raft._handlers.keys() == {*get_args(messages.Message), AppendEntriesDelayed}


def test_an_acknowledgement_waits_for_the_disk(node: Node) -> None:
    node.receive_append(entry(2), entry(3), prev=1, prev_term=0, term=1)
    node.raft.begin_cycle()
    assert node.sent == []
    assert append_responses(node.run_cycle()) == [(4, True)]
    assert [log_entry.index for log_entry in Wal(node.disk).open().entries] == [1, 2, 3]


def test_an_acknowledgement_reports_the_duration_of_its_own_fsync(node: Node) -> None:
    for index in (2, 3):
        node.receive_append(entry(index), prev=index - 1, prev_term=index - 2, term=1)
        (response,) = [message for _, message in node.run_cycle() if isinstance(message, AppendEntriesResponse)]
        assert response.fsync_seconds == node.raft.log.wal.last_flush.sync_seconds > 0


def test_a_vote_waits_for_the_disk_and_survives_a_restart(node: Node) -> None:
    node.advance_time(3)
    node.step("b", RequestVote(term=5, last_log_index=1, last_log_term=0, leadership_transfer=False))
    node.raft.begin_cycle()
    assert RequestVoteResponse not in message_types(node.sent)
    assert RequestVoteResponse in message_types(node.run_cycle())
    node.restart()
    assert node.raft.term == 5
    node.advance_time(3)
    node.step("c", RequestVote(term=5, last_log_index=1, last_log_term=0, leadership_transfer=False))
    assert RequestVoteResponse not in message_types(node.run_cycle())


def test_a_duplicate_append_entries_truncates_nothing(node: Node) -> None:
    node.receive_append(*(entry(index) for index in range(2, 12)), prev=1, prev_term=0, term=1)
    node.run_cycle()
    node.receive_append(*(entry(index) for index in range(2, 6)), prev=1, prev_term=0, term=1, commit=11)
    assert append_responses(node.run_cycle()) == [(6, True)]
    assert node.raft.log.last_index == 11
    assert node.raft.replication.commit_index == 5  # the later entries are not known to match the leader's


def test_the_log_is_replaced_from_the_first_conflict_on(node: Node) -> None:
    node.receive_append(*(entry(index) for index in range(2, 12)), prev=1, prev_term=0, term=1)
    node.receive_append(entry(5), entry(6, 2), prev=4, prev_term=1, term=2)
    assert append_responses(node.run_cycle())[-1] == (7, True)
    assert [(log_entry.index, log_entry.term) for log_entry in node.raft.log.entries[4:]] == [(5, 1), (6, 2)]


def test_a_conflict_with_a_committed_entry_stops_the_node(node: Node) -> None:
    node.receive_append(*(entry(index) for index in range(2, 6)), prev=1, prev_term=0, term=1, commit=4)
    node.run_cycle()
    with pytest.raises(LogDiverged, match="disagree on log entry 4"):
        node.receive_append(entry(4, 2), prev=3, prev_term=1, term=2)


def test_a_rejection_names_the_index_at_which_to_resume(node: Node) -> None:
    node.receive_append(*(entry(index) for index in range(2, 6)), prev=1, prev_term=0, term=1, commit=3)
    node.run_cycle()
    node.receive_append(entry(9), prev=8, prev_term=1, term=1, commit=9)
    assert append_responses(node.run_cycle()) == [(6, False)]
    node.receive_append(entry(6, 2), prev=5, prev_term=2, term=2, commit=9)
    assert append_responses(node.run_cycle()) == [(4, False)]
    assert node.raft.replication.commit_index == 3


def test_a_stale_leader_is_rejected_with_the_current_term(node: Node) -> None:
    node.receive_append(entry(2, 4), prev=1, prev_term=0, term=4)
    node.run_cycle()
    node.receive_append(entry(2, 3), prev=1, prev_term=0, term=3)
    assert node.run_cycle() == [("b", StaleTermResponse(term=4))]
    assert node.raft.log.last_term == 4


def test_a_successful_response_never_lowers_the_progress(node: Node) -> None:
    node.win_election()
    node.replicate()
    for _ in range(5):
        node.propose()
    node.run_cycle()
    assert node.raft.replication.progress["b"].next_index == 8
    node.receive_response("b", 4)
    assert node.raft.replication.progress["b"].next_index == 8
    assert node.raft.replication.progress["b"].match_index == 3
    node.receive_response("b", 99)  # beyond the end of the log
    assert node.raft.replication.progress["b"].match_index == 3
    node.receive_response("b", 2)
    assert node.raft.replication.progress["b"].match_index == 3


def test_rejections_of_pipelined_requests_do_not_override_a_conflict(node: Node) -> None:
    """Found by the simulator: the leader kept resuming after the follower's last entry, which was in conflict."""
    for index in range(2, 6):
        node.receive_append(entry(index), prev=index - 1, prev_term=int(index > 2), term=1)
    node.run_cycle()
    for prev in (5, 7):
        node.receive_append(prev=prev, prev_term=2, term=2)
    responses = [message for _, message in node.run_cycle()]
    node.win_election()
    for _ in range(5):
        node.propose()
    node.run_cycle()
    sent_at, node.now = node.now, node.now + 0.01
    for message in responses:
        node.receive_response("b", message.next_index, success=False, conflict=message.conflict, sent_at=sent_at)
    assert node.raft.replication.progress["b"].next_index == 2


def test_responses_from_another_term_or_a_non_member_are_ignored(node: Node) -> None:
    node.win_election()
    node.receive_response("b", 3, term=0)
    node.receive_response("x", 3)
    node.run_cycle()
    assert node.raft.replication.progress["b"].match_index == 0
    assert node.raft.replication.commit_index == 1
    node.receive_response("b", 3)
    node.run_cycle()
    assert node.raft.replication.commit_index == 2


def test_responses_delayed_together_are_one_sample_and_a_new_leader_resets_the_timeout(node: Node) -> None:
    node.win_election()
    timeouts = node.raft.timeouts
    node.receive_response("b", 3)
    sent_at = node.now
    node.now += 0.7  # a machine is paused
    for _ in range(30):
        node.receive_response("b", 3, sent_at=sent_at)
    assert timeouts.election == pytest.approx(8 * 0.7 / 8 + 4 * 0.7 / 4)
    for _ in range(30):
        node.now += 0.1
        node.receive_response("b", 3)
    assert timeouts.election == 0.8
    node.now += 0.6
    node.receive_response("b", 3, sent_at=node.now - 0.6)
    assert timeouts.election > 0.8
    node.receive_append(prev=2, prev_term=1, term=2)
    node.run_cycle()
    assert timeouts.election == 0.8
    node.receive_append(prev=2, prev_term=1, term=2, timeout=2.0)
    node.run_cycle()
    assert timeouts.election == 2.0


def test_duplicate_votes_and_votes_of_learners_do_not_count(node: Node) -> None:
    five_voters = Configuration(tuple(Server(name, name, name in "abcde") for name in "abcdef"), 1)
    node.state_machine.configuration = five_voters
    node.restart()
    for name in "bcdef":
        node.raft.on_connection_change(name, True)
    node.advance_time(3)
    for name in "bc":
        node.step(name, PreVoteResponse(term=1, granted=True))
    node.run_cycle()
    for name in "bbbff":
        node.step(name, RequestVoteResponse(term=1))
    assert node.raft.role is Role.CANDIDATE
    node.step("c", RequestVoteResponse(term=1))
    assert node.raft.role is Role.LEADER


def test_a_failed_pre_vote_starts_no_election(node: Node) -> None:
    assert message_types(node.advance_time(3)) == {PreVote}
    assert message_types(node.advance_time(3)) == {PreVote}
    assert node.raft.term == 0
    node.step("b", PreVoteResponse(term=1, granted=False))
    node.step("b", PreVoteResponse(term=9, granted=True))
    assert RequestVote not in message_types(node.advance_time(0.01))


def test_a_node_that_has_won_its_pre_vote_grants_no_pre_vote(node: Node) -> None:
    """Otherwise, the votes would be split."""
    node.advance_time(3)
    node.step("b", PreVoteResponse(term=1, granted=True))
    node.step("b", PreVote(term=1, last_log_index=1, last_log_term=0))
    sent = [message for _, message in node.run_cycle() if isinstance(message, PreVoteResponse)]
    assert sent == [PreVoteResponse(term=1, granted=False)]


def test_a_pre_candidate_that_has_voted_meanwhile_starts_no_election(node: Node) -> None:
    node.advance_time(3)
    node.step("b", RequestVote(term=1, last_log_index=1, last_log_term=0, leadership_transfer=False))
    node.step("c", PreVoteResponse(term=1, granted=True))
    assert message_types(node.run_cycle()) >= {RequestVoteResponse}
    assert RequestVote not in message_types(node.run_cycle())


def test_jitter_does_not_grow_with_the_election_timeout(node: Node) -> None:
    node.random = 1.0
    node.receive_append(prev=1, prev_term=0, term=1, timeout=5.0)
    node.run_cycle()
    assert PreVote not in message_types(node.advance_time(5.7))
    assert PreVote in message_types(node.advance_time(0.2))


def test_during_the_lease_only_a_leadership_transfer_gets_a_vote(node: Node) -> None:
    node.receive_append(prev=1, prev_term=0, term=1)
    node.run_cycle()
    last_log = {"last_log_index": 9, "last_log_term": 9}
    node.step("c", RequestVote(term=9, leadership_transfer=False, **last_log))
    node.step("c", PreVote(term=9, **last_log))
    assert [message for _, message in node.run_cycle()] == [PreVoteResponse(term=9, granted=False)]
    assert node.raft.term == 1
    node.step("c", RequestVote(term=9, leadership_transfer=True, **last_log))
    assert RequestVoteResponse in message_types(node.run_cycle())


def test_a_node_that_has_just_started_grants_no_vote(node: Node) -> None:
    """It may have granted a lease just before the restart."""
    node.restart()
    node.step("c", RequestVote(term=9, last_log_index=9, last_log_term=9, leadership_transfer=False))
    assert RequestVoteResponse not in message_types(node.run_cycle())


def test_reads_use_the_lease_until_it_expires_or_a_leadership_transfer_revokes_it(node: Node) -> None:
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    reads: list[int | None] = []
    node.raft.reads.request(reads.append)
    assert reads == [2]
    node.now += 0.41  # the lease of 0.5 s, less the allowance for clock drift
    node.raft.reads.request(reads.append)
    assert reads == [2]
    node.run_cycle()
    node.receive_response("c", 3)
    node.run_cycle()
    assert reads == [2, 2]
    node.raft.leadership_transfer.start("b", lambda error: None)
    assert TimeoutNow in message_types(node.run_cycle())
    node.raft.reads.request(reads.append)
    node.receive_response("b", 3)
    assert reads == [2, 2]


def test_after_a_failed_leadership_transfer_reads_need_a_round_of_heartbeats(node: Node) -> None:
    """TimeoutNow may still arrive, and its target then gets votes despite the lease."""
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    failures: list[Exception | None] = []
    node.raft.leadership_transfer.start("b", failures.append)
    assert TimeoutNow in message_types(node.run_cycle())
    while not failures:
        node.now += 0.1
        node.receive_response("c", 3)
        node.run_cycle()
    node.receive_response("c", 3)
    reads: list[int | None] = []
    node.raft.reads.request(reads.append)
    assert reads == []
    node.run_cycle()
    node.receive_response("c", 3)
    node.run_cycle()
    assert reads == [2]


def test_timeout_now_is_void_once_the_leader_changes(node: Node) -> None:
    node.receive_append(prev=1, prev_term=0, term=1)
    node.step("b", TimeoutNow(term=1))
    node.step("c", RequestVote(term=2, last_log_index=1, last_log_term=0, leadership_transfer=True))
    assert RequestVoteResponse in message_types(node.run_cycle())
    for _ in range(30):
        node.now += 0.1
        node.receive_append(prev=1, prev_term=0, term=2, leader="c")
        assert message_types(node.run_cycle()) == {AppendEntriesResponse}


def test_the_lease_assumes_that_followers_have_the_smallest_multiplier(node: Node) -> None:
    node.timeouts = Timeouts(10)
    node.restart()
    for name in "bc":
        node.raft.on_connection_change(name, True)
    node.advance_time(30)
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    reads: list[int | None] = []
    node.now += Timeouts(1).lease
    node.raft.reads.request(reads.append)
    assert reads == []


def test_a_read_index_response_from_before_a_restart_is_ignored(node: Node) -> None:
    """Found by the simulator: the index for the previous process was too old for a read in the new one."""
    request_ids = []
    reads: list[int | None] = []
    for random in (0.5, 0.6):
        node.random = random
        node.restart()
        node.receive_append(prev=1, prev_term=0, term=1)
        node.raft.reads.request(reads.append)
        request_ids += [message.request_id for _, message in node.run_cycle() if isinstance(message, ReadIndex)]
    node.step("b", ReadIndexResponse(request_id=request_ids[0], index=1))
    assert reads == []
    node.step("b", ReadIndexResponse(request_id=request_ids[1], index=1))
    assert reads == [1]


def test_the_leader_counts_itself_only_when_its_disk_has_it(node: Node) -> None:
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    before = node.raft.replication.commit_index
    node.propose()
    node.raft.begin_cycle()
    assert AppendEntries in message_types(node.sent)  # in parallel with its own fsync
    node.receive_response("b", 4)
    assert node.raft.replication.commit_index == before
    node.run_cycle()
    assert node.raft.replication.commit_index == before + 1


def test_a_leader_commits_entries_of_earlier_terms_only_together_with_one_of_its_own(node: Node) -> None:
    """Raft §5.4.2."""
    node.receive_append(entry(2), entry(3), prev=1, prev_term=0, term=1)
    node.run_cycle()
    node.win_election()
    node.receive_response("b", 4)
    node.receive_response("c", 4)
    node.run_cycle()
    assert node.raft.replication.commit_index < 3
    node.receive_response("c", 5)
    node.run_cycle()
    assert node.raft.replication.commit_index == 4


def test_a_response_after_the_quorum_requires_no_cycle(node: Node) -> None:
    node.win_election()
    node.replicate("bc")
    node.propose()
    node.run_cycle()
    next_index = node.raft.log.last_index + 1
    assert node.receive_response("b", next_index)  # a majority has the entry
    node.run_cycle()
    assert not node.receive_response("c", next_index)


def test_a_second_configuration_change_is_rejected_until_the_first_is_committed(node: Node) -> None:
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    responses: list[Exception | None] = []
    for name in "de":
        change = membership.add_learner(Server(name, name))
        node.raft.propose(Proposal(b"", lambda index, error: responses.append(error), change=change))
    node.raft.begin_cycle()
    assert not any(getattr(message, "entries", None) for _, message in node.sent)  # not before the leader's fsync
    assert AppendEntries in message_types(node.run_cycle())
    assert [str(error) for error in responses] == ["the previous membership change is still in progress: try again"]
    assert {server.id for server in node.raft.log.configuration.servers} == set("abcd")


def test_a_truncated_configuration_change_is_reverted(node: Node) -> None:
    changed = Entry(commands.encode_configuration(Configuration((*THREE_VOTERS.servers, Server("d", "d")))), 2, 1)
    node.receive_append(changed, prev=1, prev_term=0, term=1)
    node.run_cycle()
    assert "d" in node.raft.election.other_voters
    node.receive_append(entry(2, 2), prev=1, prev_term=0, term=2)
    node.run_cycle()
    assert sorted(node.raft.election.other_voters) == ["b", "c"]


def test_a_leader_without_a_quorum_steps_down_and_reports_an_unknown_outcome(node: Node) -> None:
    node.win_election()
    node.receive_response("b", 3)
    node.run_cycle()
    outcomes: list[str] = []
    node.raft.propose(Proposal(entry(0).command, lambda index, error: outcomes.append(type(error).__name__)))
    node.run_cycle()
    node.advance_time(0.9)
    assert not node.raft.is_leader
    assert outcomes == ["OutcomeUnknown"]


@pytest.fixture
def _no_pickle(monkeypatch: pytest.MonkeyPatch) -> None:
    def never(*arguments: object) -> object:
        raise AssertionError("a pickle")

    for module in (pickle, pysyncobj.pickle):
        for name in ("loads", "load", "dumps", "dump"):
            monkeypatch.setattr(module, name, never, raising=False)


@pytest.mark.usefixtures("_no_pickle")
@pytest.mark.parametrize("kind", [2, 3])
def test_entries_are_never_unpickled(node: Node, kind: int) -> None:
    pickled_command = bytes([kind]) + pickle.PROTO + b"\x04cos\nsystem\n(S'true'\ntR."

    def receive_and_apply() -> None:
        node.receive_append(Entry(pickled_command, 2, 1), prev=1, prev_term=0, term=1, commit=9)
        node.run_cycle()

    with pytest.raises((ValueError, TypeError, StoreError)):
        receive_and_apply()
