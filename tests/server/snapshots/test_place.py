"""A schedule recognizes its destination and its disk, however they are spelled."""

import asyncio
import shutil
from threading import Event

import pytest
from caveau.server.snapshots import place
from caveau.server.snapshots.s3 import bucket_place
from caveau.tests.support.problems import appears

from . import test_latest
from .bucket import serving_bucket
from .snapshotting import put, restore, save
from .test_latest import DAY
from .test_schedule import PATH, configure, files, in_bucket, local, status

server, after, mounted = test_latest.server, test_latest.after, test_latest.mounted


@pytest.fixture
def link(tmp_path):
    """Another spelling of the schedule's directory."""
    (tmp_path / "link").symlink_to(tmp_path / "out")
    return tmp_path / "link"


@pytest.fixture
async def unplug(server, after, mounted, tmp_path):
    """Mount a disk over the first snapshot, and return a function that removes it and returns what is left."""
    directory, hidden = tmp_path / "out", tmp_path / "hidden"
    await configure(server, keep_latest=False)
    await after(0)
    await asyncio.to_thread(lambda: (directory.rename(hidden), directory.mkdir()))
    mounted.add(directory)
    await after(DAY)

    async def remove_disk():
        mounted.remove(directory)
        await asyncio.to_thread(lambda: (shutil.rmtree(directory), hidden.rename(directory)))
        return await files(directory)

    return remove_disk


@pytest.mark.parametrize("change", ["", "file_prefix", "spelling", "subdirectory", "restore"])
async def test_nothing_hides_that_the_disk_is_unplugged(server, after, unplug, link, change):
    snapshot, hidden = await save(server), await unplug()
    changes = {
        "file_prefix": {"file_prefix": "new"},
        "spelling": {"path_prefix": str(link)},
        "subdirectory": {"path_prefix": str(link / "new")},
    }
    await configure(server, **changes.get(change, {}))
    if change == "restore":
        await restore(server, snapshot)
    assert await after(DAY) == hidden
    await appears(server.core, "storage_backup", "no disk is mounted")


async def test_a_directory_on_another_disk_does_not_need_the_unplugged_one(server, after, unplug, tmp_path):
    await unplug()
    await configure(server, path_prefix=str(tmp_path / "elsewhere"))
    await after(60)
    assert len(await files(tmp_path / "elsewhere")) == 1


@pytest.mark.parametrize("is_mounted", [True, False])
async def test_only_a_missing_disk_is_given_up_before_a_snapshot_has_failed(server, after, unplug, is_mounted):
    if is_mounted:
        await configure(server, local_mount_point="")
    hidden = await unplug()
    if not is_mounted:
        await configure(server, local_mount_point="")
    assert (await after(DAY) == hidden) == is_mounted


async def test_repeating_the_mount_point_of_an_unplugged_disk_takes_no_snapshot(server, after, unplug, tmp_path):
    await configure(server, local_mount_point=str(tmp_path / "out"))
    await after(60)
    await unplug()
    await configure(server, local_mount_point=str(tmp_path / "out"))
    await after(60)
    assert not server.core.problems.current()


async def test_two_spellings_of_a_directory_share_their_files(server, after, link):
    await configure(server, keep_latest=False, retain=1)
    await after(0)
    response = await server.call("update", f"{PATH}/config/hourly", local(link))
    assert "same destination" in response.warnings[0]
    (shared,) = await after(DAY)
    for _ in range(2):
        daily, _ = await after(3600)
        assert daily == shared
    assert not server.core.problems.current()


async def test_a_file_stays_while_it_may_be_shared_with_a_disk_that_hangs(server, after, tmp_path, monkeypatch):
    await configure(server, "other", **local(tmp_path / "other", interval="240h"))
    await configure(server, keep_latest=False)
    (first,) = await after(0)
    identity, responds = place._identity, Event()

    def hang(path):
        if path.name == "other":
            responds.wait()
        return identity(path)

    with monkeypatch.context() as patch:
        patch.setattr(place, "_identity", hang)
        patch.setattr(place, "LOOKUP_TIMEOUT_SECONDS", 0.01)
        try:
            assert first in await after(DAY)
        finally:
            responds.set()
    assert first not in await after(DAY)


async def test_a_restore_keeps_a_raised_retain_under_another_spelling(server, after, link):
    snapshot = await save(server)
    await configure(server, path_prefix=str(link), retain=5)
    await restore(server, snapshot)
    assert (await server.call("read", f"{PATH}/config/daily")).data["retain"] == 5


async def test_a_schedule_that_a_restore_brings_back_waits_before_it_prunes(server, after):
    snapshot = await save(server)
    await configure(server, retain=5, keep_latest=False)
    for _ in range(3):
        kept = await after(DAY)
    await server.call("delete", f"{PATH}/config/daily")
    await after(9 * DAY)
    await restore(server, snapshot)
    assert {*kept} < {*await after(2 * DAY - 1)}
    assert not {*kept} & {*await after(DAY)}
    assert not server.core.problems.of_kind("snapshots_kept")


async def test_a_latest_snapshot_that_is_copied_back_raises_no_alarm(server, after, tmp_path):
    await configure(server, retain=5)
    await after(0)
    await put(server, "app", "new")
    content = await asyncio.to_thread((file := tmp_path / "out" / (await after(300))[-1]).read_bytes)
    assert file.name.endswith(".latest.snap")
    assert file.name not in await after(DAY)
    await asyncio.to_thread(file.write_bytes, content)
    assert file.name in await after(DAY)
    assert not server.core.problems.current()


async def test_one_bucket_name_on_two_endpoints_is_two_destinations(server, after):
    async with serving_bucket() as first, serving_bucket() as second:
        await configure(server, "first", **in_bucket(first))
        assert not (await server.call("update", f"{PATH}/config/second", in_bucket(second))).warnings
        for _ in range(3):
            await after(3600)
        assert len(first.objects) == len(second.objects) == 1


@pytest.mark.parametrize(("first", "second", "is_same"), [
    ("nas.example", "https://NAS.example.:443/", True),
    ("", "s3.dualstack.eu-west-1.amazonaws.com", True),
    ("nas.example:9000", "nas.example:9001", False),
    ("", "nas.example", False),
])  # fmt: skip
async def test_spellings_of_an_endpoint(first, second, is_same):
    options = {"aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1", "path_prefix": "home"}
    one, other = (bucket_place(options | {"aws_s3_endpoint": endpoint}) for endpoint in (first, second))
    assert await one.is_same(other) == is_same


async def test_a_failed_lookup_does_not_hide_why_an_upload_was_rejected(server, after):
    async with serving_bucket() as bucket:
        bucket.rejected, bucket.conditions = {"HEAD"}, 400
        await configure(server, "cloud", **in_bucket(bucket))
        await after(0)
        assert "A header is not supported" in (await status(server, "cloud"))["last_snapshot_error"]
