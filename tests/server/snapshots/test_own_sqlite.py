"""When ``sqlite`` storage renews its own snapshot. tests/corruption/test_own_copy.py restores one."""

import asyncio
import gzip
import json

import pytest
from caveau.server.snapshots import own_sqlite
from caveau.storage.encryption.seal_keys import STORED_ROOT
from caveau.storage.sqlite_file import large_files
from caveau.tests.storage.damage.stores import flip

from .snapshotting import members, on_disk, put, restore, save


@pytest.fixture
async def server(tmp_path):
    async with on_disk("sqlite", tmp_path) as server:
        await server.core.schedules.close()  # The test decides when the snapshot is maintained.
        own_sqlite.keep_own_snapshot(server.core.schedules, server.core.seal, server.core.storage_monitor)
        yield server


async def snapshots_after(server, seconds=0):
    server.clock.advance(seconds)
    await server.core.schedules.writer.maintain_own()
    return await asyncio.to_thread(server.store.location.own_snapshots)


async def rekey(server):
    nonce = (await server.call("update", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1})).data["nonce"]
    await server.call("update", "sys/rekey/update", {"key": server.keys[0], "nonce": nonce})


async def test_the_snapshot_follows_changes_after_a_pause_and_an_idle_server_takes_none(server, tmp_path):
    (first,) = await snapshots_after(server)
    await put(server, "app", "new")
    assert await snapshots_after(server, 290) == [first]
    (second,) = await snapshots_after(server, 20)
    assert second != first
    await server.core.seal.barrier.store_encryptions()
    assert await snapshots_after(server, 86400) == [second]
    assert await asyncio.to_thread(lambda: {file.stat().st_mode for file in tmp_path.iterdir()}) == {0o100600}


async def test_a_damaged_snapshot_is_replaced_after_the_scrub(server):
    (first,) = await snapshots_after(server)
    await asyncio.to_thread(flip, first, 1500)
    await server.core.storage_monitor.verify()
    (second,) = await snapshots_after(server)
    assert second != first


async def test_no_snapshot_outlives_a_rekey_even_without_space(server, monkeypatch):
    assert await snapshots_after(server)
    await rekey(server)
    with monkeypatch.context() as patched:
        patched.setattr(own_sqlite, "_MIN_FREE_BYTES", 1 << 60)
        assert not await snapshots_after(server)
    assert "too little free space" in server.core.problems.of_kind("storage_no_copy")[""].cause
    assert all(problem.is_advance_notice for problem in server.core.problems.current()), "it would stop the heartbeat"
    assert await snapshots_after(server)
    assert not server.core.problems.of_kind("storage_no_copy")


async def test_no_snapshot_outlives_a_rekey_while_new_ones_fail(server):
    assert await snapshots_after(server)
    await asyncio.to_thread(server.store.scratch.touch)
    await put(server, "app", "new")
    assert await snapshots_after(server, 310)
    assert "has failed" in server.core.problems.of_kind("storage_no_copy")[""].cause
    await rekey(server)
    assert not await snapshots_after(server)


async def test_a_backup_can_finish_reading_a_replaced_snapshot(server, monkeypatch):
    monkeypatch.setattr(large_files, "TRUNCATE_STEP_BYTES", 2048)
    (first,) = await snapshots_after(server)
    with await asyncio.to_thread(gzip.open, first) as reader:
        await put(server, "app", "new")
        assert first not in await snapshots_after(server, 310)
        assert await asyncio.to_thread(reader.read)


@pytest.mark.parametrize("key", [STORED_ROOT, "core/versions"])
async def test_damaged_data_does_not_replace_the_snapshot(server, key):
    (first,) = await snapshots_after(server)
    await server.store.commit({key: (await server.store.get(key))[:-8] + bytes(8)})
    assert await snapshots_after(server, 3600) == await snapshots_after(server, 3600) == [first]


async def test_a_few_earlier_snapshots_are_kept_until_lost_writes_are_acknowledged(server, tmp_path):
    earlier = [tmp_path / f"caveau.sqlite3.own-0-0-200{year}0101T000000Z.snap" for year in range(6)]
    neighbours = tmp_path / "other.db.own-0-0-20000101T000000Z.snap"
    for file in (*earlier, neighbours):
        await asyncio.to_thread(file.touch)
    await server.core.lost_writes.raise_alarm(server.clock.time())
    *kept, new = await snapshots_after(server)
    assert kept == earlier[:2] + earlier[-2:]
    await server.call("delete", "sys/storage/lost-writes")
    assert await snapshots_after(server) == [new]
    assert await asyncio.to_thread(neighbours.exists)


async def test_an_earlier_snapshot_stays_until_the_notice_of_a_rollback_is_acknowledged(server):
    (earlier,) = await snapshots_after(server)
    own_sqlite.keep_own_snapshot(server.core.schedules, server.core.seal, server.core.storage_monitor)  # as at a start
    server.core.lost_writes.give_notice(server.clock.time(), "The snapshot is newer.", {"time": ""})
    (later,) = {*await snapshots_after(server, 600)} ^ {earlier}
    await server.call("delete", "sys/storage/lost-writes")
    assert await snapshots_after(server) == [later]
    assert not server.core.problems.current()


async def test_only_a_restore_of_the_missing_writes_ends_the_notice(server):
    older = await save(server)
    server.clock.advance(60)
    named = await save(server)
    server.clock.advance(60)
    meta = json.loads((await members(named))["meta.json"])
    server.core.lost_writes.give_notice(server.clock.time(), "The snapshot is newer.", meta)
    await restore(server, older)
    assert server.core.problems.of_kind("storage_outdated")
    await restore(server, named)
    assert not server.core.problems.current()
