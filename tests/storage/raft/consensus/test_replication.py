"""Log replication beyond the plain rules in ``test_raft_paper``: pipelining, flow control, the lease, CheckQuorum, and
diverged logs."""

from dataclasses import replace

import pytest
from caveau.storage.raft.consensus.election import LogDiverged
from caveau.storage.raft.consensus.raft import AppendEntriesDelayed
from caveau.storage.raft.interface import FollowerTrace
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.transport.messages import (
    AppendEntries,
    AppendEntriesResponse,
    MatchIndexCheck,
    PreVoteResponse,
    RecoveryRequest,
    RequestVote,
    RequestVoteResponse,
    StaleTermResponse,
)

from .node import Node, append_requests, append_responses, entry, make_configuration, message_types


def follower(last=5, commit=3):
    """A node that has the entries up to ``last`` from ``b``, the leader of term 1."""
    node = Node()
    node.receive_append(*(entry(index) for index in range(2, last + 1)), prev=1, prev_term=0, term=1, commit=commit)
    node.run_cycle()
    return node


def leader(last=20):
    """The leader of term 2, whose first own entry is ``last``. No follower has responded yet."""
    node = follower(last - 1, commit=last - 1)
    node.win_election()
    return node


def established_leader():
    """The same leader, when both followers have its whole log and its commit index."""
    node = leader()
    node.replicate("bc")
    node.advance_time(0.01)
    node.replicate("bc")
    return node


def delayed_heartbeat(term):
    return AppendEntriesDelayed(AppendEntries(term, 5, 1, [], 3, 7, 2.0, 0.5, 0.8))


# The leader


def test_an_idle_leader_sends_a_new_commit_index_once_after_a_short_delay():
    node = leader()
    node.receive_response("b", 21)
    assert append_requests(node.advance_time(0)) == []
    assert append_requests(node.advance_time(0.001)) == []
    sent = node.advance_time(0.0015)
    assert [message.leader_commit for peer, message in sent if peer == "b"] == [20]
    assert node.advance_time(0.01) == []


def test_a_new_leader_announces_itself_with_an_entry_of_its_term():
    node = follower()
    node.advance_time(3)
    node.step("b", PreVoteResponse(term=2, granted=True))
    node.advance_time(0)
    node.step("b", RequestVoteResponse(term=2))
    assert [receiver for receiver, _ in node.sent] == ["b", "c"]  # without waiting for the disk
    assert node.sent[0][1] == AppendEntries(
        term=2,
        prev_log_index=4,
        prev_log_term=1,
        entries=[entry(5), Entry(commands.NO_OP, 6, 2)],  # the follower compares the first with its own
        leader_commit=3,
        read_round=0,
        sent_at=node.now,
        lease_seconds=0.5,
        election_timeout_seconds=0.8,
    )
    assert not node.raft.replication.has_committed_in_term


def test_entries_are_sent_once_and_without_waiting_for_responses():
    node = established_leader()
    for index in (21, 22):
        node.propose()
        assert append_requests(node.run_cycle()) == [(index - 1, [index])]
    node.receive_response("b", 22)
    assert append_requests(node.run_cycle()) == []


def test_an_idle_leader_sends_heartbeats():
    node = established_leader()
    due = node.now + node.timeouts.heartbeat
    node.now = due
    assert node.run_cycle() == []
    assert append_requests(node.advance_time(0.001)) == [(20, [])]


@pytest.mark.parametrize("obstacle", ["disconnected", "congested"])
def test_a_follower_gets_entries_when_it_is_reachable_again(obstacle):
    node = established_leader()
    node.congested.add("b") if obstacle == "congested" else node.raft.on_connection_change("b", False)
    assert node.run_cycle() == []
    node.propose()
    sent = node.run_cycle()
    assert (append_requests(sent), append_requests(sent, "c")) == ([], [(20, [21])])
    if obstacle == "congested":
        node.congested.clear()
        node.receive_response("b", 21)
        assert append_requests(node.run_cycle()) == [(20, [21])]
    else:  # it may have been restored from a backup meanwhile, so it compares an entry again
        node.raft.on_connection_change("b", True)
        assert append_requests(node.run_cycle()) == [(19, [20, 21])]


