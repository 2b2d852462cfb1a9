"""The adapter for PySyncObj, and its import-time check that the library behaves as expected."""

from __future__ import annotations

import select

import pysyncobj.syncobj
import pytest
from caveau.storage.raft.consensus import pysyncobj_adapter
from caveau.storage.raft.consensus.pysyncobj_adapter import PySyncObjAdapter

from .node import Node, entry


def test_the_installed_library_passes_the_self_check():
    assert pysyncobj_adapter._self_check() is None


def test_the_self_check_detects_a_library_that_starts_no_election(monkeypatch):
    monkeypatch.setattr(pysyncobj.SyncObj, "doTick", lambda *arguments: None)
    with pytest.raises(ValueError, match=r"expected candidate in term 1 .*, but got follower in term 0"):
        pysyncobj_adapter._self_check()


@pytest.mark.parametrize(
    ("ignored", "problem"),
    [
        ({"type": "response_vote"}, "expected leader in term 1"),
        ({"type": "append_entries", "term": 1}, "expected follower in term 1 .*, but got leader in term 1"),
        ({"term": 5}, "expected follower in term 5 .*, but got follower in term 1"),
        ({"commit_index": 2}, "expected follower in term 6"),
    ],
    ids=["vote", "step down", "later term", "commit index"],
)
def test_the_self_check_detects_a_library_that_ignores_a_message(monkeypatch, ignored, problem):
    deliver = PySyncObjAdapter._deliver

    def filtered(adapter, sender, message):
        return [] if ignored.items() <= message.items() else deliver(adapter, sender, message)

    monkeypatch.setattr(PySyncObjAdapter, "_deliver", filtered)
    with pytest.raises(ValueError, match=problem):
        pysyncobj_adapter._self_check()


def test_the_self_check_detects_a_library_that_sends_nothing(monkeypatch):
    monkeypatch.setattr(pysyncobj_adapter._LoopbackTransport, "send", lambda *arguments: True)
    with pytest.raises(ValueError, match=r"it sends \[\]"):
        pysyncobj_adapter._self_check()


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
