"""The rules of log replication (figure 2 and section 5.3 of the Raft paper) and of the leader's lease, tested through
the messages of one node."""

from __future__ import annotations

import pytest
from caveau.storage.raft.consensus.election import Diverged
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.interface import FollowerTrace
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry

from .node import Node, acks, entry, kinds, members


def follower(last=5, commit=3):
    """A node that has the entries up to ``last`` from ``b``, the leader of term 1."""
    node = Node()
    node.append(*(entry(index) for index in range(2, last + 1)), prev=1, prev_term=0, term=1, commit=commit)
    node.round()
    return node


def leader(last=20):
    """The leader of term 2, whose first own entry is ``last``. No follower has responded yet."""
    node = follower(last - 1, commit=last - 1)
    node.lead()
    return node


def propose(node, count=1, size=1):
    for _ in range(count):
        node.raft.propose(Proposal(commands.batch({"k": bytes(size)}), lambda index, error: None))


def appends(sent, receiver="b"):
    """Return the preceding index and the indexes of the entries of each AppendEntries for ``receiver``."""
    return [
        (message["prevLogIdx"], [each.idx for each in message["entries"]])
        for node, message in sent
        if node == receiver and message["type"] == "append_entries"
    ]


# The leader


def test_a_new_leader_announces_itself_with_an_entry_of_its_term():
    node = follower()
    node.wait(3)
    node.take("b", type="would_vote", term=2, granted=True)
    node.wait(0)
    node.take("b", type="response_vote", term=2)
    assert [receiver for receiver, _ in node.sent] == ["b", "c"]  # without waiting for the disk
    assert node.sent[0][1] == {
        "type": "append_entries",
        "term": 2,
        "commit_index": 3,
        "entries": [entry(5), Entry(commands.NOTHING, 6, 2)],  # the follower compares the first with its own
        "prevLogIdx": 4,
        "prevLogTerm": 1,
        "seq": 0,
        "sent": node.now,
        "lease": 0.5,
        "timeout": 0.8,
    }
    assert not node.raft.replication.ready


def test_entries_are_sent_once_and_without_waiting_for_responses():
    node = leader()
    for index in (21, 22):
        propose(node)
        assert appends(node.round()) == [(index - 1, [index])]
    node.answer("b", 22)
    assert appends(node.round()) == []


def test_an_idle_leader_sends_heartbeats():
    node = leader()
    due = node.now + node.timeouts.heartbeat
    node.now = due
    assert node.round() == []
    assert appends(node.wait(0.001)) == [(20, [])]


@pytest.mark.parametrize("obstacle", ["disconnected", "congested"])
def test_a_follower_gets_entries_when_it_is_reachable_again(obstacle):
    node = leader()
    node.congested.add("b") if obstacle == "congested" else node.raft.connected("b", False)
    assert node.round() == []
    propose(node)
    sent = node.round()
    assert (appends(sent), appends(sent, "c")) == ([], [(20, [21])])
    if obstacle == "congested":
        node.congested.clear()
        node.answer("b", 21)
        assert appends(node.round()) == [(20, [21])]
    else:  # it may have been restored from a backup meanwhile, so it compares an entry again
        node.raft.connected("b", True)
        assert appends(node.round()) == [(19, [20, 21])]


def test_a_backlog_is_sent_in_bounded_messages():
    node = leader()
    node.congested = {"b", "c"}
    for _ in range(9):
        propose(node, size=600_000)
        node.round()
    node.congested = {"c"}
    node.answer("b", 21)
    assert appends(node.round()) == [(index - 1, [index]) for index in range(21, 29)]
    node.answer("b", 22)
    assert appends(node.round()) == [(28, [29])]


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
def test_an_entry_is_committed_when_a_majority_of_voters_has_it(voters, needed):
    node = Node(members(voters, "z"))
    node.lead()
    for other in "z" + voters[1:needed]:
        node.answer(other, 3)
    node.round()
    assert node.state.index == 1
    node.answer(voters[needed], 3)
    node.round()
    assert node.state.index == 2
    assert node.raft.replication.ready


@pytest.mark.parametrize(("voters", "needed"), [("ab", 1), ("abc", 1), ("abcd", 2), ("abcde", 2)])
@pytest.mark.parametrize("majority", [False, True])
def test_a_leader_steps_down_unless_a_majority_responds(voters, needed, majority):
    node = Node(members(voters, "z"))
    node.lead()
    node.wait(0.5)
    assert node.raft.is_leader
    for other in "z" + voters[1 : needed + majority]:
        node.answer(other, 3)
    node.wait(0.5)
    assert node.raft.is_leader is majority
    assert node.raft.term == 1


@pytest.mark.parametrize(("voters", "needed"), [("abc", 2), ("abcd", 3), ("abcde", 3)])
def test_a_leader_can_skip_its_own_disk_only_if_the_others_are_a_majority(voters, needed):
    node = Node(members(voters, "z"))
    node.lead()
    for other in "z" + voters[1:needed]:
        node.answer(other, 3)
    node.answer(voters[needed], 2)
    assert not node.raft.replication.others_suffice
    node.answer(voters[needed], 3)
    assert node.raft.replication.others_suffice
    node.append(prev=2, prev_term=1, term=2)
    node.round()
    assert not node.raft.replication.others_suffice


