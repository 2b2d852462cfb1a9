"""Automated snapshots to a directory or an S3 bucket, and their status and metrics."""

import asyncio
import re
import threading
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, StoreError, UnsupportedPath
from caveau.framework.storage import LEADER_ADDRESS
from caveau.server.snapshots.s3 import bucket_from_options as made
from caveau.server.snapshots.schedule_routes import ScheduleParams
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

from .bucket import KEY_ID, REGION, SECRET, Bucket, serving_bucket
from .snapshotting import KINDS, leftover_files, on_disk, put, restore, value

PATH = "sys/storage/raft/snapshot-auto"
ADVICE = {"X-Caveau-Advice": "true"}  # the response then waits for the first snapshot


@pytest.fixture
async def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Server]:
    monkeypatch.setattr("caveau.framework.trials._TIMEOUT_SECONDS", 60)  # The machine may be busy.
    async with on_disk("sqlite", tmp_path / "data") as server:
        yield server


async def configure(server: Server, name: str = "daily", **fields: Any) -> None:
    await server.call("update", f"{PATH}/config/{name}", fields)


def local(directory: Path, **fields: Any) -> dict[str, Any]:
    return {"interval": "1h", "storage_type": "local", "path_prefix": str(directory), **fields}


async def take_due_snapshots(server: Server) -> None:
    """Stop the scheduler task, which waits on the real clock, and take the snapshots that are due by the test clock."""
    schedules = server.core.schedules
    assert schedules._task is not None
    schedules._task.cancel()
    await asyncio.gather(schedules._task, return_exceptions=True)
    await schedules.take_due_snapshots()


async def status(server: Server, name: str = "daily") -> dict[str, Any]:
    response = await server.call("read", f"{PATH}/status/{name}")
    data: dict[str, Any] = response.data
    return data


async def files(folder: Path) -> list[str]:
    return await asyncio.to_thread(lambda: sorted(file.name for file in folder.iterdir()))


@pytest.mark.parametrize("kind", KINDS)
async def test_a_scheduled_snapshot_can_be_restored(kind: str, tmp_path: Path) -> None:
    async with on_disk(kind, tmp_path / "data") as server:
        await put(server, "app", "before")
        await configure(server, **local(tmp_path / "out"))
        await take_due_snapshots(server)
        (name,) = await files(tmp_path / "out")
        assert name == "vault-snapshot-20250615T150640Z.snap"
        file = tmp_path / "out" / name
        assert (await asyncio.to_thread(file.stat)).st_mode & 0o777 == 0o600
        assert not await leftover_files(tmp_path)
        await put(server, "app", "after")
        await restore(server, await asyncio.to_thread(file.read_bytes))
        assert await value(server, "app") == "before"


async def test_snapshots_are_taken_automatically(server: Server, tmp_path: Path) -> None:
    """Sealing stops the scheduler, and unsealing starts it again."""
    await configure(server, **local(tmp_path / "out"))
    await eventually(lambda: server.core.schedules.statuses["daily"].ended)
    await server.seal()
    server.clock.advance(3600)
    await server.unseal()
    await eventually(lambda: server.core.schedules.statuses["daily"].ended == server.clock.time())
    assert await files(tmp_path / "out") == ["vault-snapshot-20250615T160640Z.snap"]


async def test_the_newest_snapshots_are_retained(server: Server, tmp_path: Path) -> None:
    await configure(server, **local(tmp_path / "out", retain=2, file_prefix="a"))
    await take_due_snapshots(server)
    await asyncio.to_thread((tmp_path / "out" / "a-mine.snap").touch)
    for _ in range(3):
        server.clock.advance(3599)
        await take_due_snapshots(server)
        server.clock.advance(1)
        await take_due_snapshots(server)
    assert await files(tmp_path / "out") == [
        "a-20250615T170640Z.snap", "a-20250615T180640Z.snap", "a-mine.snap",
    ]  # fmt: skip


async def test_saving_an_unchanged_schedule_costs_no_snapshot(server: Server, tmp_path: Path) -> None:
    async def save(**fields: Any) -> list[str]:
        server.clock.advance(1)
        await configure(server, **fields)
        await take_due_snapshots(server)
        return await files(tmp_path / "out")

    first = await save(**local(tmp_path / "out"))
    await server.seal()
    await server.unseal()
    assert await save(**local(tmp_path / "out")) == await save(retain=1) == first
    requested = await save()  # the button "Take snapshot now"
    assert requested != first
    assert len(await save(retain=2)) == 2


