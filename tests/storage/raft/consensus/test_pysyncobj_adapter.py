"""The adapter for PySyncObj, and its import-time check that the library behaves as expected."""

import select
import socket

import pysyncobj.syncobj
import pytest
from caveau.storage.raft.consensus import pysyncobj_adapter
from caveau.storage.raft.consensus.pysyncobj_adapter import PySyncObjAdapter
from caveau.storage.raft.interface import Role
from caveau.storage.raft.transport.messages import RequestVote

from .node import Node, entry


def test_the_installed_library_passes_the_self_check():
    assert pysyncobj_adapter._self_check() is None


def test_the_self_check_detects_a_library_that_starts_no_election(monkeypatch):
    monkeypatch.setattr(pysyncobj.SyncObj, "doTick", lambda *arguments: None)
    with pytest.raises(ValueError, match="a candidate votes for itself"):
        pysyncobj_adapter._self_check()


@pytest.mark.parametrize(
    ("ignored", "rule"),
    [
        ({"type": "response_vote"}, "a majority elects a leader"),
        ({"type": "append_entries", "term": 1}, "a node follows the leader"),
        ({"type": "append_entries", "term": 3}, "a node follows the leader"),
        ({"type": "request_vote"}, "a node votes for the first candidate"),
        ({"prevLogIdx": 1}, "a follower appends exactly after a match"),
    ],
    ids=["vote", "step down", "later term", "vote request", "entries"],
)
def test_the_self_check_detects_a_library_that_ignores_a_message(monkeypatch, ignored, rule):
    deliver = PySyncObjAdapter._deliver

    def filtered(adapter, sender, message):
        if not ignored.items() <= message.items():
            deliver(adapter, sender, message)

    monkeypatch.setattr(PySyncObjAdapter, "_deliver", filtered)
    with pytest.raises(ValueError, match=rule):
        pysyncobj_adapter._self_check()


@pytest.mark.parametrize(
    ("field", "sent", "understood", "rule"),
    [
        ("last_log_term", 0, 5, "a vote needs an up-to-date log"),
        ("prevLogTerm", 2, 1, "a follower appends exactly after a match"),
        ("commit_index", 0, 2, "a follower commits only what a leader has committed"),
        ("commit_index", 2, 0, "a follower commits what the leader has committed"),
    ],
)
def test_the_self_check_detects_a_library_that_misreads_a_message(monkeypatch, field, sent, understood, rule):
    deliver = PySyncObjAdapter._deliver

    def changed(adapter, sender, message):
        deliver(adapter, sender, message | {field: understood} if message.get(field) == sent else message)

    monkeypatch.setattr(PySyncObjAdapter, "_deliver", changed)
    with pytest.raises(ValueError, match=rule):
        pysyncobj_adapter._self_check()


def test_the_self_check_detects_a_library_that_sends_nothing(monkeypatch):
    monkeypatch.setattr(pysyncobj_adapter._LoopbackTransport, "send", lambda *arguments: True)
    with pytest.raises(ValueError, match="a candidate asks all other voters"):
        pysyncobj_adapter._self_check()


def test_a_refusal_from_the_library_is_not_a_vote():
    adapter = Node().raft._adapter
    transport, deliver = adapter._transport, adapter._transport.deliver

    def also_refuse(sender, message):
        deliver(sender, message)
        if not transport._sent:
            transport.send(sender, {"type": "response_vote", "term": message["term"], "granted": False})

    transport.deliver = also_refuse
    votes = [adapter.request_vote(candidate, RequestVote(1, 1, 0)) for candidate in "bcb"]
    assert votes == [True, False, False]


def test_a_second_vote_in_a_term_stops_the_node_before_it_is_recorded():
    adapter = Node().raft._adapter
    adapter.request_vote("b", RequestVote(1, 1, 0))
    adapter._library._SyncObj__votedForNodeId = None
    with pytest.raises(ValueError, match="a node votes once in a term"):
        adapter.request_vote("c", RequestVote(1, 1, 0))
    assert adapter._log.voted_for == "b"


def test_a_term_never_decreases():
    adapter = Node().raft._adapter
    adapter.become_follower(5)
    adapter._library._SyncObj__raftCurrentTerm = 0
    with pytest.raises(ValueError, match="never returns to an earlier one"):
        adapter.become_follower(4)


def test_a_candidate_with_half_of_the_votes_does_not_lead():
    adapter = Node().raft._adapter
    adapter.set_voters("bcd")
    adapter.start_election()
    adapter._library._SyncObj__votesCount += 1
    with pytest.raises(ValueError, match="a leader needs a majority"):
        adapter.count_vote("b")
    assert adapter.role is Role.CANDIDATE


def test_becoming_a_follower_commits_nothing():
    node = Node()
    node.receive_append(entry(2), prev=1, prev_term=0, term=1)
    node.raft._adapter.become_follower(3)
    assert (node.raft.term, node.raft._adapter.commit_index) == (3, 1)


def test_an_election_neither_blocks_nor_lets_the_library_compact_a_long_and_old_log(monkeypatch):
    """Its compaction would pickle the state in a forked process."""
    node = Node()
    node.receive_append(*(entry(index) for index in range(2, 5002)), prev=1, prev_term=0, term=1)
    library, calls = node.raft._adapter._library, []
    library._SyncObj__raftLastApplied = 2
    later = pysyncobj.syncobj.monotonicTime() + 3600
    monkeypatch.setattr(pysyncobj.syncobj, "monotonicTime", lambda: later)
    monkeypatch.setattr(library._SyncObj__serializer, "serialize", lambda *arguments: calls.append("serialize"))
    monkeypatch.setattr(select, "select", lambda *arguments: calls.append(arguments[-1]) or ([], [], []))
    node.raft._adapter.start_election()
    assert (calls, node.raft.term) == ([0], 2)


def test_an_election_is_no_leadership_transfer_by_default():
    assert {request.leadership_transfer for _, request in Node().raft._adapter.start_election()} == {False}


def test_other_code_can_still_format_addresses():
    assert socket.inet_ntop(socket.AF_INET, bytes([127, 0, 0, 1])) == "127.0.0.1"
