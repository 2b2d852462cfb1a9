"""After a rekey, no file of a Raft node has the root key that the old shares unwrap."""

import asyncio
import shutil
from functools import partial
from unittest.mock import patch

import pytest
from caveau.server.cluster.key_erasure import ERASURE_MARKER, KeyErasure
from caveau.server.seal.rekey import Rekey
from caveau.server.seal.root_key import STORED_ROOT, WrongShares
from caveau.storage.raft.log.retention import Base
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.raft.state_machine.unseal_copy import UnsealCopy
from caveau.tests.support.waiting import eventually

from .members import cluster, members

STEPS = (
    (Wal, "flush"), (Wal, "_create_segment"), (Wal, "finish_erasure"), (UnsealCopy, "save"),
    (SqliteStateMachine, "checkpoint"), (SqliteStateMachine, "empty_wal"),
)  # fmt: skip


def files_with(node, content):
    return [file.name for file in node.store.settings.path.iterdir() if file.is_file() and content in file.read_bytes()]


async def assert_erased(node, old_root):
    await eventually(lambda: asyncio.to_thread((node.store.settings.path / ERASURE_MARKER).exists))
    assert not await asyncio.to_thread(files_with, node, old_root)


async def prepare_rekey(node, key):
    """Return the new share, and a function that makes it valid."""
    rekey = Rekey(node.seal, "barrier")
    nonce = (await rekey.init(secret_shares=1, secret_threshold=1, require_verification=True))["nonce"]
    response = await rekey.update(key, nonce)
    return response["keys"][0], lambda: rekey.verify(response["keys"][0], response["verification_nonce"])


@pytest.mark.slow
async def test_every_node_of_a_busy_cluster_erases_the_old_key(tmp_path):
    async with cluster(tmp_path, "a", "b", "c") as (nodes, key):
        leader, is_finished = nodes[0], asyncio.Event()
        old_root = await leader.store.get(STORED_ROOT)
        for _ in range(20):  # so that the first segment becomes a spare
            await leader.cluster.write({"large": bytes(700_000)})
        await eventually(lambda: asyncio.to_thread(lambda: "spare" in "".join(files_with(leader, old_root))))

        async def write():
            number = 0
            while not is_finished.is_set():
                number += 1
                await leader.cluster.write({"counter": b"%d" % number})
            return b"%d" % number

        writer = asyncio.create_task(write())
        await (await prepare_rekey(leader, key))[1]()
        for node in nodes:
            await node.cluster.engine.read_index()
            await node.seal.barrier.reload()
        for node in nodes:
            await assert_erased(node, old_root)
        is_finished.set()
        last = await writer
        for node in nodes:
            await node.cluster.engine.read_index()
            assert await node.cluster.read("counter") == last


@pytest.mark.slow
async def test_the_log_that_is_kept_for_an_offline_node_does_not_preserve_the_old_key(tmp_path):
    async with cluster(tmp_path, "a", "b", "c") as ((leader, _, offline), key):
        engine, old_root = leader.cluster.engine, await leader.store.get(STORED_ROOT)
        await offline.cluster.engine._transport.close()
        last_index = engine.status.last_index
        for _ in range(6):
            await leader.cluster.write({"large": bytes(700_000)})
        await (await prepare_rekey(leader, key))[1]()
        await assert_erased(leader, old_root)
        assert engine.status.first_index <= last_index


async def test_the_erasure_leaves_the_log_alone_while_it_is_flushed(tmp_path):
    async with cluster(tmp_path, "a") as ((node,), _):
        erasure, engine = KeyErasure(node.store), node.cluster.engine

        def erase_during_flush(state, log):
            with patch.object(type(log), "is_durable", False), patch.object(log, "wal", wraps=log.wal) as wal:
                return erasure._erase(b"rekey", state, log) or bool(wal.mock_calls)

        assert not await engine.while_paused(erase_during_flush)
        await eventually(lambda: engine.while_paused(partial(erasure._erase, b"rekey")))


@pytest.mark.parametrize(("segment", "is_kept"), [(1, False), (2, True)])
async def test_a_snapshot_from_between_two_attempts_is_kept_only_with_its_log(tmp_path, segment, is_kept):
    async with cluster(tmp_path, "a") as ((node,), _):
        erase, engine = partial(KeyErasure(node.store)._erase, b"rekey"), node.cluster.engine
        with patch.object(Wal, "_remove_obsolete") as step:

            async def has_failed():
                return not await engine.while_paused(erase) and step.called

            await eventually(has_failed)
        await asyncio.to_thread(engine.retention.set_base, Base("own.snap", "", engine.status.last_index, 0, segment))
        await node.cluster.write({"later": b"1"})
        await eventually(lambda: engine.while_paused(erase))
        assert engine.may_have_exact_copy == is_kept


@pytest.mark.slow
async def test_a_rekey_survives_a_kill_at_each_step(tmp_path, monkeypatch):
    """A copy of the directory is what a process that is killed at that moment leaves behind."""
    copies = []

    def copying(step):
        def run(*arguments):
            result = step(*arguments)
            copies.append(shutil.copytree(tmp_path / "a", tmp_path / str(len(copies)) / "a").parent)
            return result

        return run

    async with cluster(tmp_path, "a") as ((node,), old_key):
        await node.cluster.write({"secret": b"kept"})
        old_root = await node.store.get(STORED_ROOT)
        new_key, activate = await prepare_rekey(node, old_key)
        await asyncio.to_thread(copying(lambda: None))
        with monkeypatch.context() as patch:
            for owner, name in STEPS:
                patch.setattr(owner, name, copying(getattr(owner, name)))
            await activate()
            await assert_erased(node, old_root)
    assert len(copies) > len(STEPS)
    for copy in copies:
        valid, invalid = (old_key, new_key) if copy == copies[0] else (new_key, old_key)
        async with members(copy, "a") as (node,):
            with pytest.raises(WrongShares):
                await node.seal.unseal(invalid)
            await node.seal.unseal(valid)
            assert await node.cluster.read("secret") == b"kept"
            if valid == new_key:
                await assert_erased(node, old_root)
        await asyncio.to_thread(shutil.rmtree, copy)
