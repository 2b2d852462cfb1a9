"""A member is one disk: another disk with its node ID neither votes nor receives entries."""

import asyncio
import shutil

import pytest
from caveau.storage.raft.disk_id import DISK_ID_FILE_NAME
from caveau.storage.raft.interface import Server
from caveau.storage.raft.repair import force
from caveau.tests.support.waiting import eventually

from .members import cluster
from .test_cluster import wait_for_leader
from .test_peer_unseal import PEER, start_node
from .test_returning_members import start_again

pytestmark = pytest.mark.simulated


async def restart(nodes, position, folder, key):
    node = await start_again(nodes, position, folder, nodes[position].cluster.address)
    await node.seal.unseal(key)
    return node


async def replace_disk(nodes, position, folder, key):
    await nodes[position].stop()
    new = await start_again(nodes, position, folder / "new", nodes[position].cluster.address)
    await new.join(nodes[0], key)
    await nodes[0].cluster.promote(new.cluster.node)
    return new


async def test_an_old_disk_does_not_help_to_undo_a_write(tmp_path):
    async with cluster(tmp_path, *"abc", patience=1) as (nodes, key):
        a, b, c = *nodes[:2], await replace_disk(nodes, 2, tmp_path, key)
        await b.stop()
        await a.cluster.write({"some/key": b"new"})
        await c.stop()
        await a.stop()
        b, old = await restart(nodes, 1, tmp_path, key), await restart(nodes, 2, tmp_path, key)
        await asyncio.sleep(10)
        assert (b.is_leader, old.is_leader) == (False, False)
        a = await restart(nodes, 0, tmp_path, key)
        assert await (await wait_for_leader(a, b)).cluster.read("some/key") == b"new"
        await eventually(lambda: old.cluster.engine.status.removed)
        assert await old.store.get("some/key") is None


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_peer_json_without_a_disk_id_lets_only_the_members_disk_vote(tmp_path, is_replaced):
    async with cluster(tmp_path, *"abc", seals=PEER, patience=1) as (nodes, key):
        await asyncio.sleep(2)  # for the renewal that follows a join
        nodes[2].cluster.disk_id = ""  # as in release 0.7.0
        await nodes[2].cluster.peer_unseal.save_credentials()
        if is_replaced:
            await replace_disk(nodes, 2, tmp_path, key)
        for node in reversed(nodes):
            await node.stop()
        b, c = await start_node(nodes, 1, tmp_path), await start_node(nodes, 2, tmp_path)
        await b.seal.unseal(key)
        await asyncio.sleep(20)
        assert (b.is_leader or c.is_leader, c.seal.sealed) == (not is_replaced, is_replaced)
        a = await start_node(nodes, 0, tmp_path)
        await eventually(lambda: not a.seal.sealed)
        await asyncio.sleep(20)
        assert c.cluster.engine.status.removed == is_replaced


async def test_a_replaced_disk_is_not_dialed_endlessly_while_there_is_no_leader(tmp_path, caplog):
    async with cluster(tmp_path, *"abc", seals=PEER, patience=1) as (nodes, key):
        await asyncio.sleep(2)  # for the renewal that follows a join
        nodes[2].cluster.disk_id = ""  # as in release 0.7.0
        await nodes[2].cluster.peer_unseal.save_credentials()
        await replace_disk(nodes, 2, tmp_path, key)
        for node in reversed(nodes):
            await node.stop()
        await (await start_node(nodes, 1, tmp_path)).seal.unseal(key)
        caplog.clear()
        await start_node(nodes, 2, tmp_path)
        await asyncio.sleep(60)
        assert 1 <= caplog.text.count("replaced disk") <= 4


async def test_a_member_stays_although_a_replaced_disk_has_the_same_peer_json(tmp_path):
    async with cluster(tmp_path, *"abc", seals=PEER, patience=1) as (nodes, key):
        await asyncio.sleep(2)  # for the renewal that follows a join
        nodes[2].cluster.disk_id = ""  # as in release 0.7.0
        await nodes[2].cluster.peer_unseal.save_credentials()
        await (await replace_disk(nodes, 2, tmp_path, key)).stop()
        await asyncio.to_thread(shutil.copy, tmp_path / "c/peer.json", tmp_path / "new/c")
        for folder, is_replaced in ((tmp_path, True), (tmp_path / "new", False)):
            c = await start_node(nodes, 2, folder)
            await asyncio.sleep(20)
            assert c.cluster.engine.status.removed == is_replaced
            await c.stop()


@pytest.mark.parametrize("has_lost_its_log", [False, True])
async def test_a_member_that_missed_a_replacement_follows_the_new_disk(tmp_path, has_lost_its_log):
    async with cluster(tmp_path, *"abcd", patience=1) as (nodes, key):
        await nodes[3].stop()
        await nodes[0].cluster.demote("c")  # so that the others keep their quorum
        new = await replace_disk(nodes, 2, tmp_path, key)
        await nodes[0].cluster.engine.transfer_leadership("c")
        await (await wait_for_leader(new)).cluster.write({"some/key": b"new"})
        if has_lost_its_log:
            await asyncio.to_thread(lambda: next(tmp_path.glob("d/*.wal")).write_bytes(b""))
        late = await restart(nodes, 3, tmp_path, key)
        await eventually(lambda: late.cluster.read("some/key"))
        await eventually(lambda: late.cluster.engine.leader == new.cluster.engine.leader)


async def test_a_member_with_a_damaged_disk_id_stays_a_member(tmp_path):
    async with cluster(tmp_path, *"abc") as (nodes, key):
        await nodes[2].stop()
        file = tmp_path / "c" / DISK_ID_FILE_NAME
        await asyncio.to_thread(lambda: file.write_bytes(b"0000" + file.read_bytes()[4:]))
        await nodes[0].cluster.write({"some/key": b"new"})
        c = await restart(nodes, 2, tmp_path, key)
        await eventually(lambda: c.cluster.read("some/key"))


async def test_the_leader_records_the_disks_again_after_a_recovery(tmp_path):
    async with cluster(tmp_path, *"ab", patience=1) as (nodes, key):
        before = nodes[0].cluster.engine.status.configuration.servers
        assert all(server.disk_id for server in before)
        for node in reversed(nodes):
            await node.stop()
            await asyncio.to_thread(force, node.store.settings.path, [Server(s.id, s.address) for s in before])
        for position in range(2):
            await restart(nodes, position, tmp_path, key)
        await eventually(lambda: nodes[0].cluster.engine.status.configuration.servers == before)


async def test_a_member_returns_once_its_mistyped_node_id_is_corrected(tmp_path):
    async with cluster(tmp_path, *"abc", patience=1) as (nodes, key):
        await nodes[2].stop()
        await asyncio.to_thread((tmp_path / "typo").symlink_to, tmp_path / "c")
        nodes[2].cluster.node = "typo"
        mistyped = await restart(nodes, 2, tmp_path, key)
        await eventually(lambda: mistyped.cluster.engine.status.removed)
        await mistyped.stop()
        await nodes[0].cluster.write({"some/key": b"new"})
        nodes[2].cluster.node = "c"
        c = await restart(nodes, 2, tmp_path, key)
        await eventually(lambda: c.cluster.read("some/key"))
