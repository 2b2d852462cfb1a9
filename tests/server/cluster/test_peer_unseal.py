"""Unsealed members give the root key to a restarted member, and to no other node."""

import asyncio
import json

import pytest
from caveau.server.config import SealConfig
from caveau.storage.raft.interface import Server
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

from .members import Member, cluster

pytestmark = pytest.mark.simulated

PEER = (SealConfig(type="peer"),)


async def restart_node(nodes: list[Member], index: int, folder, *, seals=PEER) -> Member:
    """Restart the node at ``index``. It stays sealed unless a peer unseals it."""
    await nodes[index].stop()
    return await start_node(nodes, index, folder, seals=seals)


async def start_node(nodes: list[Member], index: int, folder, *, seals=PEER) -> Member:
    """Start the node at ``index`` at its previous address, where the other nodes expect it."""
    previous = nodes[index].cluster
    nodes[index] = restarted = await asyncio.to_thread(Member, previous.node, folder, seals, previous.address)
    await restarted.start()
    await restarted.cluster.start()
    if restarted.cluster.peer_unseal is not None:
        await restarted.cluster.peer_unseal.start()
    return restarted


async def test_a_restarted_node_is_unsealed_by_its_peers(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        restarted = await restart_node(nodes, 2, tmp_path)
        assert (await asyncio.to_thread((tmp_path / "c" / "peer.json").stat)).st_mode & 0o777 == 0o600
        await eventually(lambda: not restarted.seal.sealed)
        assert sorted(nodes[0].unsealed_peers + nodes[1].unsealed_peers) == ["c"]
        await nodes[0].cluster.write({"some/key": b"value"})
        await eventually(
            lambda: restarted.cluster.engine.status.last_applied >= nodes[0].cluster.engine.status.commit_index
        )
        assert await restarted.cluster.read("some/key") == b"value"


async def test_peer_unseal_works_after_root_key_rotation(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        for _ in range(2):
            await nodes[0].seal.root_key.replace()
        restarted = await start_node(nodes, 2, tmp_path)
        await eventually(lambda: not restarted.seal.sealed)


async def test_unsealing_any_node_unseals_all(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, key):
        for node in nodes:
            await node.stop()
        for index in range(3):
            await start_node(nodes, index, tmp_path)
        assert all(node.seal.sealed for node in nodes)
        await nodes[1].seal.unseal(key)
        await eventually(lambda: not any(node.seal.sealed for node in nodes))
        await eventually(lambda: any(node.is_leader for node in nodes))


async def test_a_removed_node_is_denied(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        await nodes[0].cluster.remove("c")
        restarted = await start_node(nodes, 2, tmp_path)
        await eventually(lambda: "denied a peer unseal request" in caplog.text)
        assert restarted.seal.sealed
        assert not nodes[0].unsealed_peers + nodes[1].unsealed_peers


async def test_a_member_that_missed_a_removal_does_not_unseal_the_removed_node(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", "stale", "removed", seals=PEER) as (nodes, key):
        for node in nodes[3:]:
            await node.stop()
        await nodes[0].cluster.remove("removed")
        for node in nodes[:3]:
            await node.stop()
        stale = await start_node(nodes, 3, tmp_path)
        await stale.seal.unseal(key)
        assert not stale.seal.sealed
        assert stale.cluster.engine.status.configuration.find("removed") is not None

        caplog.clear()
        removed = await start_node(nodes, 4, tmp_path)
        await eventually(lambda: stale.unsealed_peers or "; stale: " in caplog.text)  # its reason for the denial
        assert not stale.unsealed_peers
        assert removed.seal.sealed


async def test_a_removed_node_is_denied_when_another_has_its_id(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(Server, "accepts_disk", lambda *_: True)  # as for a peer.json from release 0.7.0
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, key):
        await nodes[2].stop()
        removed = await asyncio.to_thread((tmp_path / "c" / "peer.json").read_bytes)
        await nodes[0].cluster.remove("c")
        successor = await asyncio.to_thread(Member, "c", tmp_path / "new", PEER)
        await successor.start()
        await successor.join(nodes[0], key)
        nodes[2] = successor
        file = tmp_path / "new" / "c" / "peer.json"
        await successor.cluster.run_maintenance()
        successor_file = await asyncio.to_thread(file.read_bytes)
        await successor.stop()

        await asyncio.to_thread(file.write_bytes, removed)
        restarted = await start_node(nodes, 2, tmp_path / "new")
        await eventually(lambda: "denied a peer unseal request" in caplog.text)
        assert restarted.seal.sealed
        await restarted.stop()

        await asyncio.to_thread(file.write_bytes, successor_file)
        restarted = await start_node(nodes, 2, tmp_path / "new")
        await eventually(lambda: not restarted.seal.sealed)


async def test_only_configured_nodes_take_part_in_peer_unseal(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        unconfigured = await restart_node(nodes, 0, tmp_path, seals=())
        assert not await asyncio.to_thread((tmp_path / "a" / "peer.json").exists)
        await unconfigured.seal.unseal(key)
        restarted = await restart_node(nodes, 1, tmp_path)
        await eventually(lambda: "no peer has unsealed this node yet" in caplog.text)
        assert restarted.seal.sealed
        await appears(restarted.seal, "unseal", "no peer")
        await restarted.seal.unseal(key)
        await clears(restarted.seal, "unseal")


async def test_a_corrupt_or_expired_file_requires_manual_unseal(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        file = tmp_path / "b" / "peer.json"
        await nodes[1].stop()
        intact = await asyncio.to_thread(file.read_bytes)
        for damaged in (b"", intact[:100], json.dumps({**json.loads(intact), "key": "x"}).encode()):
            await asyncio.to_thread(file.write_bytes, damaged)
            caplog.clear()
            restarted = await start_node(nodes, 1, tmp_path)
            assert ", so peers cannot unseal this node" in caplog.text
            await restarted.stop()
        await asyncio.to_thread(file.write_bytes, intact)
        nodes[1] = late = await asyncio.to_thread(Member, "b", tmp_path, PEER)
        late.clock.advance(40 * 86400)
        await late.start()
        assert late.cluster.peer_unseal is not None
        await late.cluster.peer_unseal.start()
        assert "was down for too long" in caplog.text
        await late.seal.unseal(key)
