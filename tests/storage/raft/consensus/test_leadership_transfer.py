"""Leadership transfers that cannot start (§3.10 of the dissertation)."""

import pytest
from caveau.storage.raft.transport.messages import TimeoutNow

from .node import Node, make_configuration, message_types


def transfer(node, target=None):
    outcome = []
    node.raft.leadership_transfer.start(target, lambda error: outcome.append(str(error)))
    return outcome


def test_only_the_leader_starts_a_transfer_and_only_one_at_a_time():
    node = Node()
    assert "not the leader" in transfer(node)[0]
    node.win_election()
    assert transfer(node, "b") == []
    assert "already in progress" in transfer(node, "c")[0]


@pytest.mark.parametrize(("target", "problem"), [
    ("b", "node b is not a connected voter"),
    ("c", "node c is not a connected voter"),
    (None, "no other voter is connected"),
])  # fmt: skip
def test_a_leader_without_a_successor_keeps_accepting_writes(target, problem):
    node = Node(make_configuration("ab", learners="c"))
    node.win_election()
    node.raft.on_connection_change("b", False)
    assert transfer(node, target) == [problem]
    outcome = node.propose()
    assert TimeoutNow not in message_types(node.replicate())
    assert outcome == [3]
