"""A node that is no member any more: it is told, and stops; also after a new start."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from caveau.framework.errors import StoreError
from caveau.storage.raft import contact
from caveau.storage.raft.interface import MembershipRefused, Server

from .cluster import cluster, until


async def test_a_removed_node_is_told_and_stops_and_says_so_after_a_new_start(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader, gone = three.nodes["a"], three.nodes["c"]
        await leader.propose({"k": b"v"})
        await until(lambda: gone.table.get("k") == b"v")  # the leader does not wait for all
        await leader.remove("c")
        await until(lambda: gone.status.removed)
        assert "node c was removed from the cluster" in gone.status.failure
        assert str(tmp_path / "c") in gone.status.failure
        assert three.events["c"].seen[-1] == ("failed", gone.status.failure)
        term = leader.status.term
        await gone.close()
        await gone.open()
        assert gone.status.removed
        assert gone.table.get("k") == b"v"
        with pytest.raises(StoreError, match="was removed"):
            await gone.propose({"k": b"w"})
        with pytest.raises(StoreError, match="was removed"):
            await gone.read_index()
        await leader.propose({"k": b"w"})
        assert (leader.leading, leader.status.term) == (True, term)


async def test_a_removal_waits_for_a_node_that_was_silent_for_a_moment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the removed node, the leader depends on it, and would step down."""
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader = three.nodes["a"]
        term, peer = leader.status.term, leader._raft.replication.followers["b"]
        received, ends = leader._rounds.received, time.monotonic() + 0.5
        monkeypatch.setattr(
            leader._rounds, "received", lambda *it: (it[0] == "b" and time.monotonic() < ends) or received(*it)
        )
        peer.heard -= 60
        await leader.remove("c")
        assert (leader.leading, leader.status.term) == (True, term)


@pytest.mark.parametrize("change", ["remove", "demote"])
async def test_a_node_that_the_majority_needs_is_not_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    """Such as by somebody who mistakes it for the one that has failed."""
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader = three.nodes["a"]
        received = leader._rounds.received
        monkeypatch.setattr(leader._rounds, "received", lambda *it: it[0] == "b" or received(*it))
        leader._raft.replication.followers["b"].heard -= 60
        monkeypatch.setattr(contact, "_PATIENCE", 0)
        with pytest.raises(MembershipRefused, match="no majority without node c, because it does not hear from b:"):
            await getattr(leader, change)("c")
        await leader.propose({"k": b"v"})


async def test_a_node_that_was_away_when_it_was_removed_is_told_when_it_comes_back(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await three.nodes["c"].close()
        await leader.remove("c")
        await leader.transfer("b")
        await until(lambda: three.nodes["b"].leading)
        gone = await three.make("c")
        await gone.open()
        await until(lambda: gone.status.removed)
        await until(lambda: three.nodes["a"].leading or three.nodes["b"].leading)  # a busy machine may change it


async def test_who_joins_with_an_empty_directory_is_a_member_again(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader = three.nodes["a"]
        await leader.remove("c")
        await until(lambda: three.nodes["c"].status.removed)
        await three.nodes["c"].close()
        three._folder = tmp_path / "again"
        again = await three.make("c")
        await again.open()
        await leader.add(Server("c", three.address("c")))
        await until(lambda: again.status.applied >= leader.status.commit)
        await leader.promote("c")
        await until(lambda: again.status.configuration.voters == leader.status.configuration.voters)
        assert not again.status.failure
