"""Three nodes over real sockets, TLS and disks."""

from __future__ import annotations

import asyncio
import time
from functools import partial
from pathlib import Path
from threading import Event

import pytest
from caveau.storage.raft.interface import MembershipRefused, NotLeader, Server
from caveau.storage.raft.store import RaftStore
from caveau.tests.peers import NOWHERE

from .cluster import cluster, until


async def test_writes_are_on_all_nodes_and_reads_are_current_everywhere(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader = await three.leader()
        store = RaftStore(leader)
        for i in range(20):
            await store.commit({f"k{i}": b"%d" % i})
            for node in three.nodes.values():
                await node.read_index()
                assert node.table.get(f"k{i}") == b"%d" % i
        assert {server.id: server.voter for server in leader.status.configuration.servers} == dict.fromkeys("abc", True)
        assert [(peer.id, peer.connected) for peer in leader.status.peers] == [("b", True), ("c", True)]
        trace = leader.commits[-1]
        assert set(trace.followers) == {"b", "c"}
        assert 0 <= trace.fsync < trace.total  # 0: both others were quicker than the leader's own disk
        assert all(follower.fsync > 0 for follower in trace.followers.values())
        assert any(event[0] == "applied" and event[2] == {"k3"} for event in three.events["b"].seen)
        assert not any(event[0] == "applied" and event[2] for event in three.events["a"].seen)


async def test_only_the_leader_takes_writes_and_says_who_it_is(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", patient=True) as two:
        await until(lambda: two.nodes["b"].leader is not None)
        with pytest.raises(NotLeader, match=f"it is a at {two.address('a')}") as refused:
            await two.nodes["b"].propose({"k": b""})
        assert refused.value.leader == Server("a", two.address("a"))


async def test_a_member_counts_as_one_once_a_majority_knows_it(tmp_path: Path) -> None:
    """Whoever waits for a third voter may then take away any node."""
    async with cluster(tmp_path, "a", "b", patient=True) as two:
        leader = two.nodes["a"]
        await two.crash("b")
        adding = asyncio.create_task(leader.add(Server("c", NOWHERE)))
        await until(lambda: leader.status.configuration.find("c") is not None)
        assert [server.id for server in leader.status.agreed.servers] == ["a", "b"]
        adding.cancel()


async def test_a_leader_that_dies_is_replaced_and_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = await three.leader()
        acknowledged: set[str] = set()

        async def write(name: str) -> None:
            await leader.propose({name: b"v"})
            acknowledged.add(name)

        writes = [asyncio.create_task(write(f"k{i}")) for i in range(200)]
        await until(lambda: len(acknowledged) >= 50)
        await three.crash(leader.status.node)
        for task in writes:
            task.cancel()
        successor = await three.leader()
        await successor.propose({"after": b"v"})
        assert acknowledged <= set(await successor.table.list(""))
        await until(lambda: successor.has_fallen_silent("a"))
        back = await three.make("a")
        await back.open()
        await back.read_index()
        assert acknowledged | {"after"} <= set(await back.table.list(""))


async def test_leadership_is_handed_over_at_once(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        await three.nodes["a"].transfer("c")
        await until(lambda: three.nodes["c"].leading)
        assert not three.nodes["a"].leading
        assert not three.nodes["c"].has_fallen_silent("a")
        await three.nodes["c"].propose({"k": b"v"})
        with pytest.raises(MembershipRefused, match="not a voter that is connected"):
            await three.nodes["c"].transfer("nobody")


async def test_closing_hands_over(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leaving = three.nodes.pop("a")
        await leaving.propose({"k": b"v"})
        await leaving.close()
        successor = await three.leader()
        assert successor.table.get("k") == b"v"


async def test_a_node_that_was_away_too_long_gets_the_whole_state(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.raft.consensus.compaction.TAIL_BYTES", 1 << 20)
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        await three.crash("c")
        leader = await three.leader()
        for i in range(120):
            await leader.propose({f"k{i}": bytes(100_000)})
        await until(lambda: leader.status.first > 20)
        back = await three.make("c")
        await back.open()
        await until(lambda: any(event[::2] == ("applied", None) for event in three.events["c"].seen))
        await back.read_index()
        assert len(await back.table.list("")) == 120
        await leader.propose({"after": b""})
        await back.read_index()
        assert back.table.get("after") == b""
        await three.crash("c")  # and it starts again from what was installed
        back = await three.make("c")
        await back.open()
        await back.read_index()
        assert len(await back.table.list("")) == 121


async def test_a_node_that_is_there_but_late_is_spared_the_whole_state(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader, slow = await three.leader(), three.nodes["c"]
        await until(lambda: slow.status.applied == leader.status.last)
        had, disk = leader.status.last, Event()
        held = slow._durable.worker.do(lambda: disk.wait(20))
        try:
            for i in range(15):  # more than a tail, and enough pages for the log to be cut
                await leader.propose({f"k{i}/{j}": bytes(500) for j in range(100)})
            await until(lambda: leader.status.first >= had)
        finally:
            disk.set()
        await held
        await slow.read_index()
        assert len(await slow.table.list("")) == 15
        assert not any(event[::2] == ("applied", None) for event in three.events["c"].seen)


async def test_members_come_as_non_voters_and_go(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", patient=True) as one:
        leader = one.nodes["a"]
        await leader.propose({"k": b"v"})
        reader = await one.join("b", voter=False)
        await reader.read_index()
        assert reader.table.get("k") == b"v"
        assert leader.status.configuration.voters == (Server("a", one.address("a")),)
        with pytest.raises(MembershipRefused, match="is not a voter"):
            await leader.demote("b")
        with pytest.raises(MembershipRefused, match="is the only voter"):
            await leader.remove("a")
        with pytest.raises(MembershipRefused, match="not a member"):
            await leader.promote("x")
        await leader.promote("b")
        with pytest.raises(MembershipRefused, match="let another node lead first"):
            await leader.remove("a")
        await leader.demote("b")
        await asyncio.gather(leader.remove("b"), leader.remove("b"))  # as when two nodes pass on one request
        assert [server.id for server in leader.status.configuration.servers] == ["a"]
        await leader.propose({"alone": b""})


async def test_a_snapshot_restored_is_the_state_of_all(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", patient=True) as two:
        leader = two.nodes["a"]
        await leader.propose({f"k{i}": b"v" for i in range(3000)})
        await leader.snapshot(str(tmp_path / "saved"))
        await leader.propose({"k0": None, "late": b"x"})
        async with leader.restoring(str(tmp_path / "saved")) as switch:
            await switch()
        for node in two.nodes.values():
            await node.read_index()
            assert len(await node.table.list("")) == 3000
            assert node.table.get("late") is None


async def test_disks_that_hesitate_do_not_cost_the_leadership(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = await three.leader()
        term = leader.status.term
        held = [node._durable.worker.do(partial(time.sleep, 2)) for node in three.nodes.values()]
        for node in three.nodes.values():
            node.crowded = lambda: True  # so that it writes on that thread
        await leader.propose({"k": b"1"})
        await asyncio.gather(*held)
        assert (leader.leading, leader.status.term) == (True, term)


async def test_another_node_takes_over_when_the_leader_needs_its_disk_and_that_hangs(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader, disk = await three.leader(), Event()
        leader._timeouts.hesitation = 0.5
        held = leader._durable.worker.do(lambda: disk.wait(20))
        written = asyncio.ensure_future(leader.add(Server("d", "127.0.0.1:1")))
        try:
            await until(lambda: any(node.leading for node in three.nodes.values() if node is not leader))
        finally:
            disk.set()
        await asyncio.gather(held, written, return_exceptions=True)
        await until(lambda: not leader.leading)
