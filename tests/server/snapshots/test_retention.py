"""Whose snapshots a schedule deletes, and what it and a restore report. tests/life_model has the longer sequences."""

import asyncio
import shutil
from dataclasses import replace
from unittest.mock import AsyncMock

import orjson
import pytest
from caveau.common.errors import Sealed
from caveau.server.snapshots.records import CARRYOVER_KEY, STATUS_PREFIX, ledger_key
from caveau.tests.server.interleaving import run_after
from caveau.tests.simulation.servers import poll, three_servers
from caveau.tests.support.problems import appears

from . import test_latest
from .bucket import serving_bucket
from .snapshotting import KINDS, on_disk, put, restore, save
from .test_latest import DAY
from .test_schedule import PATH, configure, files, in_bucket, local, status, take_due_snapshots

server, after, mounted = test_latest.server, test_latest.after, test_latest.mounted


async def restore_and_stop(server, snapshot):
    """Seal the server after the data is replaced, and before it is loaded."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(server.core.seal.barrier, "reload", AsyncMock(side_effect=OSError("the power has failed")))
        with pytest.raises(Sealed):
            await restore(server, snapshot, force=True)


async def problems_after_a_restart(server):
    await server.seal()
    await server.unseal()
    return [problem.subject for problem in server.core.problems.current()]


async def test_another_servers_snapshot_is_never_overwritten_and_is_reported_until_dismissed(after, tmp_path):
    (first,) = await after(0)
    async with on_disk("sqlite", tmp_path / "other") as other:
        await configure(other, **local(tmp_path / "out"))
        await take_due_snapshots(other)
        assert "belongs to another server" in (await status(other))["last_snapshot_error"]
        other.clock.advance(600)
        await take_due_snapshots(other)
        await appears(other.core, "snapshots_kept", first)
        (path,) = await problems_after_a_restart(other)
        await other.call("delete", path)
        assert not await problems_after_a_restart(other)


async def test_two_schedules_with_one_prefix_keep_their_own_numbers(server, after, tmp_path):
    await configure(server, keep_latest=False)
    (daily,) = await after(0)
    await configure(server, "hourly", **local(tmp_path / "out"))
    await after(3600)
    assert await after(3600) == [daily, "vault-snapshot-20250615T170640Z.snap"]
    assert not server.core.problems.current()
    await configure(server, "hourly", file_prefix="hourly")  # as the warning advises
    await after(DAY)
    assert not server.core.problems.current()


async def test_a_recreated_schedule_prunes_the_snapshots_of_the_deleted_one(server, after, tmp_path):
    await after(DAY)
    await server.call("delete", f"{PATH}/config/daily")
    await configure(server, **local(tmp_path / "out"))
    assert len(await after(DAY)) == 1
    assert not server.core.problems.current()


@pytest.mark.parametrize("has_failed", [False, True])
async def test_the_snapshot_that_a_restore_undoes_expires_later_even_in_an_unreadable_bucket(server, after, has_failed):
    async with serving_bucket() as bucket:
        bucket.readable = False
        await configure(server, **in_bucket(bucket, retain=1, path_prefix="", keep_latest=False))
        await after(0)
        (old,) = bucket.objects.values()
        await put(server, "app", "only copy")
        await after(DAY)
        (undone,) = bucket.objects
        if has_failed:  # The ledger's newest name is then not that of the last copy.
            bucket.full = True
            await after(DAY)
            bucket.full = False
        server.clock.advance(1)
        await restore(server, old)
        await after(0)
        assert undone in bucket.objects
        await after(3600)
        assert (len(bucket.objects), server.core.problems.current()) == (1, [])


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("has_other_keys", [False, True])
async def test_a_server_that_stops_right_after_a_restore_knows_its_own_snapshots(kind, has_other_keys, tmp_path):
    async with on_disk(kind, tmp_path / "data") as server:
        await configure(server, **local(tmp_path / "out", interval=DAY, retain=2, keep_latest=True))
        await take_due_snapshots(server)
        snapshot, keys, root = await save(server), server.keys, server.root
        if has_other_keys:
            await server.call("update", "sys/rotate/root")
        await put(server, "app", "only copy")
        server.clock.advance(300)
        await take_due_snapshots(server)
        undone, now = (await files(tmp_path / "out"))[-1], server.clock.time()
        await restore_and_stop(server, snapshot)

    async with on_disk(kind, tmp_path / "data", start=False) as server:
        server.keys, server.root = keys, root
        server.clock.advance(now + 60 - server.clock.time())
        for days, is_kept in ((0, True), (1, True), (1, False)):
            await server.unseal()
            server.clock.advance(days * DAY)
            await take_due_snapshots(server)
            assert not server.core.problems.of_kind("snapshots_kept")
            assert (undone in await files(tmp_path / "out")) is is_kept
            await server.seal()


@pytest.mark.parametrize("origin", ["this cluster", "another cluster", "damaged"])
async def test_a_restore_that_release_0_8_has_left_unfinished(server, after, origin):
    outdated = {key: await server.store.get(key) for key in await server.keys_stored("core/snapshots/")}
    before = await after(DAY)
    ledger = orjson.loads(server.core.schedules.retention.of("daily").dump()) | {"adopts_until": 1.0, "spared": {}}
    cluster_id = server.core.seal.hooks.cluster()["cluster_id"] if origin == "this cluster" else "other"
    carryover = {"cluster_id": cluster_id, "time": server.clock.time(), "ledgers": {"daily": ledger}, "keys": {}}
    entry = server.core.seal.barrier.encrypt(CARRYOVER_KEY, orjson.dumps(carryover))
    server.clock.advance(1)
    await restart_with(server, outdated | {CARRYOVER_KEY: entry[:-1] if origin == "damaged" else entry})
    await after(DAY)
    names = await after(DAY)
    assert {*before} & {*names} == (set() if origin == "this cluster" else {*before})
    assert not [name for name in names if "incomplete" in name]
    assert len(await problems_after_a_restart(server)) == (origin != "this cluster")


async def write_status_of_0_7(server):
    """Release 0.7.0 leaves the ledger alone, and writes a status without keys."""
    key, stored = f"{STATUS_PREFIX}daily", replace(server.core.schedules.statuses["daily"], keys="").dump()
    return {key: server.core.seal.barrier.encrypt(key, stored), ledger_key("daily"): None}


async def restart_with(server, entries):
    await server.seal()
    await server.store.commit(entries)
    await server.unseal()


async def test_the_files_of_release_0_7_are_taken_over_only_once(server, after, tmp_path):
    old = await after(DAY)
    content = await asyncio.to_thread((file := tmp_path / "out" / old[0]).read_bytes)
    await restart_with(server, await write_status_of_0_7(server))
    await after(DAY)
    assert not {*old} & {*await after(DAY)}
    await asyncio.to_thread(file.write_bytes, content)
    assert not await problems_after_a_restart(server)
    assert file.name in await after(DAY)


async def test_outdated_data_of_release_0_7_reports_the_newer_snapshots_after_each_restart(server, after):
    outdated = await write_status_of_0_7(server)
    newer = (await after(DAY))[-1]
    server.clock.advance(60)
    await restart_with(server, outdated)
    for _ in range(2):
        assert newer in await after(DAY)
        assert await problems_after_a_restart(server) == [f"{PATH}/kept/daily"]


async def test_a_snapshot_that_becomes_due_during_a_restore_is_not_reported(server, after, monkeypatch):
    snapshot, rounds, saved = await save(server), [], []

    async def note_snapshot():
        saved.append(True)

    async def become_due():
        server.clock.advance(DAY)
        rounds.append(asyncio.ensure_future(server.core.schedules.take_due_snapshots()))
        await asyncio.wait(rounds, timeout=0.2)
        if saved:
            await rounds[0]
        server.clock.advance(1)

    run_after(monkeypatch, server.core.snapshots, "save", note_snapshot)
    run_after(monkeypatch, server.core.restorer, "_read_node_entries", become_due)
    await restore(server, snapshot)
    await asyncio.gather(*rounds, return_exceptions=True)  # The restore cancels it.
    await after(DAY)
    assert not server.core.problems.current()


async def test_new_keys_displace_no_daily_snapshot(server, after):
    await configure(server, keep_latest=False)
    daily = await after(DAY)
    for _ in range(2):
        server.clock.advance(1)
        await server.call("update", "sys/rotate/root")
        assert (await status(server))["lacks_current_keys"]
        assert (await after(0))[:-1] == daily
        assert "lacks_current_keys" not in await status(server)


@pytest.mark.parametrize("remedy", ["move the files", "clear the setting"])
async def test_a_directory_can_leave_the_disk_that_a_schedule_has_noticed(server, after, mounted, tmp_path, remedy):
    mounted.add(directory := tmp_path / "out")
    await after(DAY)
    mounted.remove(directory)
    await asyncio.to_thread(lambda: (directory.rename(tmp_path / "disk"), directory.mkdir()))
    assert await after(DAY) == []
    await appears(server.core, "storage_backup", "no disk is mounted")
    if remedy == "move the files":
        await asyncio.to_thread(shutil.copytree, tmp_path / "disk", directory, dirs_exist_ok=True)
    else:
        await configure(server, local_mount_point="")
    assert {*await after(3600)} - {*await files(tmp_path / "disk")}


@pytest.mark.simulated
async def test_the_next_active_node_does_not_need_the_disk_of_the_last_one(mounted, tmp_path):
    mounted.add(directory := tmp_path / "out")
    async with three_servers(tmp_path) as servers:
        await servers.nodes["a"].write(f"{PATH}/config/daily", **local(directory))
        await poll(lambda: files(directory))
        await servers.nodes["a"].stop()
        mounted.remove(directory)
        await asyncio.to_thread(shutil.rmtree, directory)
        await servers.nodes[await servers.leader()].write(f"{PATH}/config/daily")
        assert await poll(lambda: files(directory))


async def test_what_a_restore_has_undone_is_a_problem_until_it_is_dismissed(server):
    snapshot = await save(server)
    await configure(server, keep_latest=False)
    for _ in range(2):
        await restore(server, snapshot)
    await appears(server.core, "restore", "keep_latest")
    assert await problems_after_a_restart(server) == ["schedule daily"]
    await server.call("delete", "sys/storage/restore-report")
    assert not await problems_after_a_restart(server)


async def test_a_new_root_key_during_a_snapshot_is_no_failure(server, after, monkeypatch):
    run_after(monkeypatch, server.core.snapshots, "save", lambda: server.call("update", "sys/rotate/root"))
    assert len(await after(DAY)) == 2
    assert not server.core.problems.current()


@pytest.mark.parametrize("is_readable", [True, False])
async def test_outdated_data_reports_the_newer_snapshots_in_a_bucket_when_it_starts(server, after, is_readable):
    async with serving_bucket() as bucket:
        bucket.readable = is_readable
        await configure(server, **in_bucket(bucket, interval=DAY, path_prefix=""))
        await after(0)
        outdated = {key: await server.store.get(key) for key in await server.keys_stored("core/snapshots/")}
        await put(server, "app", "only copy")
        await after(300)
        await server.seal()
        await server.store.commit(outdated)
        await server.unseal()
        await appears(server.core, "snapshots_kept", "changes that this server lacks")


@pytest.mark.parametrize(("kind", "origin"), [("sqlite", "newer"), ("raft", "newer"), ("sqlite", "another cluster")])
async def test_the_report_of_a_restore_that_seals_the_server_survives_a_restart(kind, origin, tmp_path):
    async with on_disk(kind, tmp_path / "data") as server, on_disk("sqlite", tmp_path / "other") as other:
        source = other if origin == "another cluster" else server
        await source.call("update", "sys/auth/private-path", {"type": "approle"})
        await source.call("update", "auth/private-path/role/nas", {"token_policies": "default"})
        if origin == "newer":  # The snapshot has keys that the server lacks.
            first = await save(server)
            await server.call("update", "sys/rotate")
            await server.call("update", "sys/rotate/root")
        snapshot, keys, root = await save(source), source.keys, source.root
        if origin == "newer":
            await restore(server, first, force=True)
            await problems_after_a_restart(server)  # It forgets the key with which it was handed the new root key.
        await source.call("delete", "auth/private-path/role/nas")
        await configure(server, **local(tmp_path / "out"))
        await restore(server, snapshot, force=True)
        assert server.core.seal.sealed
    stored = await asyncio.to_thread(lambda: [file.read_bytes() for file in tmp_path.glob("data/*") if file.is_file()])
    assert b"private-path" not in b"".join(stored)

    async with on_disk(kind, tmp_path / "data", start=False) as server:
        server.keys, server.root = keys, root
        await server.unseal()
        await appears(server.core, "restore", "The snapshot schedule daily is gone")
        if origin != "another cluster":
            await appears(server.core, "restore", "nas (auth/private-path/)")
        await server.core.storage_monitor.verify()
        await server.call("delete", "sys/storage/restore-report")
        assert not await problems_after_a_restart(server)


async def test_a_predecessors_snapshots_are_recognized_in_an_unreadable_bucket(server, after):
    async with serving_bucket() as bucket:
        bucket.readable, bucket.objects["vault-snapshot-20200101T000000Z.snap"] = False, b"theirs"
        await configure(server, **in_bucket(bucket, retain=1, path_prefix="", keep_latest=False))
        await after(0)
        await appears(server.core, "snapshots_kept", "snapshots of another server")
        await after(DAY)
        assert b"theirs" in bucket.objects.values()


@pytest.mark.parametrize("method", ["approle", "kubernetes"])
async def test_a_restore_names_the_machines_that_can_log_in_again(server, method):
    bindings = {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop"}
    await server.call("update", f"sys/auth/{method}", {"type": method})
    await server.call("update", f"auth/{method}/role/nas", bindings if method == "kubernetes" else {})
    snapshot = await save(server)
    await server.call("delete", f"auth/{method}/role/nas")
    await restore(server, snapshot)
    causes = " ".join(problem.cause for problem in server.core.problems.current())
    assert f"These machines can log in again: nas (auth/{method}/)" in causes
