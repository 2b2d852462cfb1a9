"""The snapshot that a schedule takes soon after a change, and what pruning leaves alone."""

import asyncio
import os

import pytest
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.seal.init import initialize
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.identity.machines.test_reports import report
from caveau.tests.server.identity.machines.test_routes import add, redeem, session

from .bucket import serving_bucket
from .snapshotting import KINDS, on_disk, put, value
from .test_schedule import configure, files, in_bucket, local, status, take_due_snapshots

DAY = 86400


@pytest.fixture
async def server(request, tmp_path):
    async with on_disk(getattr(request, "param", "sqlite"), tmp_path / "data") as server:
        await configure(server, **local(tmp_path / "out", interval=DAY, retain=2, keep_latest=True))
        await take_due_snapshots(server)
        yield server


@pytest.fixture
def after(server, tmp_path):
    async def files_after(seconds):
        await take_due_snapshots(server)
        server.clock.advance(seconds)
        await take_due_snapshots(server)
        return await files(tmp_path / "out")

    return files_after


@pytest.fixture
def mounted(monkeypatch, tmp_path):
    """The mount points, to which a test without root cannot add a real one."""
    points = {tmp_path}
    monkeypatch.setattr("caveau.server.snapshots.target.is_mount_point", points.__contains__)
    return points


async def restore(server, file):
    await server.call("update", "sys/storage/raft/scheduled-snapshots/restore", {"schedule": "daily", "file": file})


@pytest.mark.parametrize("server", KINDS, indirect=True)
async def test_a_change_is_saved_within_minutes_without_displacing_a_daily_snapshot(server, after):
    daily = await after(DAY)
    for text in ("first", "second"):
        before = await after(0)
        await put(server, "app", text)
        assert await after(299) == before
        *kept, latest = await after(1)
        assert (kept, (await status(server))["latest_snapshot_file"]) == (daily, latest)
    assert await after(3600) == [*daily, latest]
    await put(server, "app", "oops")
    await restore(server, latest)
    assert await value(server, "app") == "second"


async def test_the_next_daily_snapshot_replaces_it(server, after):
    await put(server, "app", "new")
    _, latest = await after(300)
    assert latest not in await after(DAY)


async def test_a_larger_snapshot_has_a_longer_pause(server, after):
    await put(server, "large", os.urandom(256 << 10).hex())
    before = await after(300)
    await put(server, "app", "new")
    assert await after(850) == before
    assert await after(150) != before


async def test_it_is_off_unless_the_schedule_asks_for_it(server, after):
    await configure(server, keep_latest=False)
    before = await after(0)
    await put(server, "app", "new")
    assert await after(3600) == before


async def test_logins_and_renewals_are_no_change_but_a_removed_credential_is(server, after):
    role = "auth/approle/role/nas"
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", role, {"secret_id_num_uses": 9})
    secret = {"secret_id": (await server.call("update", f"{role}/secret-id")).data["secret_id"]}
    credentials = secret | (await server.call("read", f"{role}/role-id")).data
    before = await after(300)
    token = (await server.call("update", "auth/approle/login", credentials, token="")).auth["client_token"]
    for path in ("renew-self", "revoke-self"):
        assert await after(300) == before
        await server.call("update", f"auth/token/{path}", token=token)
    assert await after(300) == before
    await server.call("update", f"{role}/secret-id/destroy", secret)
    assert await after(300) != before


async def test_a_machines_report_is_no_change(server, after):
    await server.call("update", "sys/config/address", {"address": "https://pi:8200"})
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await put(server, "nas/app", "new")
    credentials = await redeem(server, await add(server, grants={"kv-v2/nas/": "reader"}))
    before = await after(300)
    await report(server, await session(server, credentials), {"kv-v2/nas/app": 1})
    assert await after(300) == before


async def test_it_is_replaced_in_a_bucket_and_restored_from_there(server, after):
    async with serving_bucket() as bucket:
        await configure(server, **in_bucket(bucket, interval=DAY, path_prefix=""))
        await after(0)
        for text in ("first", "second"):
            await put(server, "app", text)
            await after(300)
        _, latest = bucket.objects
        await put(server, "app", "oops")
        await restore(server, latest)
        assert await value(server, "app") == "second"
        await after(DAY)
        assert (await status(server))["last_snapshot_error"] == ""


async def test_a_new_encryption_key_is_a_change(server, after):
    await server.call("update", "sys/rotate")
    assert len(await after(300)) == 2