async def test_saving_a_failing_schedule_again_retries_it(server: Server, tmp_path: Path) -> None:
    await asyncio.to_thread((tmp_path / "out").touch)
    await configure(server, **local(tmp_path / "out"))
    await take_due_snapshots(server)
    await asyncio.to_thread((tmp_path / "out").unlink)
    await configure(server, **local(tmp_path / "out"))
    await take_due_snapshots(server)
    assert len(await files(tmp_path / "out")) == 1


async def test_no_snapshot_is_deleted_until_lost_writes_are_acknowledged(server: Server, tmp_path: Path) -> None:
    await configure(server, **local(tmp_path / "out"))
    await server.core.lost_writes.raise_alarm(server.clock.time())
    for count in (1, 2):
        await take_due_snapshots(server)
        assert len(await files(tmp_path / "out")) == count
        server.clock.advance(3600)
    await server.call("delete", "sys/storage/lost-writes")
    await take_due_snapshots(server)
    assert len(await files(tmp_path / "out")) == 1


async def test_schedules_that_would_delete_each_others_snapshots_cause_a_warning(
    server: Server, tmp_path: Path
) -> None:
    async def warnings(name: str, **fields: Any) -> list[str]:
        response = await server.call("update", f"{PATH}/config/{name}", local(tmp_path / "out", **fields))
        return list(response.warnings) if response else []

    assert await warnings("hourly", retain=24) == []
    assert await warnings("hourly", retain=24) == []
    (warning,) = await warnings("daily", retain=7)
    assert warning.startswith("The schedule hourly has the same destination and file_prefix")
    assert await warnings("daily", retain=7, file_prefix="daily") == []


async def test_an_unwritable_directory_causes_a_warning(server: Server, tmp_path: Path) -> None:
    """Otherwise, operators would find out that they have no backups only when they need one."""
    await asyncio.to_thread((tmp_path / "file").write_text, "")
    response = await server.call("update", f"{PATH}/config/usb", local(tmp_path / "file" / "out"), headers=ADVICE)
    assert response is not None
    (warning,) = response.warnings
    assert warning.startswith(f"The settings were saved, but the first snapshot failed: {tmp_path}/file/out/")
    assert warning.endswith("Not a directory.")


async def test_a_store_that_was_migrated_from_postgresql_can_be_saved(server: Server, tmp_path: Path) -> None:
    """Such a store contains the address of the former leader, which is not encrypted."""
    await server.core.seal.physical.commit({LEADER_ADDRESS: b"http://127.0.0.1:8200"})
    await configure(server, **local(tmp_path / "out"))
    await take_due_snapshots(server)
    assert (await status(server))["last_snapshot_error"] == ""


@pytest.mark.parametrize("error", [-1.7e9, -86400, 400 * 86400])
async def test_no_snapshot_is_deleted_while_the_time_is_in_doubt(tmp_path: Path, error: float) -> None:
    async with on_disk("sqlite", tmp_path / "data", notices_jumps=True) as server:
        await configure(server, **local(tmp_path / "out", retain=1))
        await take_due_snapshots(server)
        first = await files(tmp_path / "out")
        await server.seal()
        server.clock.step(error)
        await server.unseal()
        await take_due_snapshots(server)
        now = await files(tmp_path / "out")
        assert (first[0] in now, len(now)) == (True, 2)


async def test_a_clock_that_was_ahead(server: Server, tmp_path: Path) -> None:
    """Once the clock is corrected, new snapshots are taken and retained."""
    server.clock.advance(400 * 86400)
    await configure(server, **local(tmp_path / "out", retain=2))
    await take_due_snapshots(server)
    server.clock.advance(3600)
    await take_due_snapshots(server)
    server.clock.advance(-400 * 86400)
    await take_due_snapshots(server)
    assert await files(tmp_path / "out") == [
        "vault-snapshot-20250615T160640Z.snap", "vault-snapshot-20260720T160640Z.snap",
    ]  # fmt: skip
    server.clock.advance(3599)
    await take_due_snapshots(server)
    server.clock.advance(1)
    await take_due_snapshots(server)
    assert await files(tmp_path / "out") == [
        "vault-snapshot-20250615T160640Z.snap", "vault-snapshot-20250615T170640Z.snap",
    ]  # fmt: skip