def test_a_backlog_is_sent_in_bounded_messages():
    node = leader()
    node.congested = {"b", "c"}
    for _ in range(4):
        node.propose(size=2_200_000)
        node.run_cycle()
    node.congested = {"c"}
    node.receive_response("b", 21)
    assert append_requests(node.run_cycle()) == [(index - 1, [index]) for index in (21, 22)]
    node.receive_response("b", 22)
    assert append_requests(node.run_cycle()) == [(22, [23])]


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
def test_an_entry_is_committed_when_a_majority_of_voters_has_it(voters, needed):
    node = Node(make_configuration(voters, "z"))
    node.win_election()
    for other in "z" + voters[1:needed]:
        node.receive_response(other, 3)
    node.run_cycle()
    assert node.state_machine.index == 1
    node.receive_response(voters[needed], 3)
    node.run_cycle()
    assert node.state_machine.index == 2
    assert node.raft.replication.has_committed_in_term


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
@pytest.mark.parametrize("majority", [False, True])
def test_a_leader_steps_down_unless_a_majority_responds(voters, needed, majority):
    node = Node(make_configuration(voters, "z"))
    node.win_election()
    node.advance_time(0.5)
    assert node.raft.is_leader
    for other in "z" + voters[1 : needed + majority]:
        node.receive_response(other, 3)
    node.advance_time(0.5)
    assert node.raft.is_leader is majority
    assert node.raft.term == 1


@pytest.mark.parametrize(("voters", "needed"), [("abc", 2), ("abcd", 3), ("abcde", 3)])
def test_a_leader_can_skip_its_own_disk_only_if_the_others_are_a_majority(voters, needed):
    node = Node(make_configuration(voters, "z"))
    node.win_election()
    for other in "z" + voters[1:needed]:
        node.receive_response(other, 3)
    node.receive_response(voters[needed], 2)
    assert not node.raft.replication.followers_form_quorum
    node.receive_response(voters[needed], 3)
    assert node.raft.replication.followers_form_quorum
    node.receive_append(prev=2, prev_term=1, term=2)
    node.run_cycle()
    assert not node.raft.replication.followers_form_quorum


def test_a_new_leader_forgets_what_followers_had_in_its_previous_term():
    node = leader()
    node.receive_response("b", 21)
    node.step("c", StaleTermResponse(term=3))
    node.win_election()
    assert [node.raft.replication.match_index(other) for other in "bcx"] == [0, 0, 0]
    assert node.raft.replication.lease_expiry < node.now


def test_the_leader_goes_back_to_the_last_entry_of_a_follower_with_a_short_log():
    node = leader()
    for _ in range(12):
        node.receive_response("b", 18, success=False)
        assert append_requests(node.run_cycle()) == [(16, [17, 18, 19, 20])]
    node.receive_response("b", 2, success=False)
    assert append_requests(node.run_cycle()) == [(1, list(range(2, 21)))]


def test_the_leader_stops_going_further_back_than_a_follower_asks():
    """A follower whose log starts at its commit index cannot check the entry before that."""
    node = leader()
    preceding = []
    for _ in range(2):
        node.receive_response("b", 18, success=False, conflict=True)
        preceding.append(append_requests(node.run_cycle())[0][0])
    assert preceding == [16, 17]


def test_the_leader_starts_again_with_a_follower_that_recovers_its_log():
    node = leader()
    node.receive_response("b", 11)
    node.receive_response("b", 18, success=False, conflict=True)
    node.run_cycle()
    node.step("b", RecoveryRequest(7))
    assert node.raft.replication.match_index("b") == 0
    node.propose()
    assert append_requests(node.run_cycle()) == [(20, [21])]
    node.receive_response("b", 8, success=False, conflict=True)
    assert append_requests(node.run_cycle())[0][0] == 6


@pytest.mark.parametrize(("next_index", "lost"), [(10, True), (11, False)])
def test_a_follower_that_lacks_acknowledged_entries_gets_a_match_index_check(next_index, lost):
    node = leader()
    node.receive_response("b", 11)
    node.receive_response("b", next_index, success=False)
    sent = node.run_cycle()
    assert (("b", MatchIndexCheck(term=2, match_index=10)) in sent) is lost
    assert append_requests(sent) == [(10, list(range(11, 21)))]


@pytest.mark.parametrize(("next_index", "needs_snapshot"), [(9, True), (10, True), (11, False)])
def test_a_follower_that_needs_compacted_entries_gets_only_heartbeats(next_index, needs_snapshot):
    node = leader()
    node.raft.log.compact(10)
    node.receive_response("b", next_index, success=False)
    node.raft.replication.send_heartbeats(only_if_due=False)
    assert append_requests(node.sent) == [(10, [] if needs_snapshot else list(range(11, 21)))]
    assert node.raft.replication.progress["b"].state == ("snapshot" if needs_snapshot else "probe")


