"""The snapshot that a single Raft node keeps for itself. tests/corruption/test_own_copy.py uses real processes."""

import asyncio

import aiohttp
import pytest
from caveau.server.cluster.key_erasure import KeyErasure
from caveau.tests.simulation.servers import Node
from caveau.tests.support.waiting import eventually

from .snapshotting import on_disk, save

pytestmark = pytest.mark.simulated


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.common.host.memory.tune_gc", lambda: None)
    monkeypatch.setattr("caveau.server.process.process.print_line", lambda *_: None)
    async with aiohttp.ClientSession() as session:
        node = Node(tmp_path / "a", 8200, session, "")
        await node.start()
        keys = await node.write("sys/init", secret_shares=1, secret_threshold=1)
        node.token = keys["root_token"]
        await node.write("sys/unseal", key=keys["keys"][0])
        yield node
        await node.stop()


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_an_older_snapshot_is_deleted_only_if_the_new_one_is_intact(node, tmp_path, is_damaged):
    schedules, older = node._process.core.schedules, node.home / "data/own-snapshot/own-older.snap"
    own, schedules.writer.own = schedules.writer.own, None  # The test decides when it runs.
    settings = {"storage_type": "local", "path_prefix": str(tmp_path / "out"), "interval": "24h"}
    await node.write("sys/storage/raft/snapshot-auto/config/daily", **settings)
    await eventually(lambda: schedules.statuses["daily"].ended)

    def prepare():
        (new,) = (tmp_path / "out").iterdir()
        older.parent.mkdir(exist_ok=True)
        older.write_bytes(new.read_bytes())
        older.with_name("before-upgrade.snap").write_bytes(new.read_bytes())
        if is_damaged:
            new.write_bytes(new.read_bytes()[::-1])

    await asyncio.to_thread(prepare)
    await own._tidy()
    assert await asyncio.to_thread(older.exists) == is_damaged
    assert await asyncio.to_thread(older.with_name("before-upgrade.snap").exists)


async def test_a_node_deletes_only_its_own_leftovers_from_the_data_directory(tmp_path):
    others = [tmp_path / name for name in ("scratch/notes/today", "film.part1.rar")]
    leftovers = [tmp_path / name for name in ("scratch/0123456789abcdef/snapshot", "receiving.part", "sending-1.part")]
    for file in others + leftovers:
        await asyncio.to_thread(file.parent.mkdir, parents=True, exist_ok=True)
        await asyncio.to_thread(file.touch)
    async with on_disk("raft", tmp_path) as server:
        await save(server)
    assert [file for file in others + leftovers if await asyncio.to_thread(file.exists)] == others


async def test_a_verification_between_a_rekey_and_the_next_snapshot_raises_no_alarm(node):
    core = node._process.core
    own, core.schedules.writer.own = core.schedules.writer.own, None  # The test decides when it runs.
    await node.write("sys/rotate/root")
    await node.write("sys/rotate")

    async def is_erased():
        await KeyErasure(core.raft.store).run_if_due(core.seal.barrier)
        return not node._process.ha.engine.may_have_exact_copy

    await eventually(is_erased)
    await core.storage_health.heal(after_scrub=True)
    assert not core.problems.counts()
    own._report("the disk is full")
    assert "the disk is full" in core.problems.current()[0].cause
