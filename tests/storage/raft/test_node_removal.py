"""Removing a node: it is notified and stops, and the cluster keeps its quorum."""

import time
from pathlib import Path

import pytest
from caveau.common.errors import StoreError
from caveau.storage.raft import driver
from caveau.storage.raft.interface import MembershipRefused, Server
from caveau.tests.support.waiting import eventually

from .cluster import cluster

pytestmark = pytest.mark.simulated


async def test_a_removed_node_is_notified_and_stays_stopped_after_a_restart(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader, removed = three.nodes["a"], three.nodes["c"]
        await leader.propose({"k": b"v"})
        await eventually(lambda: removed.table.get("k") == b"v")  # the leader does not wait for all
        await leader.remove("c")
        await eventually(lambda: removed.status.removed)
        assert "node c was removed from the cluster" in removed.status.failure
        assert str(tmp_path / "c") in removed.status.failure
        assert three.listeners["c"].events[-1] == ("failed", removed.status.failure)
        term = leader.status.term
        await removed.close()
        await removed.open()
        assert removed.status.removed
        assert removed.table.get("k") == b"v"
        with pytest.raises(StoreError, match="was removed"):
            await removed.propose({"k": b"w"})
        with pytest.raises(StoreError, match="was removed"):
            await removed.read_index()
        await leader.propose({"k": b"w"})
        assert (leader.is_leader, leader.status.term) == (True, term)


async def test_a_removal_waits_for_a_node_that_was_silent_for_a_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the removed node, the leader depends on it, and would step down."""
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader = three.nodes["a"]
        term, peer = leader.status.term, leader._raft.replication.progress["b"]
        on_message, silent_until = leader._supervisor.node_loop.on_message, time.monotonic() + 0.5
        monkeypatch.setattr(
            leader._supervisor.node_loop,
            "on_message",
            lambda *arguments: (arguments[0] == "b" and time.monotonic() < silent_until) or on_message(*arguments),
        )
        peer.last_contact -= 60
        await leader.remove("c")
        assert (leader.is_leader, leader.status.term) == (True, term)


@pytest.mark.parametrize("change", ["remove", "demote"])
async def test_a_node_that_the_quorum_needs_is_not_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    """An operator may mistake it for the node that has failed."""
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader = three.nodes["a"]
        on_message = leader._supervisor.node_loop.on_message
        monkeypatch.setattr(
            leader._supervisor.node_loop, "on_message", lambda *arguments: arguments[0] == "b" or on_message(*arguments)
        )
        leader._raft.replication.progress["b"].last_contact -= 60
        monkeypatch.setattr(driver, "_QUORUM_TIMEOUT_SECONDS", 0)
        with pytest.raises(MembershipRefused, match="lose quorum without node c, because there is no response from b:"):
            await getattr(leader, change)("c")
        await leader.propose({"k": b"v"})


async def test_a_node_that_was_removed_while_offline_is_notified_when_it_returns(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await three.nodes["c"].close()
        await leader.remove("c")
        await leader.transfer_leadership("b")
        await eventually(lambda: three.nodes["b"].is_leader)
        removed = await three.create_node("c")
        await removed.open()
        await eventually(lambda: removed.status.removed)
        await eventually(lambda: three.nodes["a"].is_leader or three.nodes["b"].is_leader)


async def test_a_removed_node_can_rejoin_with_an_empty_directory(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader = three.nodes["a"]
        await leader.remove("c")
        await eventually(lambda: three.nodes["c"].status.removed)
        await three.nodes["c"].close()
        three._directory = tmp_path / "again"
        again = await three.create_node("c")
        await again.open()
        await leader.add(Server("c", three.address("c")))
        await eventually(lambda: again.status.last_applied >= leader.status.commit_index)
        await leader.promote("c")
        await eventually(lambda: again.status.configuration.voters == leader.status.configuration.voters)
        assert not again.status.failure