def test_a_follower_that_has_installed_a_snapshot_gets_the_entries_after_it():
    node = leader()
    node.receive_response("b", 5, success=False)
    node.raft.replication.on_snapshot_sent("b", 18)
    assert append_requests(node.run_cycle()) == [(18, [19, 20])]


def test_a_response_beyond_the_end_of_the_log_is_ignored():
    node = leader()
    node.receive_response("b", 22)
    assert node.raft.replication.match_index("b") == 0


def test_the_lease_starts_when_the_append_was_sent_and_allows_for_clock_drift():
    node = leader()
    assert node.raft.replication.follower_traces() == {}
    assert node.raft.replication.confirmed_read_round == 0
    node.receive_response("b", 21, sent_at=node.now - 0.125)
    assert node.raft.replication.follower_traces() == {"b": FollowerTrace(0.125, 0.0)}
    node.receive_response("b", 21, sent_at=node.now - 0.25)
    assert node.raft.replication.lease_expiry == pytest.approx(node.now - 0.125 + 0.4)
    node.raft.replication.revoke_lease()
    assert node.raft.replication.lease_expiry < node.now
    node.step("c", StaleTermResponse(term=3))
    node.win_election()
    node.receive_response("b", 21)
    assert node.raft.replication.lease_expiry > node.now


def test_a_configuration_change_keeps_the_progress_of_followers():
    node = Node(make_configuration("abc", "d"))
    node.win_election()
    node.receive_response("d", 3)
    node.raft.on_connection_change("e", True)
    node.run_cycle()
    node.raft.replication.append(commands.encode_configuration(make_configuration("abcd", "e")))
    assert append_requests(node.advance_time(0), "e") == [(2, [3])]
    assert node.raft.replication.match_index("d") == 2
    assert {name: progress.voter for name, progress in node.raft.replication.progress.items()} == {
        "b": True, "c": True, "d": True, "e": False,
    }  # fmt: skip


def test_a_new_voter_has_time_to_respond():
    node = Node(make_configuration("a"))
    node.advance_time(5)
    node.raft.replication.append(commands.encode_configuration(make_configuration("ab")))
    node.advance_time(0)
    node.advance_time(0.5)
    assert node.raft.is_leader


def test_the_only_voter_reveals_its_term_only_when_that_is_on_disk():
    node = Node(make_configuration("a", "b"))
    node.recover()
    node.raft.on_connection_change("b", True)
    assert (node.run_cycle(), node.raft.is_leader) == ([], True)
    assert append_requests(node.run_cycle()) == [(1, [2])]


def test_a_reconnected_follower_never_has_to_compare_the_first_entry_of_the_log():
    node = Node()
    node.win_election()
    assert all(progress.voter for progress in node.raft.replication.progress.values())
    node.raft.on_connection_change("b", True)
    assert append_requests(node.run_cycle()) == [(1, [2])]
    node.receive_response("b", 2, success=False)
    node.raft.on_connection_change("b", True)
    assert append_requests(node.run_cycle()) == [(1, [2])]


def test_the_last_part_of_a_backlog_is_not_held_back():
    node = established_leader()
    node.congested = {"b", "c"}
    for _ in range(2):
        node.propose(size=2_200_000)
        node.run_cycle()
    node.congested = {"c"}
    node.raft.replication.send_append_entries()
    assert append_requests(node.sent) == [(20, [21]), (21, [22])]


def test_a_slow_follower_lengthens_the_timeout_only_while_it_is_connected():
    node = leader()
    node.receive_response("b", 21, sent_at=node.now - 0.5)
    assert node.timeouts.election > 0.8
    node.raft.on_connection_change("b", False)
    node.receive_response("c", 21)
    assert node.timeouts.election == 0.8


# A follower


@pytest.mark.parametrize("prev", [5, 9], ids=["accepted", "rejected"])
def test_a_response_repeats_the_round_and_the_time_of_its_request(prev):
    node = follower()
    node.receive_append(prev=prev, prev_term=1, term=2, leader="c")
    ((receiver, response),) = node.run_cycle()
    assert receiver == node.raft.leader.id == "c"
    assert replace(response, fsync_seconds=0.0, waiting_seconds=0.0, busy_seconds=0.0) == AppendEntriesResponse(
        term=2, success=prev == 5, next_index=6, conflict=False, read_round=1, sent_at=1.0
    )