async def test_status_and_metrics(server: Server, tmp_path: Path) -> None:
    await configure(server, **local(tmp_path / "out"))
    await take_due_snapshots(server)
    now = "2025-06-15T15:06:40Z"
    assert await status(server) == {
        "consecutive_errors": 0,
        "last_snapshot_start": now,
        "last_snapshot_end": now,
        "last_snapshot_error": "",
        "last_snapshot_incomplete": False,
        "last_snapshot_url": f"{tmp_path}/out/vault-snapshot-20250615T150640Z.snap",
        "last_good_snapshot": now,
        "next_snapshot_start": "2025-06-15T16:06:40Z",
        "snapshot_start": "",
        "snapshot_url": "",
    }
    gauges = {key.name: amount for key, amount in server.core.metrics.all_gauges() if key.name.startswith("snapshot.")}
    assert gauges == {"snapshot.auto.last_good": server.clock.time(), "snapshot.auto.consecutive_errors": 0}


async def test_a_failed_snapshot_is_reported_and_retried(server: Server, tmp_path: Path) -> None:
    out = tmp_path / "out"
    await configure(server, **local(out))
    await take_due_snapshots(server)
    await asyncio.to_thread(lambda: ([file.unlink() for file in out.iterdir()], out.rmdir(), out.write_text("")))
    server.clock.advance(3600)
    await take_due_snapshots(server)
    server.clock.advance(300)
    await take_due_snapshots(server)
    current_status = await status(server)
    assert current_status["consecutive_errors"] == 2
    assert (
        "Not a directory" in current_status["last_snapshot_error"]
        or "File exists" in current_status["last_snapshot_error"]
    )
    assert current_status["last_good_snapshot"] == "2025-06-15T15:06:40Z"
    await asyncio.to_thread(out.unlink)
    server.clock.advance(600)
    await take_due_snapshots(server)
    current_status = await status(server)
    assert (current_status["consecutive_errors"], current_status["last_snapshot_error"]) == (0, "")


