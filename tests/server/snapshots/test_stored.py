"""Listing and restoring the snapshots that schedules have stored."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    PermissionDenied,
)
from caveau.server.snapshots.s3 import Bucket
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server

from .bucket import KEY_ID, REGION, SECRET, serving_bucket
from .snapshotting import KINDS, on_disk, put, value
from .test_schedule import configure, local, take_due_snapshots

STORED = "sys/storage/raft/scheduled-snapshots"


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    """A server whose schedule ``daily`` has one snapshot in ``out``. The secret ``app`` has changed since."""
    async with on_disk("sqlite", tmp_path / "data") as server:
        await put(server, "app", "before")
        await configure(server, **local(tmp_path / "out"))
        await take_due_snapshots(server)
        await put(server, "app", "after")
        yield server


async def listing(server: Server, token: str | None = None) -> list[dict[str, Any]]:
    return (await server.call("read", STORED, token=token)).data["snapshots"]


async def restore(server: Server, file: str, token: str | None = None, schedule: str = "daily", **fields: Any) -> None:
    await server.call("update", f"{STORED}/restore", {"schedule": schedule, "file": file, **fields}, token=token)


async def token_with(server: Server, rules: str) -> str:
    await server.policy("restorer", rules)
    return await server.token(["restorer"])


def in_bucket(address: str) -> dict[str, Any]:
    return {
        "interval": "1h", "storage_type": "aws-s3", "path_prefix": "home", "aws_s3_bucket": "backups",
        "aws_s3_region": REGION, "aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET,
        "aws_s3_endpoint": address, "aws_s3_force_path_style": True, "aws_s3_disable_tls": True,
    }  # fmt: skip


UPLOAD_RULE = 'path "sys/storage/raft/snapshot" { capabilities = ["update"] }\n'
STORED_RULE = f'path "{STORED}*" {{ capabilities = ["read", "update", "sudo"] }}\n'
RESTORE_RULES = UPLOAD_RULE + STORED_RULE


@pytest.mark.parametrize("kind", KINDS)
async def test_any_listed_snapshot_can_be_restored(kind: str, tmp_path: Path) -> None:
    async with on_disk(kind, tmp_path / "data") as server:
        await configure(server, **local(tmp_path / "out", retain=5))
        for version in ("first", "second", "third"):
            await put(server, "app", version)
            await take_due_snapshots(server)
            server.clock.advance(3600)
        snapshots = await listing(server)
        assert [(item["schedule"], item["incomplete"]) for item in snapshots] == [("daily", False)] * 3
        await restore(server, snapshots[2]["file"])  # The list is sorted newest first.
        assert await value(server, "app") == "first"


async def test_a_snapshot_in_s3_can_be_restored(server: Server) -> None:
    async with serving_bucket() as bucket:
        await configure(server, "remote", **in_bucket(bucket.address))
        await take_due_snapshots(server)
        await put(server, "app", "later")
        (snapshot,) = [item for item in await listing(server) if item["schedule"] == "remote"]
        await restore(server, snapshot["file"], schedule="remote")
        await take_due_snapshots(server)  # The restore has restarted the scheduler, which needs the bucket.
    assert await value(server, "app") == "after"


async def test_the_documented_permissions_are_sufficient(server: Server) -> None:
    token = await token_with(server, RESTORE_RULES)
    (snapshot,) = await listing(server, token)
    await restore(server, snapshot["file"], token)
    assert await value(server, "app") == "before"


@pytest.mark.parametrize(
    "rules",
    [
        UPLOAD_RULE,
        'path "sys/storage/raft/snapshot*" { capabilities = ["create", "read", "list", "update", "sudo"] }',
        'path "sys/storage/raft/*" { capabilities = ["create", "read", "list", "update"] }',
    ],
)
async def test_other_tokens_can_neither_list_nor_restore(server: Server, rules: str) -> None:
    (snapshot,) = await listing(server)
    token = await token_with(server, rules)
    with pytest.raises(PermissionDenied):
        await listing(server, token)
    for schedule in ("daily", "unknown"):
        with pytest.raises(PermissionDenied):
            await restore(server, snapshot["file"], token, schedule)
    assert await value(server, "app") == "after"


@pytest.mark.parametrize(
    "upload_rule",
    [
        'capabilities = ["deny"]',
        'capabilities = ["update"]\ncontrol_group = { factor "two" { identity { group_names = ["g"] } } }',
    ],
)
async def test_restrictions_on_uploads_also_prevent_the_restore(server: Server, upload_rule: str) -> None:
    token = await token_with(server, STORED_RULE + f'path "sys/storage/raft/snapshot" {{ {upload_rule} }}')
    (snapshot,) = await listing(server, token)
    with pytest.raises(PermissionDenied):
        await restore(server, snapshot["file"], token)
    assert await value(server, "app") == "after"


@pytest.mark.parametrize("remaining_rule", [UPLOAD_RULE, STORED_RULE])
async def test_access_that_is_revoked_during_the_download_stays_revoked(
    server: Server, monkeypatch: pytest.MonkeyPatch, remaining_rule: str
) -> None:
    token, download = await token_with(server, RESTORE_RULES), Bucket.get

    async def download_and_revoke(*arguments: Any) -> AsyncIterator[bytes]:
        async for chunk in download(*arguments):
            yield chunk
        await server.policy("restorer", remaining_rule)

    monkeypatch.setattr(Bucket, "get", download_and_revoke)
    async with serving_bucket() as bucket:
        await configure(server, "remote", **in_bucket(bucket.address))
        await take_due_snapshots(server)
        await put(server, "app", "later")
        (snapshot,) = [item for item in await listing(server) if item["schedule"] == "remote"]
        with pytest.raises(PermissionDenied):
            await restore(server, snapshot["file"], token, "remote")
    assert await value(server, "app") == "later"


async def test_only_the_files_of_the_schedule_are_read(server: Server, tmp_path: Path) -> None:
    (snapshot,) = await listing(server)
    name, out = snapshot["file"], tmp_path / "out"
    link, other_prefix = "vault-snapshot-20200101T000000Z.snap", "other-20200101T000000Z.snap"
    no_date = "vault-snapshot-20209999T000000Z.snap"

    def add_valid_snapshots() -> None:
        for copy in (tmp_path / name, out / other_prefix, out / no_date):
            shutil.copy(out / name, copy)
        (out / link).symlink_to(tmp_path / name)

    await asyncio.to_thread(add_valid_snapshots)
    assert await listing(server) == [snapshot]
    for file in (f"../{name}", str(tmp_path / name), f"./{name}", f"{name}\n", link, other_prefix, no_date, ""):
        with pytest.raises(NotFound, match="has no snapshot named"):
            await restore(server, file)
    with pytest.raises(InvalidRequest, match="no snapshot schedule named"):
        await restore(server, name, schedule="weekly")
    assert await value(server, "app") == "after"


async def test_a_damaged_file_changes_nothing(server: Server, tmp_path: Path) -> None:
    (snapshot,) = await listing(server)
    file = tmp_path / "out" / snapshot["file"]
    await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes()[:-200]))
    with pytest.raises(InvalidRequest):
        await restore(server, snapshot["file"])
    assert await value(server, "app") == "after"


async def test_an_incomplete_snapshot_needs_an_explicit_flag(server: Server) -> None:
    await put(server, "wifi", "lost")
    await damage(server, "wifi/1")
    server.clock.advance(3600)
    await take_due_snapshots(server)
    await put(server, "app", "later")
    newest = (await listing(server))[0]
    assert newest["incomplete"]
    with pytest.raises(InvalidRequest, match="incomplete"):
        await restore(server, newest["file"])
    constrained = await token_with(
        server,
        STORED_RULE + 'path "sys/storage/raft/snapshot" { capabilities = ["update"], denied_parameters = {"*" = []} }',
    )
    with pytest.raises(PermissionDenied):
        await restore(server, newest["file"], constrained, allow_incomplete=True)
    assert await value(server, "app") == "later"
    await restore(server, newest["file"], allow_incomplete=True)
    assert await value(server, "app") == "after"


async def test_an_unreadable_destination_does_not_hide_the_other_snapshots(server: Server, tmp_path: Path) -> None:
    await configure(server, "usb", **local(tmp_path / "usb"))
    await asyncio.to_thread(shutil.rmtree, tmp_path / "usb", ignore_errors=True)
    response = await server.call("read", STORED)
    assert [item["schedule"] for item in response.data["snapshots"]] == ["daily"]
    assert "The snapshots of the schedule usb cannot be listed" in response.warnings[0]


async def test_a_truncated_list_of_snapshots_has_a_warning(server, monkeypatch):
    monkeypatch.setattr("caveau.server.snapshots.stored_routes._MAX_LISTED_SNAPSHOTS", 0)
    assert "Only the newest" in (await server.call("read", STORED)).warnings[0]


async def test_a_restore_needs_a_snapshot(server):
    with pytest.raises(InvalidRequest, match="must be a snapshot"):
        await server.call("update", "sys/storage/raft/snapshot")
