"""The holes that were found in PySyncObj 0.3.17, one by one, as one node sees them: its neighbours are this test."""

from __future__ import annotations

import pickle

import pysyncobj.pickle
import pytest
from caveau.framework.errors import StoreError
from caveau.storage.raft.consensus import membership
from caveau.storage.raft.consensus.election import Diverged
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Role, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry, Wal
from caveau.storage.raft.transport import messages

from .node import MEMBERS, Node, acks, entry, kinds


@pytest.fixture
def node() -> Node:
    return Node()


def test_every_message_that_nodes_understand_has_a_receiver(node: Node) -> None:
    assert node.raft._receivers.keys() == messages._SHAPES.keys()


def test_an_acknowledgement_waits_for_the_disk(node: Node) -> None:
    node.append(entry(2), entry(3), prev=1, prev_term=0, term=1)
    node.half()
    assert node.sent == []
    assert acks(node.round()) == [(4, True)]
    assert [e.idx for e in Wal(node.disk).open().entries] == [1, 2, 3]


def test_an_acknowledgement_tells_how_long_its_own_sync_took(node: Node) -> None:
    for index in (2, 3):
        node.append(entry(index), prev=index - 1, prev_term=index - 2, term=1)
        (answer,) = [message for _, message in node.round() if message["type"] == "next_node_idx"]
        assert answer["fsync"] == node.raft.log.wal.last.sync > 0


def test_a_vote_waits_for_the_disk_and_is_known_after_a_restart(node: Node) -> None:
    node.wait(3)
    node.take("b", type="request_vote", term=5, last_log_index=1, last_log_term=0, transfer=False)
    node.half()
    assert "response_vote" not in kinds(node.sent)
    assert "response_vote" in kinds(node.round())
    node.start()
    assert node.raft.term == 5
    node.wait(3)
    node.take("c", type="request_vote", term=5, last_log_index=1, last_log_term=0, transfer=False)
    assert "response_vote" not in kinds(node.round())


def test_a_repeated_append_cuts_nothing_off(node: Node) -> None:
    node.append(*(entry(i) for i in range(2, 12)), prev=1, prev_term=0, term=1)
    node.round()
    node.append(*(entry(i) for i in range(2, 6)), prev=1, prev_term=0, term=1, commit=11)
    assert acks(node.round()) == [(6, True)]
    assert node.raft.log.last == 11
    assert node.raft.replication.commit == 5  # of the rest nobody has said that it is the leader's


def test_what_conflicts_is_replaced_from_there_on(node: Node) -> None:
    node.append(*(entry(i) for i in range(2, 12)), prev=1, prev_term=0, term=1)
    node.append(entry(5), entry(6, 2), prev=4, prev_term=1, term=2)
    assert acks(node.round())[-1] == (7, True)
    assert [(e.idx, e.term) for e in node.raft.log[4:]] == [(5, 1), (6, 2)]


def test_what_conflicts_with_what_is_committed_stops_the_node(node: Node) -> None:
    node.append(*(entry(i) for i in range(2, 6)), prev=1, prev_term=0, term=1, commit=4)
    node.round()
    with pytest.raises(Diverged, match="another entry 4"):
        node.append(entry(4, 2), prev=3, prev_term=1, term=2)


def test_what_is_missing_or_different_before_is_asked_for(node: Node) -> None:
    node.append(*(entry(i) for i in range(2, 6)), prev=1, prev_term=0, term=1, commit=3)
    node.round()
    node.append(entry(9), prev=8, prev_term=1, term=1, commit=9)
    assert acks(node.round()) == [(6, False)]
    node.append(entry(6, 2), prev=5, prev_term=2, term=2, commit=9)
    assert acks(node.round()) == [(4, False)]
    assert node.raft.replication.commit == 3


def test_a_leader_of_before_is_told_and_not_followed(node: Node) -> None:
    node.append(entry(2, 4), prev=1, prev_term=0, term=4)
    node.round()
    node.append(entry(2, 3), prev=1, prev_term=0, term=3)
    assert node.round() == [("b", {"type": "newer_term", "term": 4})]
    assert node.raft.log[-1].term == 4