async def test_a_schedule_can_be_deleted_while_another_one_runs(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("first", "second"):
        await configure(server, name, **local(tmp_path / "out", file_prefix=name))
    await take_due_snapshots(server)
    server.clock.advance(3600)

    async def delete_the_other(*_: object) -> None:
        await server.call("delete", f"{PATH}/config/second")

    monkeypatch.setattr(server.core.schedules.writer, "_write", delete_the_other)
    await take_due_snapshots(server)
    assert (await status(server, "first"))["last_snapshot_start"] == "2025-06-15T16:06:40Z"


@pytest.mark.parametrize("steps", range(4))
async def test_the_server_can_be_sealed_right_after_a_change(server: Server, tmp_path: Path, steps: int) -> None:
    """Sealing works regardless of how many event loop steps lie between the change and the seal."""
    await configure(server, **local(tmp_path / "out"))
    schedules = server.core.schedules
    await eventually(lambda: schedules.statuses["daily"].ended)
    schedules.activate(schedules.all["daily"], schedules.statuses["daily"])
    for _ in range(steps):
        await asyncio.sleep(0)
    async with asyncio.timeout(30):
        await schedules.close()


async def test_damage_of_the_store_is_found(server: Server, tmp_path: Path) -> None:
    """A snapshot with an entry that cannot be decrypted is incomplete, and does not replace a good one."""
    await put(server, "app", "x")
    await configure(server, **local(tmp_path / "out"))
    await take_due_snapshots(server)
    (key,) = [k for k in await server.keys_stored("namespaces/root/logical/") if "/versions/" in k or "app" in k][:1]
    entry = await server.store.get(key)
    await server.store.commit({key: entry[:-1] + bytes([entry[-1] ^ 1])})
    (complete,), good = await files(tmp_path / "out"), (await status(server))["last_good_snapshot"]
    for _ in range(2):
        server.clock.advance(3600)
        await take_due_snapshots(server)
    result = await status(server)
    assert "had 1 damaged entry" in result["last_snapshot_error"]
    assert (result["last_snapshot_incomplete"], result["last_good_snapshot"]) == (True, good)
    assert await files(tmp_path / "out") == [complete, "vault-snapshot-20250615T170640Z.incomplete.snap"]
    assert (await server.call("read", "sys/health")).data["backup_failing"] is True

    await server.store.commit({key: entry})
    server.clock.advance(3600)
    await take_due_snapshots(server)
    assert await files(tmp_path / "out") == ["vault-snapshot-20250615T180640Z.snap"]
    assert "backup_failing" not in (await server.call("read", "sys/health")).data


async def test_an_empty_mount_point_gets_no_snapshot(server: Server, tmp_path: Path) -> None:
    directory = tmp_path / "stick/caveau"
    await asyncio.to_thread(directory.mkdir, parents=True)
    await configure(server, **local(directory, local_mount_point=str(directory.parent)))
    await configure(server, retain=3)
    await take_due_snapshots(server)
    assert f"no disk is mounted at {directory.parent}" in (await status(server))["last_snapshot_error"]
    assert (await server.call("read", "sys/health")).data["backup_failing"]
    assert not await files(directory)

    with pytest.raises(InvalidRequest, match="must be in local_mount_point"):
        await configure(server, path_prefix=str(tmp_path))
    await configure(server, local_mount_point="")
    await take_due_snapshots(server)
    assert await files(directory)


async def test_local_max_space_is_enforced(server: Server, tmp_path: Path) -> None:
    await configure(server, **local(tmp_path / "out", local_max_space=100))
    await take_due_snapshots(server)
    assert "above local_max_space (100 bytes)" in (await status(server))["last_snapshot_error"]
    assert not await files(tmp_path / "out")


async def test_schedules_can_be_listed_shown_and_changed(server: Server, tmp_path: Path) -> None:
    with pytest.raises(NotFound):
        await server.call("list", f"{PATH}/config")
    await configure(server, **local(tmp_path / "out"))
    await configure(server, retain=5)
    assert (await server.call("list", f"{PATH}/config")).data == {"keys": ["daily"]}
    config = {
        "interval": 3600,
        "retain": 5,
        "path_prefix": f"{tmp_path}/out",
        "file_prefix": "vault-snapshot",
        "storage_type": "local",
        "local_max_space": 0,
    }
    assert (await server.call("read", f"{PATH}/config/daily")).data == config
    await server.seal()
    await server.unseal()
    assert (await server.call("read", f"{PATH}/config/daily")).data == config
    await server.call("delete", f"{PATH}/config/daily")
    for path in ("config/daily", "status/daily"):
        with pytest.raises(NotFound):
            await server.call("read", f"{PATH}/{path}")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"interval": 59}, "interval must be at least 60 seconds"),
        ({"retain": -1}, "retain must be between 1 and"),
        ({"storage_type": "azure-blob"}, "storage_type must be local or aws-s3"),
        ({"path_prefix": "out"}, "absolute"),
        ({"path_prefix": "/a/../b"}, "without '..'"),
        ({"file_prefix": "../x"}, "file_prefix must be"),
        ({"storage_type": "aws-s3"}, "aws_s3_bucket is missing"),
        (
            {"storage_type": "aws-s3", "aws_s3_bucket": "b-b", "aws_s3_region": "eu/1"},
            "aws_s3_region is not a valid name",
        ),
        (
            {"storage_type": "aws-s3", "aws_s3_bucket": "b-b", "aws_s3_endpoint": "http://a/b?"},
            "aws_s3_endpoint must be",
        ),
        ({"storage_type": "aws-s3", "aws_s3_bucket": "b-b"}, "are required, here or in the environment"),
    ],
)
async def test_invalid_schedules_are_rejected(server: Server, fields: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        await configure(server, **local(Path("/nowhere")) | fields)
    assert not server.core.schedules.all


async def test_sudo_is_needed(server: Server, tmp_path: Path) -> None:
    await server.policy("nosudo", 'path "sys/*" { capabilities = ["create", "read", "update", "delete", "list"] }')
    token = await server.token(["nosudo"])
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{PATH}/config/daily", local(tmp_path), token)


async def test_a_store_in_memory_has_no_schedule() -> None:
    server = await Server().start()
    with pytest.raises(UnsupportedPath, match="does not support snapshots"):
        await configure(server, **local(Path("/nowhere")))


def in_bucket(bucket: Bucket, **fields: Any) -> dict[str, Any]:
    return {
        "interval": "1h", "storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": REGION,
        "aws_s3_endpoint": bucket.address, "aws_s3_disable_tls": True, "aws_s3_force_path_style": True,
        "aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET, **fields,
    }  # fmt: skip


async def test_a_throttled_bucket_with_object_lock(server: Server) -> None:
    async with serving_bucket() as bucket:
        bucket.locked, bucket.busy = True, 2
        await configure(server, **in_bucket(bucket))
        await take_due_snapshots(server)
        assert (await status(server))["last_snapshot_error"] == ""
        assert len(bucket.objects) == 1


async def test_a_404_means_that_an_object_is_deleted_unless_its_bucket_is_missing(server: Server) -> None:
    async with serving_bucket() as bucket:
        bucket.is_google = True
        destination = made(dict.fromkeys(ScheduleParams.specs, "") | in_bucket(bucket))
        assert await destination.delete(server.clock, "missing.snap")
        with pytest.raises(StoreError, match="NoSuchBucket"):
            await replace(destination, name="other").delete(server.clock, "missing.snap")


async def test_the_stored_secret_is_not_used_for_another_bucket_service(server: Server) -> None:
    async with serving_bucket() as bucket:
        await configure(server, **in_bucket(bucket))
        with pytest.raises(InvalidRequest, match="provide aws_secret_access_key again"):
            await configure(server, aws_s3_endpoint="s3.example.com")
        await configure(server, retain=2)


@pytest.mark.parametrize(
    ("retain", "error"), [(1, "stored, but old ones could not be deleted: .*AccessDenied"), (0, "")]
)
async def test_a_bucket_that_may_only_be_written_to(server: Server, retain: int, error: str) -> None:
    async with serving_bucket() as bucket:
        bucket.denied = {"HEAD", "GET", "DELETE"}
        await configure(server, **in_bucket(bucket, retain=retain))
        for _ in range(2):
            await take_due_snapshots(server)
            current_status = await status(server)
            assert re.match(error, current_status["last_snapshot_error"].removeprefix("the snapshot is "))
            assert (current_status["consecutive_errors"], current_status["last_good_snapshot"]) == (
                0,
                current_status["last_snapshot_end"],
            )
            server.clock.advance(600)  # Long enough for a failed snapshot to be retried.
        assert len(bucket.objects) == 1
        if retain:
            await appears(server.core, "cleanup", "old snapshots")
            bucket.denied = set()
            server.clock.advance(86400)
            await take_due_snapshots(server)
        await clears(server.core, "cleanup")


@pytest.mark.parametrize(
    ("name", "options", "path_style"),
    [("backups", {}, False), ("my.backups", {}, True), ("my.backups", {"aws_s3_disable_tls": True}, False)],
)
def test_bucket_names_with_dots_use_path_style_with_tls(name: str, options: dict[str, Any], path_style: bool) -> None:
    params = dict.fromkeys(ScheduleParams.specs, "") | {"aws_s3_bucket": name, "aws_access_key_id": KEY_ID}
    assert made(params | {"aws_secret_access_key": SECRET} | options).path_style is path_style


@pytest.fixture
def pod_identity(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Serve the container credentials of a pod's role. Yield the list of the accepted tokens, which is empty."""
    tokens: list[str] = []

    def handle(request: Any, body: bytes) -> object:
        if request.headers["Authorization"] not in tokens:
            raise ErrorResponse(403, {"message": "no such role"})
        return {"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "session"}

    with serve_json(handle) as address:
        monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"http://{address}/v1/credentials")
        monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", "of the pod")
        yield tokens


async def test_into_a_bucket_with_the_role_of_the_pod(server: Server, pod_identity: list[str]) -> None:
    async with serving_bucket() as bucket:
        await configure(server, **in_bucket(bucket, aws_access_key_id="", aws_secret_access_key=""))
        await take_due_snapshots(server)
        assert "rejected the credentials request with status 403" in (await status(server))["last_snapshot_error"]
        pod_identity.append("of the pod")
        server.clock.advance(3600)
        await take_due_snapshots(server)
        assert (await status(server))["last_snapshot_error"] == ""
        assert bucket.headers["x-amz-security-token"] == "session"


@pytest.mark.slow
async def test_into_a_bucket(server: Server) -> None:
    async with serving_bucket() as bucket:
        fields = in_bucket(bucket, path_prefix="vault/a b/", retain=3, aws_s3_server_side_encryption=True)
        await put(server, "app", "before")
        await configure(server, **fields)
        bucket.objects["vault/a b/vault-snapshot-other"] = b""
        for _ in range(5):
            await take_due_snapshots(server)
            server.clock.advance(3600)
        current_status = await status(server)
        assert current_status["last_snapshot_error"] == ""
        assert current_status["last_snapshot_url"] == "s3://backups/vault/a b/vault-snapshot-20250615T190640Z.snap"
        assert sorted(bucket.objects) == [
            "vault/a b/vault-snapshot-20250615T170640Z.snap",
            "vault/a b/vault-snapshot-20250615T180640Z.snap",
            "vault/a b/vault-snapshot-20250615T190640Z.snap",
            "vault/a b/vault-snapshot-other",
        ]
        assert bucket.headers["x-amz-server-side-encryption"] == "AES256"
        config = (await server.call("read", f"{PATH}/config/daily")).data
        assert not set(config) & {"aws_access_key_id", "aws_secret_access_key", "aws_session_token"}
        await put(server, "app", "after")
        await restore(server, bucket.objects["vault/a b/vault-snapshot-20250615T190640Z.snap"])
        assert await value(server, "app") == "before"

        bucket.full = True
        await configure(server, **fields)
        await take_due_snapshots(server)
        assert "HTTP 507: XMinioStorageFull: Storage backend" in (await status(server))["last_snapshot_error"]
        await configure(server, aws_secret_access_key="wrong")
        await take_due_snapshots(server)
        current_status = await status(server)
        assert "HTTP 403: SignatureDoesNotMatch" in current_status["last_snapshot_error"]
        assert "wrong" not in current_status["last_snapshot_error"]


async def test_the_server_can_be_sealed_while_a_snapshot_is_being_read(server: Server, tmp_path: Path, monkeypatch):
    reading, go_on, closed = threading.Event(), threading.Event(), threading.Event()

    def slow_pieces(*_: Any) -> Iterator[bytes]:
        try:
            reading.set()
            go_on.wait(60)
            yield b"piece"
        finally:
            closed.set()

    monkeypatch.setattr("caveau.server.snapshots.state_copy.archive_chunks", slow_pieces)
    await configure(server, **local(tmp_path / "out"))
    assert await asyncio.to_thread(reading.wait, 30)
    try:
        async with asyncio.timeout(30):
            await server.core.seal.seal()
    finally:
        go_on.set()
    assert server.core.sealed
    assert await asyncio.to_thread(closed.wait, 30)


@pytest.mark.parametrize(("fields", "warning"), [
    ({"aws_secret_access_key": f"{SECRET}\r\n", "aws_access_key_id": f" {KEY_ID}\n"}, ""),
    ({"aws_s3_force_path_style": False}, ""),
    ({"aws_secret_access_key": "wrong"}, "SignatureDoesNotMatch"),
    ({"aws_s3_bucket": "typo"}, "NoSuchBucket"),
    ({"aws_s3_disable_tls": False}, "must start with http://"),
])  # fmt: skip
async def test_a_bucket_works_when_it_is_saved_or_the_response_says_why(
    server: Server, fields: dict[str, Any], warning: str
) -> None:
    async with serving_bucket() as bucket:
        response = await server.call("update", f"{PATH}/config/daily", in_bucket(bucket, **fields), headers=ADVICE)
    assert warning in "".join(response.warnings)
    assert (len(bucket.objects), len(response.warnings)) == ((0, 1) if warning else (1, 0))


async def test_a_secret_key_can_end_with_a_space(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(f"{serving_bucket.__module__}.SECRET", "pass phrase ")
    async with serving_bucket() as bucket:
        fields = in_bucket(bucket, aws_secret_access_key="pass phrase \n")
        await server.call("update", f"{PATH}/config/daily", fields, headers=ADVICE)
    assert bucket.objects