def test_a_follower_applies_each_committed_entry_once_and_no_further_than_its_log():
    node = follower()
    assert node.state_machine.index == 3
    node.receive_append(entry(6), prev=5, prev_term=1, term=1, commit=9)
    assert node.raft.replication.take_committed() == [entry(4), entry(5), entry(6)]
    node.receive_append(prev=4, prev_term=1, term=1, commit=2)
    assert node.raft.replication.take_committed() == []
    assert node.raft.replication.commit_index == 6


def test_a_follower_applies_the_entries_after_an_installed_snapshot():
    node = follower(commit=0)
    node.raft.replication.on_snapshot_installed(3)
    node.receive_append(prev=5, prev_term=1, term=1, commit=5)
    assert node.raft.replication.take_committed() == [entry(4), entry(5)]


def test_the_response_to_a_repeated_append_does_not_affect_the_next_one():
    node = follower()
    node.receive_append(entry(3), prev=2, prev_term=1, term=1)
    node.receive_append(entry(5), entry(6), prev=4, prev_term=1, term=1)
    assert append_responses(node.run_cycle()) == [(4, True), (7, True)]


@pytest.mark.parametrize(
    ("entries", "prev", "prev_term", "index"),
    [([], 3, 2, 3), ([Entry(entry(9).command, 5, 1)], 4, 1, 5), ([entry(3, 2)], 2, 1, 3)],
    ids=["committed preceding entry", "same term but other contents", "committed entry"],
)
def test_a_leader_with_a_different_history_stops_the_node(entries, prev, prev_term, index):
    node = follower()
    with pytest.raises(LogDiverged, match=f"the leader b and this node disagree on log entry {index}:"):
        node.receive_append(*entries, prev=prev, prev_term=prev_term, term=2)


def test_a_follower_that_has_compacted_the_preceding_entry_asks_for_what_follows_its_commit_index():
    node = follower()
    node.raft.log.compact(3)
    node.receive_append(entry(3), prev=2, prev_term=1, term=1)
    assert [(message.next_index, message.conflict) for _, message in node.run_cycle()] == [(4, True)]


def test_a_follower_starts_to_recover_only_if_it_has_really_lost_acknowledged_entries():
    node = follower()
    node.step("b", MatchIndexCheck(term=1, match_index=5))
    node.step("c", MatchIndexCheck(term=0, match_index=6))
    assert node.run_cycle() == [("c", StaleTermResponse(term=1))]
    node.step("b", MatchIndexCheck(term=1, match_index=6))
    node.run_cycle()
    node.restart()
    node.now += 1
    assert node.raft.recovery.is_querying
    assert not node.grants_vote(last_index=99)


def test_a_follower_that_waits_for_its_disk_sends_keepalives():
    node = follower()
    node.now += 1
    append = delayed_heartbeat(term=1)
    node.step("c", append)
    node.step("b", delayed_heartbeat(term=2))
    assert node.sent == []
    node.step("b", append)
    response = AppendEntriesResponse(1, True, 1, False, 7, 2.0, node.raft.outbox.last_fsync_seconds, 0.0, 0.0)
    assert node.run_cycle() == [("b", response)]
    node.step("c", RequestVote(term=2, last_log_term=1, last_log_index=5, leadership_transfer=False))
    assert message_types(node.advance_time(1)) == set()


def test_a_follower_reveals_no_term_that_is_not_on_its_disk():
    node = follower()
    node.receive_append(prev=5, prev_term=1, term=2)
    node.step("b", delayed_heartbeat(term=2))
    assert node.sent == []


@pytest.mark.parametrize("last", [1, 6])
def test_a_follower_accepts_an_append_whose_known_entries_span_terms(last):
    node = follower()
    node.receive_append(*(entry(index) for index in range(2, last + 1)), prev=1, prev_term=0, term=1)
    assert append_responses(node.run_cycle()) == [(last + 1, True)]


@pytest.mark.parametrize("sign", [1, -1], ids=["request in order", "bare heartbeat"])
def test_a_late_response_does_not_extend_the_lease(sign):
    node = established_leader()
    node.now = sent_at = node.now + 0.2
    node.now += 0.3
    node.receive_response("b", 1, sent_at=sign * sent_at)
    assert node.raft.reads.has_lease
    node.now = sent_at + node.timeouts.lease  # from now on, the follower may vote for another node
    assert not node.raft.reads.has_lease