def test_success_does_not_move_the_leader_back_nor_count_twice(node: Node) -> None:
    node.lead()
    for _ in range(5):
        node.raft.propose(Proposal(entry(0).command, lambda index, error: None))
    node.round()
    assert node.raft.replication.followers["b"].next_index == 8
    node.answer("b", 4)
    assert node.raft.replication.followers["b"].next_index == 8
    assert node.raft.replication.followers["b"].match_index == 3
    node.answer("b", 99)  # nobody can have that
    assert node.raft.replication.followers["b"].match_index == 3
    node.answer("b", 2)
    assert node.raft.replication.followers["b"].match_index == 3


def test_a_conflict_is_not_forgotten_over_answers_to_what_was_sent_behind_it(node: Node) -> None:
    """The simulator found it: the leader began after the follower's end, which was wrong, again and again."""
    for index in range(2, 6):
        node.append(entry(index), prev=index - 1, prev_term=int(index > 2), term=1)
    node.round()
    for prev in (5, 7):
        node.append(prev=prev, prev_term=2, term=2)
    answers = [message for _, message in node.round()]
    node.lead()
    for _ in range(5):
        node.raft.propose(Proposal(entry(0).command, lambda index, error: None))
    node.round()
    assert node.raft.replication.followers["b"].next_index == 12
    for message in answers:
        node.answer("b", message["next_node_idx"], success=False, reset=message["reset"])
    assert node.raft.replication.followers["b"].next_index == 2


def test_answers_of_another_term_or_of_a_stranger_do_not_count(node: Node) -> None:
    node.lead()
    node.answer("b", 3, term=0)
    node.answer("x", 3)
    node.round()
    assert node.raft.replication.followers["b"].match_index == 0
    assert node.raft.replication.commit == 1
    node.answer("b", 3)
    node.round()
    assert node.raft.replication.commit == 2


def test_answers_that_waited_together_are_one_long_trip_and_the_next_leader_begins_anew(node: Node) -> None:
    node.lead()
    timeouts = node.raft.timeouts
    node.answer("b", 3)
    began = node.now
    node.now += 0.7  # a machine stands still
    for _ in range(30):
        node.answer("b", 3, sent=began)
    assert timeouts.election == pytest.approx(8 * 0.7 / 8 + 4 * 0.7 / 4)
    for _ in range(30):
        node.now += 0.1
        node.answer("b", 3)
    assert timeouts.election == 0.8
    node.now += 0.6
    node.answer("b", 3, sent=node.now - 0.6)
    assert timeouts.election > 0.8
    node.append(prev=2, prev_term=1, term=2)
    node.round()
    assert timeouts.election == 0.8
    node.append(prev=2, prev_term=1, term=2, timeout=2.0)
    node.round()
    assert timeouts.election == 2.0


def test_a_vote_counts_once_and_only_of_a_voter(node: Node) -> None:
    five = Configuration(tuple(Server(name, name, name in "abcde") for name in "abcdef"), 1)
    node.state.members = five
    node.start()
    for name in "bcdef":
        node.raft.connected(name, True)
    node.wait(3)
    for name in "bc":
        node.take(name, type="would_vote", term=1, granted=True)
    node.round()
    for name in "bbbff":
        node.take(name, type="response_vote", term=1)
    assert node.raft.role is Role.CANDIDATE
    node.take("c", type="response_vote", term=1)
    assert node.raft.role is Role.LEADER


def test_nobody_asks_for_votes_that_it_would_not_get(node: Node) -> None:
    assert kinds(node.wait(3)) == {"ask_vote"}
    assert kinds(node.wait(3)) == {"ask_vote"}
    assert node.raft.term == 0
    node.take("b", type="would_vote", term=1, granted=False)
    node.take("b", type="would_vote", term=9, granted=True)
    assert "request_vote" not in kinds(node.wait(0.01))


def test_who_is_about_to_ask_for_votes_gives_way_to_nobody(node: Node) -> None:
    """Otherwise, the votes would be split."""
    node.wait(3)
    node.take("b", type="would_vote", term=1, granted=True)
    node.take("b", type="ask_vote", term=1, last_log_index=1, last_log_term=0)
    sent = [message for _, message in node.round() if message["type"] == "would_vote"]
    assert sent == [{"type": "would_vote", "term": 1, "granted": False}]