async def test_new_recovery_shares_are_a_change(tmp_path):
    async with on_disk("sqlite", tmp_path / "data", start=False) as server:
        seal = SealGroup({"static": StaticSeal("a", {"a": bytes(32)})})
        server.core = Core(ServerConfig(), server.store, seal, clock=server.clock)
        keys = await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1)
        server.root = keys["root_token"]
        await configure(server, **local(tmp_path / "out", keep_latest=True))
        await take_due_snapshots(server)
        rekey = await server.call("update", "sys/rekey-recovery-key/init", {"secret_shares": 1, "secret_threshold": 1})
        share = {"nonce": rekey.data["nonce"], "key": keys["recovery_keys"][0]}
        await server.call("update", "sys/rekey-recovery-key/update", share)
        server.clock.advance(300)
        await take_due_snapshots(server)
        assert len(await files(tmp_path / "out")) == 2


async def test_a_change_from_before_a_restart_is_saved(server, after):
    await put(server, "app", "new")
    await server.seal()
    await server.unseal()
    assert len(await after(300)) == 2


@pytest.mark.parametrize("retain", [1, 2])
async def test_restoring_an_older_snapshot_keeps_the_latest_one_as_long_as_a_daily_one(server, after, retain):
    await configure(server, retain=retain)
    await after(0)
    await put(server, "app", "only copy")
    daily, latest = await after(300)
    server.clock.advance(1)
    await restore(server, daily)
    await after(0)
    await put(server, "app", "other")
    assert latest in await after(300)
    assert latest in await after((retain - 1) * DAY)
    assert latest not in await after(DAY)


async def test_it_is_not_replaced_after_lost_writes(server, after):
    await put(server, "app", "only copy")
    before = await after(300)
    await server.core.lost_writes.raise_alarm(server.clock.time())
    await put(server, "app", "other")
    assert await after(300) == before
    assert {*before} < {*await after(DAY)}


async def test_a_failure_is_reported_and_retried(server, after, mounted, tmp_path):
    await configure(server, local_mount_point=str(tmp_path))
    await after(0)
    mounted.clear()
    await put(server, "app", "new")
    await after(300)
    assert "no disk is mounted" in (await status(server))["last_snapshot_error"]
    assert (await server.call("read", "sys/problems")).data["problems"]
    mounted.add(tmp_path)
    assert len(await after(600)) == 2
    assert not (await server.call("read", "sys/problems")).data["problems"]


async def test_a_disk_has_time_to_be_mounted_after_a_start(server, after, mounted, tmp_path):
    await configure(server, local_mount_point=str(tmp_path))
    await after(0)
    await server.seal()
    mounted.clear()
    server.clock.advance(DAY)
    await server.unseal()
    await after(60)
    assert (await status(server))["consecutive_errors"] == 0
    mounted.add(tmp_path)
    assert len(await after(5)) == 2


@pytest.mark.parametrize("is_mounted", [True, False])
async def test_an_overdue_snapshot_waits_only_for_a_missing_disk_and_not_for_long(
    server, after, mounted, tmp_path, is_mounted
):
    await configure(server, local_mount_point=str(tmp_path))
    before = await after(0)
    await server.seal()
    if not is_mounted:
        mounted.clear()
    server.clock.advance(DAY)
    await server.unseal()
    assert (await after(0) != before) == is_mounted
    await after(90)
    assert ("no disk is mounted" in (await status(server))["last_snapshot_error"]) != is_mounted


async def test_two_servers_on_one_disk_prune_only_their_own_snapshots(after, mounted, tmp_path):
    (first,) = await after(0)
    async with on_disk("sqlite", tmp_path / "other") as other:
        for _ in range(2):
            other.clock.advance(3600)
            await configure(other, **local(tmp_path / "out", retain=1, local_mount_point=str(tmp_path)))
            await take_due_snapshots(other)
    assert await files(tmp_path / "out") == [first, "vault-snapshot-20250615T170640Z.snap"]


async def test_a_snapshot_can_be_read_to_its_end_while_it_is_pruned(after, tmp_path):
    old, content = tmp_path / "out" / (await after(DAY))[0], bytes(5 << 20)
    await asyncio.to_thread(old.write_bytes, content)
    with await asyncio.to_thread(old.open, "rb") as reader:
        assert old.name not in await after(DAY)
        assert len(await asyncio.to_thread(reader.read)) == len(content)
