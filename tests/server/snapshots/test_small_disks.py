"""A snapshot that does not fit fails alone and leaves no file behind, and one that cannot be read is reported."""

import asyncio
import os
import tempfile

import pytest
from caveau.common.errors import InvalidRequest, RequestTooLarge
from caveau.server.damage.offline import verify_snapshot_file
from caveau.tests.server.damage.test_damaged_entries import verify
from caveau.tests.server.damaging import damage
from caveau.tests.storage.full_disk import small_disk

from .snapshotting import KINDS, leftover_files, on_disk, put, restore, save, value
from .test_schedule import configure, files, local, status, take_due_snapshots

SIZE = 200_000


@pytest.fixture(params=KINDS)
async def server(request, tmp_path, monkeypatch):
    # An idle store empties its WAL, which would free space on the small disk in the middle of a test.
    monkeypatch.setattr("caveau.storage.sqlite.checkpoint_scheduler.IDLE_SECONDS", 86400)
    async with on_disk(request.param, tmp_path / "data") as server:
        await put(server, "large", os.urandom(SIZE // 2).hex())
        await put(server, "app", "before")
        yield server


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    """The system's temporary directory."""
    (directory := tmp_path / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    return directory


@pytest.mark.parametrize("copies", [0.5, 2.5, 4], ids=["upload", "unpacking", "switch"])
async def test_a_restore_that_does_not_fit_changes_nothing(server, tmp_path, copies):
    content = await save(server)
    await put(server, "app", "after")
    with small_disk(tmp_path, int(copies * SIZE)), pytest.raises(RequestTooLarge, match="does not fit on the disk"):
        await restore(server, content)
    assert not await leftover_files(tmp_path)
    assert await value(server, "app") == "after"


async def test_a_small_disk_is_enough_for_a_small_snapshot(server, tmp_path):
    with small_disk(tmp_path, 16 << 20):
        await configure(server, **local(tmp_path / "out"))
        await take_due_snapshots(server)
        assert (await status(server))["last_snapshot_error"] == ""
        await restore(server, await save(server))


async def test_a_download_needs_no_space(server, tmp_path):
    with small_disk(tmp_path, SIZE // 2) as reported:
        content = await save(server)
    assert min(reported) > 0
    assert not await leftover_files(tmp_path)
    await restore(server, content)


@pytest.mark.parametrize("disk", ["data", "out"])
async def test_a_scheduled_snapshot_that_does_not_fit_is_reported(server, tmp_path, disk):
    await asyncio.to_thread((tmp_path / "out").mkdir)
    with small_disk(tmp_path / disk, 3 * SIZE // 2):
        await configure(server, **local(tmp_path / "out"))
        await take_due_snapshots(server)
    assert "does not fit on the disk" in (await status(server))["last_snapshot_error"]
    assert (await files(tmp_path / "out"), await leftover_files(tmp_path)) == ([], [])


async def test_a_snapshot_that_does_not_fit_into_tmp_is_unpacked_next_to_its_file(server, tmp_path, temporary):
    await asyncio.to_thread((file := tmp_path / "backup.snap").write_bytes, await save(server))

    async def check():
        return await verify_snapshot_file(file, lambda _: asyncio.sleep(0), lambda checked, total: None)

    with small_disk(temporary, SIZE):
        assert (await check()).problems == []
    with small_disk(tmp_path, SIZE), pytest.raises(RequestTooLarge, match="does not fit on the disk"):
        await check()  # which does not mean that the snapshot is damaged
    assert (await files(tmp_path), await files(temporary)) == (["backup.snap", "data", "tmp"], [])


@pytest.mark.parametrize("fault", ["small tmp", "no space", "damaged header", "truncated"])
async def test_a_repair_uses_the_local_snapshots_or_says_why_not(tmp_path, temporary, fault, caplog):
    def store_snapshots(content):
        (directory := tmp_path / "snapshots").mkdir()
        (directory / "daily-1.snap").write_bytes(content)
        newest = {"damaged header": bytes(100) + content[100:], "truncated": content[:-2000]}.get(fault, content)
        (directory / "daily-2.snap").write_bytes(newest)

    async with on_disk("sqlite", tmp_path / "data") as server:
        await put(server, "large", os.urandom(50_000).hex())
        await put(server, "wifi", "1")
        await asyncio.to_thread(store_snapshots, await save(server))
        await damage(server, "wifi/1")
        await verify(server)
        with small_disk(tmp_path if fault == "no space" else temporary, 1000):
            if fault == "no space":  # without the snapshot, the repair could give up entries that it has
                with pytest.raises(InvalidRequest, match=r"daily-2\.snap: .*does not fit"):
                    await server.call("update", "sys/storage/repair")
                return
            result = (await server.call("update", "sys/storage/repair")).data
    assert result["entries"]
    if fault == "small tmp":
        assert result["skipped_snapshots"] == []
    else:
        assert "daily-2.snap: " in result["skipped_snapshots"][0]
        assert result["skipped_snapshots"][0] in caplog.text