def test_who_has_voted_meanwhile_starts_no_election(node: Node) -> None:
    node.wait(3)
    node.take("b", type="request_vote", term=1, last_log_index=1, last_log_term=0, transfer=False)
    node.take("c", type="would_vote", term=1, granted=True)
    assert kinds(node.round()) >= {"response_vote"}
    assert "request_vote" not in kinds(node.round())


def test_chance_does_not_double_a_long_timeout(node: Node) -> None:
    node.chance = 1.0
    node.append(prev=1, prev_term=0, term=1, timeout=5.0)
    node.round()
    assert "ask_vote" not in kinds(node.wait(5.7))
    assert "ask_vote" in kinds(node.wait(0.2))


def test_while_a_leader_is_there_nobody_gets_a_vote_but_whom_it_chose(node: Node) -> None:
    node.append(prev=1, prev_term=0, term=1)
    node.round()
    asks = {"last_log_index": 9, "last_log_term": 9}
    node.take("c", type="request_vote", term=9, transfer=False, **asks)
    node.take("c", type="ask_vote", term=9, **asks)
    assert [m for _, m in node.round()] == [{"type": "would_vote", "term": 9, "granted": False}]
    assert node.raft.term == 1
    node.take("c", type="request_vote", term=9, transfer=True, **asks)
    assert "response_vote" in kinds(node.round())


def test_a_node_that_has_just_started_votes_for_nobody(node: Node) -> None:
    """It may have promised not to, before it was started."""
    node.start()
    node.take("c", type="request_vote", term=9, last_log_index=9, last_log_term=9, transfer=False)
    assert "response_vote" not in kinds(node.round())


def test_reads_need_no_round_while_a_majority_is_bound_and_none_is_while_leadership_is_handed_over(node: Node) -> None:
    node.lead()
    node.answer("b", 3)
    node.round()
    reads: list[int | None] = []
    node.raft.reads.ask(reads.append)
    assert reads == [2]
    node.now += 0.41  # 0.5 seconds are promised, and clocks differ
    node.raft.reads.ask(reads.append)
    assert reads == [2]
    node.round()
    node.answer("c", 3)
    node.round()
    assert reads == [2, 2]
    node.raft.handover.begin("b", lambda error: None)
    assert "timeout_now" in kinds(node.round())
    node.raft.reads.ask(reads.append)
    node.answer("b", 3)
    assert reads == [2, 2]


def test_after_a_handover_in_vain_reads_need_a_round(node: Node) -> None:
    """The other node may hear only now that it is to take over, and gets votes in spite of all promises."""
    node.lead()
    node.answer("b", 3)
    node.round()
    failures: list[Exception | None] = []
    node.raft.handover.begin("b", failures.append)
    assert "timeout_now" in kinds(node.round())
    while not failures:
        node.now += 0.1
        node.answer("c", 3)
        node.round()
    node.answer("c", 3)
    reads: list[int | None] = []
    node.raft.reads.ask(reads.append)
    assert reads == []
    node.round()
    node.answer("c", 3)
    node.round()
    assert reads == [2]


def test_a_request_to_take_over_ends_with_its_leader(node: Node) -> None:
    node.append(prev=1, prev_term=0, term=1)
    node.take("b", type="timeout_now", term=1)
    node.take("c", type="request_vote", term=2, last_log_index=1, last_log_term=0, transfer=True)
    assert "response_vote" in kinds(node.round())
    for _ in range(30):
        node.now += 0.1
        node.append(prev=1, prev_term=0, term=2, leader="c")
        assert kinds(node.round()) == {"next_node_idx"}


def test_no_leader_relies_on_more_than_a_node_with_other_settings_keeps_to_after_a_restart(node: Node) -> None:
    node.timeouts = Timeouts(10)
    node.start()
    for name in "bc":
        node.raft.connected(name, True)
    node.wait(30)
    node.lead()
    node.answer("b", 3)
    node.round()
    reads: list[int | None] = []
    node.now += Timeouts(1).lease
    node.raft.reads.ask(reads.append)
    assert reads == []