def test_a_new_leader_forgets_what_followers_had_in_its_previous_term():
    node = leader()
    node.answer("b", 21)
    node.take("c", type="newer_term", term=3)
    node.lead()
    assert [node.raft.replication.match_index(other) for other in "bcx"] == [0, 0, 0]
    assert node.raft.replication.lease < node.now


def test_the_leader_goes_back_to_the_last_entry_of_a_follower_with_a_short_log():
    node = leader()
    for _ in range(12):
        node.answer("b", 18, success=False)
        assert appends(node.round()) == [(16, [17, 18, 19, 20])]
    node.answer("b", 18, success=False, reset=True)
    assert appends(node.round())[0][0] == 16
    node.answer("b", 2, success=False)
    assert appends(node.round()) == [(1, list(range(2, 21)))]


def test_the_leader_stops_going_further_back_than_a_follower_asks():
    """A follower whose log starts at its commit index cannot check the entry before that."""
    node = leader()
    preceding = []
    for _ in range(11):
        node.answer("b", 18, success=False, reset=True)
        preceding.append(appends(node.round())[0][0])
    assert preceding == [16] * 10 + [17]


@pytest.mark.parametrize(("following", "lost"), [(10, True), (11, False)])
def test_a_follower_that_lacks_entries_it_has_confirmed_is_told_so(following, lost):
    node = leader()
    node.answer("b", 11)
    node.answer("b", following, success=False)
    sent = node.round()
    assert (("b", {"type": "confirmed", "term": 2, "index": 10}) in sent) is lost
    assert appends(sent) == [(10, list(range(11, 21)))]


@pytest.mark.parametrize(("following", "lagging"), [(9, True), (10, True), (11, False)])
def test_a_follower_that_needs_compacted_entries_gets_only_heartbeats(following, lagging):
    node = leader()
    node.raft.log.compact(10)
    node.answer("b", following, success=False)
    node.raft.replication.send()
    assert appends(node.sent) == [(20, []) if lagging else (10, list(range(11, 21)))]
    assert node.raft.replication.followers["b"].lagging is lagging


def test_a_follower_that_has_installed_a_snapshot_gets_the_entries_after_it():
    node = leader()
    node.answer("b", 5, success=False)
    node.raft.replication.has("b", 18)
    assert appends(node.round()) == [(18, [19, 20])]


def test_a_response_beyond_the_end_of_the_log_is_ignored():
    node = leader()
    node.answer("b", 22)
    assert node.raft.replication.match_index("b") == 0


def test_the_lease_starts_when_the_append_was_sent_and_allows_for_clock_drift():
    node = leader()
    assert node.raft.replication.trips() == {}
    assert node.raft.replication.confirmed == 0
    node.answer("b", 21, sent=node.now - 0.125)
    assert node.raft.replication.trips() == {"b": FollowerTrace(0.125, 0.0)}
    node.answer("b", 21, sent=node.now - 0.25)
    assert node.raft.replication.lease == pytest.approx(node.now - 0.125 + 0.4)
    node.raft.replication.renounce()
    assert node.raft.replication.lease < node.now
    node.take("c", type="newer_term", term=3)
    node.lead()
    node.answer("b", 21)
    assert node.raft.replication.lease > node.now


def test_a_change_of_members_keeps_the_progress_of_followers():
    node = Node(members("abc", "d"))
    node.lead()
    node.answer("d", 3)
    node.raft.connected("e", True)
    node.round()
    node.raft.replication.append(commands.configuration(members("abcd", "e")))
    assert appends(node.wait(0), "e") == [(2, [3])]
    assert node.raft.replication.match_index("d") == 2
    assert {name: each.voter for name, each in node.raft.replication.followers.items()} == {
        "b": True, "c": True, "d": True, "e": False,
    }  # fmt: skip


def test_a_new_voter_has_time_to_respond():
    node = Node(members("a"))
    node.wait(5)
    node.raft.replication.append(commands.configuration(members("ab")))
    node.wait(0)
    node.wait(0.5)
    assert node.raft.is_leader


def test_the_only_voter_reveals_its_term_only_when_that_is_on_disk():
    node = Node(members("a", "b"))
    node.load()
    node.raft.connected("b", True)
    assert (node.round(), node.raft.is_leader) == ([], True)
    assert appends(node.round()) == [(1, [2]), (2, [])]


def test_a_reconnected_follower_never_has_to_compare_the_first_entry_of_the_log():
    node = Node()
    node.lead()
    assert all(each.voter for each in node.raft.replication.followers.values())
    node.raft.connected("b", True)
    assert appends(node.round()) == [(1, [2])]
    node.answer("b", 2, success=False)
    node.raft.connected("b", True)
    assert appends(node.round()) == [(1, [2])]


