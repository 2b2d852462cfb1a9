"""A schedule is judged by what is in its destination, which may hang, fail in silence, or fill up."""

import asyncio
import errno
import os
import threading

import pytest
from caveau.server.snapshots import target
from caveau.storage.sqlite_file.large_files import IncrementalSyncFile
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

from . import test_latest
from .bucket import serving_bucket
from .snapshotting import on_disk, put, restore, save
from .test_latest import DAY
from .test_schedule import PATH, configure, files, in_bucket, local, status, take_due_snapshots

server, after = test_latest.server, test_latest.after


@pytest.fixture
async def share(tmp_path, monkeypatch):
    """A running server with a schedule whose writes wait for ``share.responds``. ``share.calls`` counts them."""

    def wait(directory):
        if directory == tmp_path / "share":
            server.calls += 1
            server.responds.wait(240)

    monkeypatch.setattr(target, "wait_until_writable", wait)
    async with on_disk("sqlite", tmp_path / "data") as server:
        server.calls, server.responds = 0, threading.Event()
        server.responds.set()
        try:
            yield server
        finally:
            server.responds.set()


async def hang(server, tmp_path, interval):
    """Take one good snapshot, and let the next one hang as soon as it is due."""
    await configure(server, "share", **local(tmp_path / "share", interval=interval))
    await server.core.schedules.take_due_snapshots()
    server.responds.clear()
    server.clock.advance(interval)
    server.core.schedules.runners["share"].wakeup.set()
    await eventually(lambda: server.calls == 2)


async def is_failing(server):
    return "backup_failing" in (await server.call("read", "sys/health")).data


@pytest.mark.parametrize(("interval", "allowed"), [(DAY, DAY), (60, 600)])
async def test_a_hung_schedule_is_reported_after_two_intervals_and_ten_minutes(share, tmp_path, interval, allowed):
    await hang(share, tmp_path, interval)
    share.clock.advance(allowed)
    assert not await is_failing(share)
    share.clock.advance(1)
    assert await is_failing(share)
    assert "overdue" in (await status(share, "share"))["last_snapshot_error"]
    await configure(share, "share")
    assert await is_failing(share)
    share.responds.set()
    await clears(share.core, "storage_backup")


async def test_a_hung_destination_blocks_one_thread_and_nothing_else(share, tmp_path):
    await hang(share, tmp_path, DAY)
    for _ in range(3):
        share.clock.advance(2 * DAY)
        await share.seal()
        await share.unseal()
        share.clock.advance(599)
        assert not await is_failing(share)
        await configure(share, **local(tmp_path / "out"))
        await eventually(lambda: share.core.schedules.statuses["daily"].good == share.clock.time())
    share.clock.advance(1)
    await appears(share.core, "storage_backup", "share a snapshot is overdue")
    assert share.calls == 2
    listed = (await share.call("read", "sys/storage/raft/scheduled-snapshots")).data["snapshots"]
    assert {item["schedule"] for item in listed} == {"daily", "share"}

    await configure(share, "share", path_prefix=str(tmp_path / "elsewhere"))
    await clears(share.core, "storage_backup")
    assert await files(tmp_path / "elsewhere")


async def test_a_listing_that_hangs_hides_no_other_snapshots(server, tmp_path, monkeypatch):
    async with serving_bucket() as bucket:
        await configure(server, "s3", **in_bucket(bucket))
        await take_due_snapshots(server)
    monkeypatch.setattr("caveau.server.snapshots.s3.Bucket.names", lambda *_: asyncio.Event().wait())
    monkeypatch.setattr("caveau.server.snapshots.stored._LIST_TIMEOUT_SECONDS", 2)
    response = await server.call("read", "sys/storage/raft/scheduled-snapshots")
    assert [item["schedule"] for item in response.data["snapshots"]] == ["daily"]
    assert "does not respond" in response.warnings[0]


async def test_a_copy_that_the_disk_has_damaged_replaces_no_snapshot(server, after, monkeypatch):
    def write_zeros(file, data):
        write(file, bytes(len(data)) if threading.current_thread().name == "backup disk" else data)

    before, write = await after(DAY), IncrementalSyncFile.write
    monkeypatch.setattr(IncrementalSyncFile, "write", write_zeros)
    assert await after(DAY) == before
    await appears(server.core, "storage_backup", "other data than was written")


