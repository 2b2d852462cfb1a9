"""Members that are open give the root key to one that has started again, and to nobody else."""

from __future__ import annotations

import asyncio
import json

from caveau.server.config import SealConfig

from .members import Member, cluster, until

PEER = (SealConfig(type="peer"),)


async def started_again(nodes: list[Member], place: int, folder, *, seals=PEER) -> Member:
    """The node at ``place``, stopped and started; sealed, unless others open it."""
    await nodes[place].stop()
    return await started(nodes, place, folder, seals=seals)


async def started(nodes: list[Member], place: int, folder, *, seals=PEER) -> Member:
    """At its old address, where the others expect it."""
    before = nodes[place].cluster
    nodes[place] = again = await asyncio.to_thread(Member, before.node, folder, seals, before.address)
    await again.start()
    await again.cluster.begin()
    if again.cluster.peer_unseal is not None:
        await again.cluster.peer_unseal.begin()
    return again


async def test_a_node_that_has_started_again_is_opened_by_the_others(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        again = await started_again(nodes, 2, tmp_path)
        assert (await asyncio.to_thread((tmp_path / "c" / "peer.json").stat)).st_mode & 0o777 == 0o600
        await until(lambda: not again.seal.sealed)
        assert sorted(nodes[0].opened + nodes[1].opened) == ["c"]
        await nodes[0].cluster.write({"some/key": b"value"})
        await until(lambda: again.cluster.engine.status.last_applied >= nodes[0].cluster.engine.status.commit_index)
        assert await again.cluster.read("some/key") == b"value"


async def test_a_root_key_that_was_replaced_meanwhile_is_no_obstacle(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        for _ in range(2):
            await nodes[0].seal.root_key.replace()
        again = await started(nodes, 2, tmp_path)
        await until(lambda: not again.seal.sealed)


async def test_all_open_after_shares_were_given_to_any_one(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, key):
        for node in nodes:
            await node.stop()
        for place in range(3):
            await started(nodes, place, tmp_path)
        assert all(node.seal.sealed for node in nodes)
        await nodes[1].seal.unseal(key)
        await until(lambda: not any(node.seal.sealed for node in nodes))
        await until(lambda: any(node.leads for node in nodes))


async def test_a_removed_node_is_refused(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", "c", seals=PEER) as (nodes, _):
        await nodes[2].stop()
        await nodes[0].cluster.remove("c")
        again = await started(nodes, 2, tmp_path)
        await until(lambda: "no member of this cluster asked to be opened" in caplog.text)
        assert again.seal.sealed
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
        own = await asyncio.to_thread(file.read_bytes)
        await successor.stop()

        await asyncio.to_thread(file.write_bytes, removed)
        again = await started(nodes, 2, tmp_path / "new")
        await until(lambda: "no member of this cluster asked to be opened" in caplog.text)
        assert again.seal.sealed
        await again.stop()

        await asyncio.to_thread(file.write_bytes, own)
        again = await started(nodes, 2, tmp_path / "new")
        await until(lambda: not again.seal.sealed)


async def test_only_nodes_that_are_configured_so_ask_or_answer(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        asked = await started_again(nodes, 0, tmp_path, seals=())
        assert not await asyncio.to_thread((tmp_path / "a" / "peer.json").exists)
        await asked.seal.unseal(key)
        again = await started_again(nodes, 1, tmp_path)
        await until(lambda: "no other member opens this node yet" in caplog.text)
        assert again.seal.sealed
        await again.seal.unseal(key)


async def test_a_damaged_or_old_file_leaves_it_to_people(tmp_path, caplog):
    async with cluster(tmp_path, "a", "b", seals=PEER) as (nodes, key):
        file = tmp_path / "b" / "peer.json"
        await nodes[1].stop()
        whole = await asyncio.to_thread(file.read_bytes)
        for damaged in (b"", whole[:100], json.dumps({**json.loads(whole), "key": "x"}).encode()):
            await asyncio.to_thread(file.write_bytes, damaged)
            caplog.clear()
            again = await started(nodes, 1, tmp_path)
            assert "cannot be read, so other members cannot open this node" in caplog.text
            await again.stop()
        await asyncio.to_thread(file.write_bytes, whole)
        nodes[1] = late = await asyncio.to_thread(Member, "b", tmp_path, PEER)
        late.clock.advance(40 * 86400)
        await late.start()
        assert late.cluster.peer_unseal is not None
        await late.cluster.peer_unseal.begin()
        assert "was down for too long" in caplog.text
        await late.seal.unseal(key)
