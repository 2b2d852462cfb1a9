"""The adapter for PySyncObj, and its check at import time that the library behaves as needed."""

from __future__ import annotations

import select

import pysyncobj.syncobj
import pytest
from caveau.storage.raft.consensus import pysyncobj_adapter as rules

from .node import Node, entry


def test_the_installed_library_passes():
    assert rules._try_rules() is None


@pytest.mark.parametrize(
    ("method", "problem"),
    [
        ("elect", "follower in term 0 with 1, not candidate in 1 with 1"),
        ("step_down", "leader in term 1 with 1, not follower in 1 with 1"),
        ("observe_term", "follower in term 1 with 1, not follower in 5 with 1"),
    ],
)
def test_a_library_that_ignores_a_call_is_noticed(monkeypatch, method, problem):
    monkeypatch.setattr(rules.Rules, method, lambda *arguments: None)
    with pytest.raises(ValueError, match=problem):
        rules._try_rules()


@pytest.mark.parametrize(
    ("ignored", "problem"), [("response_vote", "not leader in 1"), ("commit", "not follower in 6")]
)
def test_a_library_that_ignores_a_message_is_noticed(monkeypatch, ignored, problem):
    receive = rules.Rules.receive

    def filtered(self, node, message):
        if message["type"] != ignored:
            receive(self, node, message | ({"commit_index": 0} if ignored == "commit" else {}))

    monkeypatch.setattr(rules.Rules, "receive", filtered)
    with pytest.raises(ValueError, match=problem):
        rules._try_rules()


def test_a_library_that_sends_nothing_is_noticed(monkeypatch):
    monkeypatch.setattr(rules._Transport, "send", lambda *arguments: True)
    with pytest.raises(ValueError, match=r"it sends \[\]"):
        rules._try_rules()


def test_a_heartbeat_commits_nothing_by_default():
    assert rules.heartbeat(3) == {"type": "append_entries", "term": 3, "commit_index": 0}


def test_an_election_neither_blocks_nor_lets_the_library_compact_a_long_and_old_log(monkeypatch):
    """Its compaction would pickle the state in a forked process."""
    node = Node()
    node.append(*(entry(index) for index in range(2, 5002)), prev=1, prev_term=0, term=1)
    library, calls = node.raft._rules._rules, []
    library._SyncObj__raftLastApplied = 2
    later = pysyncobj.syncobj.monotonicTime() + 3600
    monkeypatch.setattr(pysyncobj.syncobj, "monotonicTime", lambda: later)
    monkeypatch.setattr(library._SyncObj__serializer, "serialize", lambda *arguments: calls.append("serialize"))
    monkeypatch.setattr(select, "select", lambda *arguments: calls.append(arguments[-1]) or ([], [], []))
    node.raft._rules.elect()
    assert (calls, node.raft.term) == ([0], 2)