@pytest.mark.parametrize("is_last_intact", [True, False])
async def test_lowering_retain_frees_a_full_disk(server, after, tmp_path, monkeypatch, is_last_intact):
    def create_if_room(directory):
        if len([*directory.path.iterdir()]) >= 2:
            raise OSError(errno.ENOSPC, "No space left on device")

    before = await after(DAY)
    monkeypatch.setattr(target.LocalDirectory, "_create", create_if_room)
    assert await after(DAY) == before
    if not is_last_intact:
        await asyncio.to_thread((tmp_path / "out" / before[-1]).write_bytes, b"rotten")
    await configure(server, retain=1)
    assert (await after(0) == before) != is_last_intact
    assert await is_failing(server) != is_last_intact


async def test_uploads_that_have_arrived_damaged_replace_no_snapshot(server, after):
    class Truncating(dict):
        def __setitem__(self, key, content):
            super().__setitem__(key, content[:-100])

    async with serving_bucket() as bucket:
        await configure(server, **in_bucket(bucket, retain=1, keep_latest=False))
        await after(0)
        good = {*bucket.objects}
        bucket.objects = Truncating(bucket.objects)
        for _ in range(3):
            await after(3600)
        await appears(server.core, "storage_backup", "size of the uploaded object")
        assert good < {*bucket.objects}


async def test_a_retry_with_a_clock_that_is_behind_keeps_the_newest_snapshot(server, after, monkeypatch):
    def fail(directory):
        raise OSError(errno.ENOSPC, "No space left on device")

    _, newest = await after(DAY)
    monkeypatch.setattr(target.LocalDirectory, "_create", fail)
    server.clock.step(-DAY / 2)
    await configure(server, retain=1)
    assert await after(3600) == [newest]


@pytest.mark.parametrize(("retain", "fits"), [(2, True), (3, False), (0, False)])
async def test_local_max_space_limits_what_is_retained(server, after, retain, fits):
    await put(server, "large", os.urandom(50_000).hex())
    await configure(server, retain=retain, keep_latest=False, local_max_space=len(await save(server)) * 5 // 2)
    for _ in range(4):
        await after(DAY)
    assert await is_failing(server) != fits


async def test_after_a_restore_on_an_empty_server_the_earlier_files_stay_and_are_counted(server, after, tmp_path):
    older, _ = before = await after(DAY)
    content = await asyncio.to_thread((tmp_path / "out" / older).read_bytes)
    async with on_disk("sqlite", tmp_path / "copy", start=False) as copy:
        copy.keys, copy.root = server.keys, server.root
        copy.clock.advance(2 * DAY)
        await restore(copy, content, force=True, token="")
        await copy.unseal()
        for _ in range(4):
            copy.clock.advance(DAY)
            await take_due_snapshots(copy)
        *kept, _, _ = await files(tmp_path / "out")
        assert (kept, (await status(copy))["unrecorded_snapshots"]) == (before, 2)
        await appears(copy.core, "snapshots_kept", f"(1, the newest is {before[1]})")
        await copy.call("delete", f"{PATH}/kept/daily")
        assert not copy.core.problems.current()


async def test_the_record_of_a_deleted_schedule_survives_a_restart_and_a_restore(server, after):
    snapshot, before = await save(server), await after(DAY)
    await server.call("delete", f"{PATH}/config/daily")
    await server.seal()
    await server.unseal()
    server.clock.advance(1)
    await restore(server, snapshot)
    await after(DAY)
    assert not {*before} & {*await after(DAY)}


@pytest.mark.parametrize(("conflicts", "error"), [(1, ""), (100, "ConditionalRequestConflict")])
async def test_an_upload_is_repeated_after_a_conflict_with_another_request(server, conflicts, error):
    async with serving_bucket() as bucket:
        bucket.conflicts = conflicts
        await configure(server, **in_bucket(bucket))
        await take_due_snapshots(server)
    message = (await status(server))["last_snapshot_error"]
    assert (error in message, "is taken" in message, len(bucket.objects)) == (True, False, not error)