def test_the_last_part_of_a_backlog_is_not_held_back():
    node = leader()
    node.congested = {"b", "c"}
    for _ in range(2):
        propose(node, size=600_000)
        node.round()
    node.congested = {"c"}
    node.raft.replication.send()
    assert appends(node.sent) == [(20, [21]), (21, [22])]


def test_a_slow_follower_lengthens_the_timeout_only_while_it_is_connected():
    node = leader()
    node.answer("b", 21, sent=node.now - 0.5)
    assert node.timeouts.election > 0.8
    node.raft.connected("b", False)
    node.answer("c", 21)
    assert node.timeouts.election == 0.8


# A follower


@pytest.mark.parametrize("prev", [5, 9], ids=["accepted", "rejected"])
def test_a_response_repeats_the_round_and_the_time_of_its_request(prev):
    node = follower()
    node.append(prev=prev, prev_term=1, term=2, leader="c")
    ((receiver, response),) = node.round()
    assert receiver == node.raft.leader.id == "c"
    assert response | {"fsync": 0} == {
        "type": "next_node_idx",
        "term": 2,
        "next_node_idx": 6,
        "success": prev == 5,
        "reset": False,
        "seq": 1,
        "sent": 1.0,
        "fsync": 0,
    }


def test_a_follower_applies_each_committed_entry_once_and_no_further_than_its_log():
    node = follower()
    assert node.state.index == 3
    node.append(entry(6), prev=5, prev_term=1, term=1, commit=9)
    assert node.raft.replication.take_committed() == [entry(4), entry(5), entry(6)]
    node.append(prev=4, prev_term=1, term=1, commit=2)
    assert node.raft.replication.take_committed() == []
    assert node.raft.replication.commit == 6


def test_a_follower_applies_the_entries_after_an_installed_snapshot():
    node = follower(commit=0)
    node.raft.replication.installed(3)
    node.append(prev=5, prev_term=1, term=1, commit=5)
    assert node.raft.replication.take_committed() == [entry(4), entry(5)]


def test_the_response_to_a_repeated_append_does_not_affect_the_next_one():
    node = follower()
    node.append(entry(3), prev=2, prev_term=1, term=1)
    node.append(entry(5), entry(6), prev=4, prev_term=1, term=1)
    assert acks(node.round()) == [(4, True), (7, True)]


@pytest.mark.parametrize(
    ("entries", "prev", "prev_term", "index"),
    [([], 3, 2, 3), ([Entry(entry(9).command, 5, 1)], 4, 1, 5), ([entry(3, 2)], 2, 1, 3)],
    ids=["committed preceding entry", "same term but other contents", "committed entry"],
)
def test_a_leader_with_a_different_history_stops_the_node(entries, prev, prev_term, index):
    node = follower()
    with pytest.raises(Diverged, match=f"the leader b has another entry {index} "):
        node.append(*entries, prev=prev, prev_term=prev_term, term=2)


def test_a_follower_that_has_compacted_the_preceding_entry_asks_for_what_follows_its_commit_index():
    node = follower()
    node.raft.log.compact(3)
    node.append(entry(3), prev=2, prev_term=1, term=1)
    assert [(message["next_node_idx"], message["reset"]) for _, message in node.round()] == [(4, True)]


def test_a_follower_stops_only_if_it_has_really_lost_confirmed_entries():
    node = follower()
    node.take("b", type="confirmed", term=1, index=5)
    node.take("c", type="confirmed", term=0, index=6)
    assert node.round() == [("c", {"type": "newer_term", "term": 1})]
    with pytest.raises(Diverged, match="had confirmed entry 6 to the leader b, but its log ends at entry 5"):
        node.take("b", type="confirmed", term=1, index=6)


def test_a_follower_that_waits_for_its_disk_keeps_in_touch_with_its_leader():
    node = follower()
    node.now += 1
    append = {"term": 1, "lease": 0.5, "seq": 7, "sent": 2.0}
    node.raft.replication.still_here("c", append)
    node.raft.replication.still_here("b", append | {"term": 2})
    assert node.sent == []
    node.raft.replication.still_here("b", append)
    response = {"type": "next_node_idx", "next_node_idx": 1, "reset": False, "success": True}
    assert node.round() == [("b", response | {"term": 1, "seq": 7, "sent": 2.0, "fsync": node.raft.outbox.fsynced})]
    node.take("c", type="request_vote", term=2, last_log_term=1, last_log_index=5, transfer=False)
    assert kinds(node.wait(1)) == set()


def test_a_follower_reveals_no_term_that_is_not_on_its_disk():
    node = follower()
    node.append(prev=5, prev_term=1, term=2)
    node.raft.replication.still_here("b", {"term": 2, "lease": 0.5, "seq": 7, "sent": 2.0})
    assert node.sent == []


@pytest.mark.parametrize("last", [1, 6])
def test_a_follower_accepts_an_append_whose_known_entries_span_terms(last):
    node = follower()
    node.append(*(entry(index) for index in range(2, last + 1)), prev=1, prev_term=0, term=1)
    assert acks(node.round()) == [(last + 1, True)]
