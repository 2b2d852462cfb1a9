"""The check at import time that the installed PySyncObj behaves as the adapter needs."""

from __future__ import annotations

import pytest
from caveau.storage.raft import rules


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
