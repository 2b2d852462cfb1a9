"""Unsealed members give the root key to a restarted member, and to no other node."""

from __future__ import annotations

import asyncio
import json

from caveau.server.config import SealConfig

from .members import Member, cluster, until

PEER = (SealConfig(type="peer"),)


async def started_again(nodes: list[Member], index: int, folder, *, seals=PEER) -> Member:
    """Restart the node at ``index``. It stays sealed unless a peer unseals it."""
    await nodes[index].stop()
    return await started(nodes, index, folder, seals=seals)


async def started(nodes: list[Member], index: int, folder, *, seals=PEER) -> Member:
    """Start the node at ``index`` at its previous address, where the other nodes expect it."""
    previous = nodes[index].cluster
    nodes[index] = restarted = await asyncio.to_thread(Member, previous.node, folder, seals, previous.address)
    await restarted.start()
    await restarted.cluster.begin()
    if restarted.cluster.peer_unseal is not None:
        await restarted.cluster.peer_unseal.begin()
    return restarted


async def test_a_node_that_has_started_again_is_opened_by_the_others(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        restarted = await started_again(nodes, 2, tmp_path)
        assert (await asyncio.to_thread((tmp_path / "c" / "peer.json").stat)).st_mode & 0o777 == 0o600
        await until(lambda: not restarted.seal.sealed)
        assert sorted(nodes[0].opened + nodes[1].opened) == ["c"]
        await nodes[0].cluster.write({"some/key": b"value"})
        await until(lambda: restarted.cluster.engine.status.last_applied >= nodes[0].cluster.engine.status.commit_index)
        assert await restarted.cluster.read("some/key") == b"value"


async def test_a_root_key_that_was_replaced_meanwhile_is_no_obstacle(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        for _ in range(2):
            await nodes[0].seal.root_key.replace()
        restarted = await started(nodes, 2, tmp_path)
        await until(lambda: not restarted.seal.sealed)


async def test_all_open_after_shares_were_given_to_any_one(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, key):
        for node in nodes:
            await node.stop()
        for index in range(3):
            await started(nodes, index, tmp_path)
        assert all(node.seal.sealed for node in nodes)
        await nodes[1].seal.unseal(key)
        await until(lambda: not any(node.seal.sealed for node in nodes))
        await until(lambda: any(node.leads for node in nodes))


async def test_a_removed_node_is_refused(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        await nodes[0].cluster.remove("c")
        restarted = await started(nodes, 2, tmp_path)
        await until(lambda: "no member of this cluster asked to be opened" in caplog.text)
        assert restarted.seal.sealed
        assert not nodes[0].opened + nodes[1].opened


async def test_a_removed_node_is_refused_when_another_has_its_id(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, key):
        await nodes[2].stop()
        removed = await asyncio.to_thread((tmp_path / "c" / "peer.json").read_bytes)
        await nodes[0].cluster.remove("c")
        successor = await asyncio.to_thread(Member, "c", tmp_path / "new", PEER)
        await successor.start()
        await successor.join(nodes[0], key)
        nodes[2] = successor
        file = tmp_path / "new" / "c" / "peer.json"
        await successor.cluster.tend()
        successor_file = await asyncio.to_thread(file.read_bytes)
        await successor.stop()

        await asyncio.to_thread(file.write_bytes, removed)
        restarted = await started(nodes, 2, tmp_path / "new")
        await until(lambda: "no member of this cluster asked to be opened" in caplog.text)
        assert restarted.seal.sealed
        await restarted.stop()

        await asyncio.to_thread(file.write_bytes, successor_file)
        restarted = await started(nodes, 2, tmp_path / "new")
        await until(lambda: not restarted.seal.sealed)


async def test_only_nodes_that_are_configured_so_ask_or_answer(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        unconfigured = await started_again(nodes, 0, tmp_path, seals=())
        assert not await asyncio.to_thread((tmp_path / "a" / "peer.json").exists)
        await unconfigured.seal.unseal(key)
        restarted = await started_again(nodes, 1, tmp_path)
        await until(lambda: "no other member opens this node yet" in caplog.text)
        assert restarted.seal.sealed
        await restarted.seal.unseal(key)


async def test_a_damaged_or_old_file_leaves_it_to_people(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        file = tmp_path / "b" / "peer.json"
        await nodes[1].stop()
        intact = await asyncio.to_thread(file.read_bytes)
        for damaged in (b"", intact[:100], json.dumps({**json.loads(intact), "key": "x"}).encode()):
            await asyncio.to_thread(file.write_bytes, damaged)
            caplog.clear()
            restarted = await started(nodes, 1, tmp_path)
            assert "cannot be read, so other members cannot open this node" in caplog.text
            await restarted.stop()
        await asyncio.to_thread(file.write_bytes, intact)
        nodes[1] = late = await asyncio.to_thread(Member, "b", tmp_path, PEER)
        late.clock.advance(40 * 86400)
        await late.start()
        assert late.cluster.peer_unseal is not None
        await late.cluster.peer_unseal.begin()
        assert "was down for too long" in caplog.text
        await late.seal.unseal(key)
