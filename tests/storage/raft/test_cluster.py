"""Three nodes with TLS and real files."""

import asyncio
from pathlib import Path

import pytest
from caveau.storage.raft.interface import MembershipRefused, NotLeader, Server
from caveau.storage.raft.store import RaftStore
from caveau.tests.simulation.plugin import also_real
from caveau.tests.simulation.simulation import stalled_disk
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.waiting import eventually

from ..full_disk import small_disk
from .cluster import cluster

pytestmark = pytest.mark.simulated


@also_real
async def test_writes_are_replicated_and_reads_are_linearizable_on_all_nodes(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader = await three.leader()
        store = RaftStore(leader)
        for i in range(20):
            await store.commit({f"k{i}": b"%d" % i})
            for node in three.nodes.values():
                await node.read_index()
                assert node.table.get(f"k{i}") == b"%d" % i
        assert {server.id: server.voter for server in leader.status.configuration.servers} == dict.fromkeys("abc", True)
        assert [(peer.id, peer.connected) for peer in leader.status.peers] == [("b", True), ("c", True)]
        trace = leader.commit_traces[-1]
        assert set(trace.followers) == {"b", "c"}
        assert 0 <= trace.fsync < trace.total  # 0: both others were quicker than the leader's own disk
        assert all(follower.fsync > 0 for follower in trace.followers.values())
        assert any(event[0] == "applied" and event[2] == {"k3"} for event in three.listeners["b"].events)
        assert not any(event[0] == "applied" and event[2] for event in three.listeners["a"].events)


async def test_a_follower_rejects_writes_and_names_the_leader(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", long_timeouts=True) as two:
        await eventually(lambda: two.nodes["b"].leader is not None)
        with pytest.raises(NotLeader, match=f"the leader is a at {two.address('a')}") as rejection:
            await two.nodes["b"].propose({"k": b""})
        assert rejection.value.leader == Server("a", two.address("a"))


async def test_a_new_member_is_not_in_the_committed_configuration_without_a_quorum(tmp_path: Path) -> None:
    """An operator who sees a third voter there must be able to stop any one node."""
    async with cluster(tmp_path, "a", "b", long_timeouts=True) as two:
        leader = two.nodes["a"]
        await two.crash("b")
        adding = asyncio.create_task(leader.add(Server("c", REFUSING_ADDRESS)))
        await eventually(lambda: leader.status.configuration.find("c") is not None)
        assert [server.id for server in leader.status.committed_configuration.servers] == ["a", "b"]
        adding.cancel()


@also_real
async def test_a_leader_that_dies_is_replaced_and_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = await three.leader()
        acknowledged: set[str] = set()

        async def write(name: str) -> None:
            await leader.propose({name: b"v"})
            acknowledged.add(name)

        writes = [asyncio.create_task(write(f"k{i}")) for i in range(200)]
        await eventually(lambda: len(acknowledged) >= 50)
        await three.crash(leader.status.node)
        for task in writes:
            task.cancel()
        successor = await three.leader()
        await successor.propose({"after": b"v"})
        assert acknowledged <= set(await successor.table.list(""))
        await eventually(lambda: successor.leader_timed_out("a"))
        restarted = await three.create_node("a")
        await restarted.open()
        await restarted.read_index()
        assert acknowledged | {"after"} <= set(await restarted.table.list(""))


async def test_leadership_transfer_needs_no_election_timeout(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        await three.nodes["a"].transfer_leadership("c")
        await eventually(lambda: three.nodes["c"].is_leader)
        assert not three.nodes["a"].is_leader
        assert not three.nodes["c"].leader_timed_out("a")
        await three.nodes["c"].propose({"k": b"v"})
        with pytest.raises(MembershipRefused, match="not a connected voter"):
            await three.nodes["c"].transfer_leadership("nobody")


async def test_closing_the_leader_transfers_the_leadership(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leaving = three.nodes.pop("a")
        await leaving.propose({"k": b"v"})
        await leaving.close()
        successor = await three.leader()
        assert successor.table.get("k") == b"v"


@also_real
async def test_a_node_that_needs_compacted_entries_gets_a_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.raft.consensus.compaction._MAX_TRAILING_BYTES", 1 << 20)
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        await three.crash("c")
        leader = await three.leader()
        for i in range(120):
            await leader.propose({f"k{i}": bytes(100_000)})
        await eventually(lambda: leader.status.first_index > 20)
        restarted = await three.create_node("c")
        await restarted.open()
        await eventually(lambda: any(event[::2] == ("applied", None) for event in three.listeners["c"].events))
        await restarted.read_index()
        assert len(await restarted.table.list("")) == 120
        await leader.propose({"after": b""})
        await restarted.read_index()
        assert restarted.table.get("after") == b""
        await three.crash("c")  # it restarts from the installed snapshot
        restarted = await three.create_node("c")
        await restarted.open()
        await restarted.read_index()
        assert len(await restarted.table.list("")) == 121


async def test_a_slow_but_connected_node_needs_no_snapshot(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader, slow = await three.leader(), three.nodes["c"]
        await eventually(lambda: slow.status.last_applied == leader.status.last_index)
        last_replicated = leader.status.last_index
        with stalled_disk(slow):
            for i in range(15):  # more than the trailing entries, and enough pages for a compaction
                await leader.propose({f"k{i}/{j}": bytes(500) for j in range(100)})
            await eventually(lambda: leader.status.first_index >= last_replicated - 1)
        await slow.read_index()
        assert len(await slow.table.list("")) == 15
        assert not any(event[::2] == ("applied", None) for event in three.listeners["c"].events)


async def test_a_learner_is_added_promoted_demoted_and_removed(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", long_timeouts=True) as one:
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
        with pytest.raises(MembershipRefused, match="transfer leadership to another node first"):
            await leader.remove("a")
        await leader.demote("b")
        await asyncio.gather(leader.remove("b"), leader.remove("b"))  # as when two nodes forward the same request
        assert [server.id for server in leader.status.configuration.servers] == ["a"]
        await leader.propose({"alone": b""})


async def test_an_operator_can_promote_a_node_that_has_only_just_joined(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", long_timeouts=True) as two:
        leader = two.nodes["a"]
        await leader.add(Server("c", two.address("c")))
        promotion = asyncio.create_task(leader.promote("c"))
        await (late := await two.create_node("c")).open()
        await promotion
        await eventually(lambda: len(late.status.configuration.voters) == 3)


@also_real
async def test_a_restored_snapshot_replaces_the_state_of_all_nodes(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", long_timeouts=True) as two:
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


async def test_briefly_stalled_disks_cause_no_election(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = await three.leader()
        term = leader.status.term
        with stalled_disk(*three.nodes.values()):
            written = leader.propose({"k": b"1"})
            await asyncio.sleep(2)
            assert not written.done()
        await written
        assert (leader.is_leader, leader.status.term) == (True, term)


async def test_another_node_takes_over_if_the_leader_is_blocked_on_its_disk(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = await three.leader()
        with stalled_disk(leader):
            written = asyncio.ensure_future(leader.add(Server("d", "127.0.0.1:1")))
            await eventually(lambda: any(node.is_leader for node in three.nodes.values() if node is not leader))
        await asyncio.gather(written, return_exceptions=True)
        await eventually(lambda: not leader.is_leader)


@pytest.mark.parametrize("short_of_space", ["a", "c"], ids=["leader", "follower"])
async def test_a_snapshot_that_does_not_fit_only_delays_the_follower(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, short_of_space: str
) -> None:
    monkeypatch.setattr("caveau.storage.raft.consensus.compaction._MAX_TRAILING_BYTES", 1 << 20)
    monkeypatch.setattr("caveau.storage.raft.consensus.install_snapshot._COPY_RETRY_INTERVAL_SECONDS", 1)
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        await three.crash("c")
        leader = await three.leader()
        for i in range(60):
            await leader.propose({f"k{i}": bytes(100_000)})
        await eventually(lambda: leader.status.first_index > 20)
        restarted = await three.create_node("c")
        with small_disk(tmp_path / short_of_space, 4 << 20):
            await restarted.open()
            await eventually(lambda: "does not fit on the disk" in caplog.text)
            await eventually(lambda: asyncio.to_thread(lambda: not any((tmp_path / short_of_space).glob("*.part*"))))
            await leader.propose({"meanwhile": b""})
            assert not any(node.status.failure for node in three.nodes.values())
        await eventually(lambda: restarted.table.get("meanwhile") == b"")
