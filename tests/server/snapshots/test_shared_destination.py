"""Two servers that give their snapshots the same name, because they take them in the same second."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from caveau.common.clock import SystemClock
from caveau.common.errors import StoreError
from caveau.server.snapshots.errors import NameTaken
from caveau.server.snapshots.s3 import bucket_from_options
from caveau.tests.server.interleaving import run_after

from .bucket import serving_bucket
from .snapshotting import on_disk
from .test_schedule import configure, in_bucket, local, status, take_due_snapshots

NAME = "vault-snapshot-20250615T150640Z.snap"


@asynccontextmanager
async def scheduled(directory, settings):
    """Yield a server whose first snapshot is due."""
    async with on_disk("sqlite", directory) as server:
        await take_due_snapshots(server)
        await configure(server, **settings)
        yield server


async def error_after(server, seconds):
    server.clock.advance(seconds)
    await take_due_snapshots(server)
    return (await status(server))["last_snapshot_error"]


async def test_a_file_that_appears_during_a_snapshot_is_neither_replaced_nor_pruned(tmp_path, monkeypatch):
    settings, file = local(tmp_path / "out"), tmp_path / "out" / NAME
    async with scheduled(tmp_path / "a", settings) as slow, scheduled(tmp_path / "b", settings) as fast:
        stored = []

        async def overtake():
            await take_due_snapshots(fast)
            stored.append(await asyncio.to_thread(file.read_bytes))

        run_after(monkeypatch, slow.core.snapshots, "save", overtake)
        assert "belongs to another server" in await error_after(slow, 0)
        assert not await error_after(slow, 600)
        assert [await asyncio.to_thread(file.read_bytes)] == stored


async def test_the_name_of_a_snapshot_that_was_never_sent_is_not_pruned(tmp_path, monkeypatch):
    async with serving_bucket() as bucket, scheduled(tmp_path, in_bucket(bucket, path_prefix="", retain=1)) as server:

        async def fail():
            raise StoreError("the disk is full")

        bucket.readable, bucket.objects[NAME] = False, b"theirs"
        run_after(monkeypatch, server.core.snapshots, "save", fail)
        assert "the disk is full" in await error_after(server, 0)
        assert not await error_after(server, 600)
        assert NAME in bucket.objects


async def test_a_file_that_another_server_is_still_writing_is_left_alone(tmp_path):
    partial = tmp_path / f".{NAME}.part"
    await asyncio.to_thread(partial.write_text, "half")
    async with scheduled(tmp_path / "a", local(tmp_path)) as server:
        assert "belongs to another server" in await error_after(server, 0)
    assert await asyncio.to_thread(partial.read_text) == "half"


@pytest.mark.parametrize("is_readable", [True, False])
async def test_an_object_that_appears_during_an_upload_is_neither_replaced_nor_pruned(tmp_path, is_readable):
    async with serving_bucket() as bucket, scheduled(tmp_path, in_bucket(bucket, path_prefix="", retain=1)) as server:
        bucket.readable, bucket.before_upload = is_readable, lambda: bucket.objects.setdefault(NAME, b"theirs")
        assert "belongs to another server" in await error_after(server, 0)
        assert not await error_after(server, 600)
        assert (bucket.objects[NAME], len(bucket.objects)) == (b"theirs", 2)


@pytest.mark.parametrize("conditions", ["ignored", 400, 501])
async def test_a_service_without_conditional_writes_still_works(tmp_path, conditions):
    async with serving_bucket() as bucket:
        bucket.conditions, settings = conditions, in_bucket(bucket, path_prefix="", retain=1)
        async with scheduled(tmp_path / "a", settings) as first, scheduled(tmp_path / "b", settings) as second:
            assert not await error_after(first, 0)
            assert "belongs to another server" in await error_after(second, 0)
            assert not await error_after(second, 600)
            # Such a service cannot stop an upload that has already begun, but its result is not ours to delete.
            bucket.objects[NAME] = bucket.objects[max(bucket.objects)]
            assert not await error_after(first, 86400)
            assert NAME in bucket.objects


@pytest.mark.parametrize("loss", ["lost_responses", "disconnects"])
@pytest.mark.parametrize(("has_kms", "is_readable"), [(True, True), (False, False)])
async def test_an_upload_whose_response_is_lost_is_recognized_and_pruned(tmp_path, loss, has_kms, is_readable):
    async with serving_bucket() as bucket:
        settings = in_bucket(bucket, path_prefix="", retain=1, aws_s3_enable_kms=has_kms)
        async with scheduled(tmp_path, settings) as server:
            bucket.readable = is_readable
            setattr(bucket, loss, 1)
            assert not await error_after(server, 0)
            assert list(bucket.objects) == [NAME]
            assert not await error_after(server, 3600)
            assert NAME not in bucket.objects


@pytest.mark.parametrize(("has_kms", "is_listable"), [(True, True), (False, False)])
async def test_an_upload_that_cannot_be_recognized_is_reported_as_such_and_kept(tmp_path, has_kms, is_listable):
    async with serving_bucket() as bucket, scheduled(tmp_path, in_bucket(bucket, path_prefix="", retain=1)) as server:
        bucket.kms, bucket.listable, bucket.readable, bucket.lost_responses = has_kms, is_listable, False, 1
        assert "cannot tell" in await error_after(server, 0)
        bucket.listable = True
        assert not await error_after(server, 600)
        assert NAME in bucket.objects


async def upload(bucket, file, content):
    await asyncio.to_thread(file.write_bytes, content)
    options = dict.fromkeys(
        ("path_prefix", "aws_session_token", "aws_s3_enable_kms", "aws_s3_server_side_encryption"), ""
    )
    await bucket_from_options(options | in_bucket(bucket)).put(SystemClock(), NAME, file, replace=False)


@pytest.mark.parametrize(("is_readable", "message"), [(True, "belongs to another server"), (False, "cannot tell")])
async def test_a_closed_connection_hides_no_conflict_with_an_object_of_the_same_size(tmp_path, is_readable, message):
    async with serving_bucket() as bucket:
        bucket.kms, bucket.readable = True, is_readable
        await upload(bucket, tmp_path / "file", b"theirs")
        theirs = {NAME: bucket.objects.pop(NAME)}
        bucket.disconnects, bucket.before_upload = 1, lambda: bucket.objects.update(theirs)
        with pytest.raises(NameTaken, match=message):
            await upload(bucket, tmp_path / "file", b"my own")
        assert bucket.objects == theirs


async def test_a_failed_lookup_does_not_make_another_servers_object_our_own(tmp_path):
    async with serving_bucket() as bucket, scheduled(tmp_path, in_bucket(bucket, path_prefix="", retain=1)) as server:
        bucket.objects[NAME], bucket.readable, bucket.rejected = b"theirs", False, {"HEAD"}
        assert await error_after(server, 0)
        bucket.rejected = set()
        for _ in range(3):
            assert not await error_after(server, 3600)
        assert bucket.objects[NAME] == b"theirs"


async def test_an_outage_is_no_reason_to_upload_without_the_condition(tmp_path):
    async with serving_bucket() as bucket:
        bucket.objects[NAME], bucket.listable, bucket.rejected, bucket.conditions = b"theirs", False, {"HEAD"}, 400
        with pytest.raises(StoreError):
            await upload(bucket, tmp_path / "file", b"my own")
        assert bucket.objects == {NAME: b"theirs"}


async def test_the_listing_protects_an_unreadable_object_if_conditions_are_ignored(tmp_path):
    async with serving_bucket() as bucket:
        bucket.readable, bucket.conditions, bucket.objects[NAME] = False, "ignored", b"theirs"
        with pytest.raises(NameTaken, match="belongs to another server"):
            await upload(bucket, tmp_path / "file", b"my own")
        assert bucket.objects == {NAME: b"theirs"}


@pytest.mark.parametrize("service", [{"accepts_metadata": False}, {"conditions": 501, "disconnects": 1}])
async def test_a_service_that_rejects_conditions_or_metadata_gets_a_plain_upload(tmp_path, service):
    async with serving_bucket() as bucket:
        vars(bucket).update(service, readable=False, listable=False)
        await upload(bucket, tmp_path / "file", b"my own")
        assert bucket.objects == {NAME: b"my own"}