def test_an_answer_to_a_read_of_an_earlier_life_is_none(node: Node) -> None:
    """The simulator found it: what the old process had asked was older than what the new one was to see."""
    numbers = []
    reads: list[int | None] = []
    for chance in (0.5, 0.6):
        node.chance = chance
        node.start()
        node.append(prev=1, prev_term=0, term=1)
        node.raft.reads.ask(reads.append)
        numbers += [message["id"] for _, message in node.round() if message["type"] == "read_index"]
    node.take("b", type="read_answer", id=numbers[0], index=1)
    assert reads == []
    node.take("b", type="read_answer", id=numbers[1], index=1)
    assert reads == [1]


def test_the_leader_counts_itself_only_when_its_disk_has_it(node: Node) -> None:
    node.lead()
    node.answer("b", 3)
    node.round()
    before = node.raft.replication.commit
    node.raft.propose(Proposal(entry(0).command, lambda index, error: None))
    node.half()
    assert "append_entries" in kinds(node.sent)  # its followers have it meanwhile
    node.answer("b", 4)
    assert node.raft.replication.commit == before
    node.round()
    assert node.raft.replication.commit == before + 1


def test_a_leader_commits_entries_of_earlier_terms_only_together_with_one_of_its_own(node: Node) -> None:
    """Section 5.4.2 of the paper."""
    node.append(entry(2), entry(3), prev=1, prev_term=0, term=1)
    node.round()
    node.lead()
    node.answer("b", 4)
    node.answer("c", 4)
    node.round()
    assert node.raft.replication.commit < 3
    node.answer("c", 5)
    node.round()
    assert node.raft.replication.commit == 4


def test_an_answer_that_changes_nothing_any_more_needs_no_round(node: Node) -> None:
    node.lead()
    node.round()
    answer = {"type": "next_node_idx", "term": node.raft.term, "next_node_idx": node.raft.log.last + 1, "reset": False}
    answer |= {"success": True, "seq": 0, "sent": node.now, "fsync": 0.0}
    assert node.raft.receive_answer("b", answer)  # a majority has the entry
    node.round()
    assert not node.raft.receive_answer("c", answer)


def test_a_second_change_of_members_waits_for_the_first(node: Node) -> None:
    node.lead()
    node.answer("b", 3)
    node.round()
    answers: list[Exception | None] = []
    for name in "de":
        change = membership.adding(Server(name, name))
        node.raft.propose(Proposal(b"", lambda index, error: answers.append(error), change=change))
    node.half()
    assert not any(message.get("entries") for _, message in node.sent)  # no other has it before this one's disk
    assert "append_entries" in kinds(node.round())
    assert [str(error) for error in answers] == ["the last change of the members is not finished: try again"]
    assert {server.id for server in node.raft.log.members.servers} == set("abcd")


def test_a_change_that_is_cut_off_is_taken_back(node: Node) -> None:
    changed = Entry(commands.configuration(Configuration((*MEMBERS.servers, Server("d", "d")))), 2, 1)
    node.append(changed, prev=1, prev_term=0, term=1)
    node.round()
    assert "d" in node.raft.election.voters
    node.append(entry(2, 2), prev=1, prev_term=0, term=2)
    node.round()
    assert sorted(node.raft.election.voters) == ["b", "c"]


def test_no_leader_without_answers_of_a_majority(node: Node) -> None:
    node.lead()
    node.answer("b", 3)
    node.round()
    outcomes: list[str] = []
    node.raft.propose(Proposal(entry(0).command, lambda index, error: outcomes.append(type(error).__name__)))
    node.round()
    node.wait(0.9)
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
def test_no_pickle_is_read_whatever_an_entry_says(node: Node, kind: int) -> None:
    evil = bytes([kind]) + pickle.PROTO + b"\x04cos\nsystem\n(S'true'\ntR."

    def take() -> None:
        node.append(Entry(evil, 2, 1), prev=1, prev_term=0, term=1, commit=9)
        node.round()

    with pytest.raises((ValueError, TypeError, StoreError)):
        take()
