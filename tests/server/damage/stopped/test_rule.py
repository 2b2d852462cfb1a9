"""What comes from the snapshot, what needs consent, and when a repair changes nothing."""

import asyncio
import shutil
from contextlib import nullcontext
from dataclasses import replace

import pytest
from caveau.common.errors import StorageDamaged
from caveau.server.damage.stopped.outcome import RepairResult, format_sections
from caveau.server.damage.stopped.run import Declined
from caveau.server.identity.credentials.kinds import KINDS
from caveau.server.mounts.layout import MACHINE_CERTIFICATES
from caveau.storage.damage.alarm import Alarm
from caveau.storage.encryption.barrier import KEYRING
from caveau.storage.location import Location
from caveau.tests.storage.damage.stores import contents, overwrite, write_raft, write_sqlite

from .conftest import snapshot_of
from .contract import generate_root_token
from .test_run import both_kinds, read_secret, zero_page_of


def destroy(location, history, *suffixes):
    for suffix in suffixes:
        while (value := history.entries[history.key(suffix)]) in location.database.read_bytes():
            overwrite(location.database, value, b"\x55" * len(value))


def state_after(history, count):
    entries = {key: value for batch in history.batches[:count] for key, value in batch.items()}
    return {key: value for key, value in entries.items() if value is not None}


@both_kinds
def test_without_consent_nothing_is_changed(history, files, kind):
    location, reports = files(kind), []
    destroy(location, history, "/policy/kept", "/030")
    before = contents(location.directory)
    with pytest.raises(Declined, match="-allow-older"):
        history.repair(location, snapshot=history.snapshot, allow_older=None, show_report=reports.append)
    assert contents(location.directory) == before
    assert reports[0].needs_consent == {history.key("/policy/kept")}
    assert "an MFA requirement:\n  policy kept" in format_sections(reports[0])

    history.repair(location, snapshot=history.snapshot, allow_older=None, confirm_older=lambda: True)
    assert history.stored(location) == history.entries
    assert Alarm.load(location) is not None


def test_a_secret_needs_no_consent_and_a_deleted_one_outside_the_damage_stays_deleted(history, tmp_path):
    deleted = history.key("/100")
    location = replace(history, batches=[*history.batches, {deleted: None}]).write("sqlite", tmp_path / "data")
    zero_page_of(location, history.entries[history.key("/030")])
    outcome = history.repair(location, snapshot=history.snapshot, allow_older=None)
    assert "kv/030" in dict(outcome.sections())[RepairResult.OLDER]
    assert history.stored(location) == {key: value for key, value in history.entries.items() if key != deleted}


def test_without_older_entries_the_owner_gets_only_those_that_unsealing_needs(history, files):
    location, salt, policy = files("sqlite"), history.key("/token/salt"), history.key("/policy/kept")
    destroy(location, history, salt, policy)
    outcome = history.repair(location, snapshot=history.snapshot, allow_older=False)
    assert (outcome.results, outcome.needs_consent) == ({salt: RepairResult.OLDER, policy: RepairResult.LOST}, {salt})
    assert history.run(location, lambda server: read_secret(server, "kv/changed")) == {"value": "new"}


@pytest.mark.parametrize(
    ("key", "is_worth_keeping"),
    [("core/snapshots/status/daily", False), ("core/clock", False), ("namespaces/root/logical/x/v1/new", True)],
)
def test_the_servers_own_bookkeeping_is_no_reason_to_lose_a_token(history, files, tmp_path, key, is_worth_keeping):
    async def encrypt(server):
        await server.call("update", "kv/counted", {"value": "1"})
        await server.core.seal.barrier.store_encryptions()
        return {key: server.core.seal.barrier.encrypt(key, b"{}"), KEYRING: await server.store.get(KEYRING)}

    later = history.run(files("sqlite"), encrypt)
    assert later[KEYRING] != history.entries[KEYRING]
    location = replace(history, batches=[history.entries | later]).write("sqlite", tmp_path / "damaged")
    destroy(location, history, next(key for key in history.entries if "/token/id/" in key))
    with nullcontext() if is_worth_keeping else pytest.raises(Declined, match="would keep nothing newer"):
        history.repair(location, snapshot=snapshot_of(tmp_path, history.entries))


@pytest.mark.parametrize("folder", [kind.folder for kind in KINDS if kind.folder not in ("", MACHINE_CERTIFICATES)])
def test_no_kind_of_token_comes_from_a_snapshot(history, files, tmp_path, folder):
    key = f"namespaces/root/{folder}revoked"

    async def encrypt(server):
        return server.core.seal.barrier.encrypt(key, b"old")

    snapshot = snapshot_of(tmp_path, {key: (old := history.run(files("sqlite"), encrypt))})
    location = replace(history, batches=[history.entries | {key: bytes(60)}]).write("sqlite", tmp_path / "damaged")
    assert history.repair(location, snapshot=snapshot).results == {key: RepairResult.REVOKED}
    assert history.stored(location).get(key) != old


def test_a_machines_certificate_names_come_from_a_snapshot_only_with_consent(history, files, tmp_path):
    """They are a permission, like a policy, and a name may have been removed since."""
    key = f"namespaces/root/{MACHINE_CERTIFICATES}entity/alias"

    async def encrypt(server):
        return server.core.seal.barrier.encrypt(key, b"old")

    snapshot = snapshot_of(tmp_path, {key: (old := history.run(files("sqlite"), encrypt))})
    location = replace(history, batches=[history.entries | {key: bytes(60)}]).write("sqlite", tmp_path / "damaged")
    assert history.repair(location, snapshot=snapshot, allow_older=False).results == {key: RepairResult.LOST}
    assert history.stored(location).get(key) != old


@pytest.mark.parametrize("damage", ["header", "root page", "file", "file, and a start"])
def test_a_repair_that_would_only_lose_the_tokens_of_the_snapshot_advises_a_restore(history, files, damage):
    location = files("sqlite")
    if damage.startswith("file"):
        location.database.unlink()
        if damage != "file":
            asyncio.run(write_sqlite(location.path, []))
    else:
        overwrite(location.database, 0 if damage == "header" else 4096, bytes(4096))
    before = contents(location.directory)
    with pytest.raises(Declined, match=r"worse than restoring .*daily-2025.* snapshot restore -force"):
        history.repair(location, snapshot=history.snapshot)
    assert contents(location.directory) == before


def test_an_owner_who_rejects_older_entries_is_not_sent_to_a_restore(history, files):
    location = files("sqlite")
    overwrite(location.database, 4096, bytes(4096))
    history.repair(location, snapshot=history.snapshot, allow_older=False)

    async def check(server):
        server.root = await generate_root_token(server)
        with pytest.raises(StorageDamaged):
            await server.call("read", "auth/userpass/users/gone")
        return await read_secret(server, "kv/030")

    assert history.run(location, check) == {"value": "x" * 300}


def test_a_log_with_a_hole_does_not_make_an_old_state_file_look_newer_than_the_snapshot(history, tmp_path):
    count = len(history.batches) - 20
    location = Location.find(write_raft(tmp_path / "data", history.batches, applied=30, trailing=5))
    with pytest.raises(Declined, match="lack writes that the snapshot has"):
        history.repair(location, snapshot=snapshot_of(tmp_path, state_after(history, count), index=count + 1))


def test_a_repair_without_keys_replaces_no_lost_entry(history, files):
    location = files("sqlite")
    zero_page_of(location, history.entries[history.key("/030")])
    before = contents(location.directory)
    with pytest.raises(Declined, match="needs the keys"):
        history.repair(location, snapshot=history.snapshot, keys=[])
    assert contents(location.directory) == before


@pytest.mark.parametrize("is_of_this_log", [True, False])
def test_a_snapshot_that_the_log_continues_is_an_exact_copy_without_any_record(history, tmp_path, is_of_this_log):
    location = Location.find(write_raft(tmp_path / "data", history.batches, has_log_end_file=True))
    for file in (location.database, min(location.directory.glob("*.wal"))):
        file.unlink()
    count = len(history.batches) - 20
    (directory := tmp_path / "snapshots").mkdir()
    snapshot_of(directory, state_after(history, count - (not is_of_this_log)), index=count + 1)
    outcome = history.repair(location, allow_older=not is_of_this_log)
    assert (outcome.has_loss, history.stored(location) == history.entries) == (not is_of_this_log, is_of_this_log)


def test_a_snapshot_that_cannot_be_read_is_reported_although_an_older_one_is_used(history, files, tmp_path):
    location, directory = files("raft"), tmp_path / "snapshots"
    directory.mkdir()
    snapshot_of(directory, history.entries, index=5)
    (directory / "daily-20260101T000000Z.snap").write_bytes(bytes(100))
    destroy(location, history, "/030")
    report = (history.repair(location).saved_in / "report.txt").read_text()
    assert report.count("daily-20260101T000000Z.snap: the file is not a snapshot") == 1


def test_a_snapshot_that_cannot_be_read_is_reported_if_the_repair_fails(history, files, tmp_path):
    location, reports = files("sqlite"), []
    (tmp_path / "snapshots").mkdir()
    with open(shutil.copy(history.snapshot, tmp_path / "snapshots"), "r+b") as file:
        file.truncate(2000)
    overwrite(location.database, 0, bytes(4096))
    with pytest.raises(StorageDamaged, match="-snapshot"):
        history.repair(location, show_report=reports.append)
    assert history.snapshot.name in format_sections(reports[0])


@pytest.mark.parametrize("damage", ["values", "page"])
def test_the_owner_gets_back_in_and_to_the_secrets_without_a_snapshot(history, files, damage):
    location, uuid = files("sqlite"), history.key("/030").split("/")[3]
    lost = [key for key in history.entries if any(part in key for part in ("/core/mounts/", "/core/auth/", "/token/"))]
    if damage == "page":
        zero_page_of(location, history.entries[history.key(f"/mounts/{uuid}")])
    else:
        destroy(location, history, *lost)
    assert history.repair(location).results[history.key(f"/mounts/{uuid}")] is RepairResult.DETACHED

    async def check(server):
        server.root = await generate_root_token(server)
        await server.call("update", f"sys/deletions/{uuid}/restore", {"path": "kv", "type": "kv"})
        return await read_secret(server, "kv/030")

    assert history.run(location, check) == {"value": "x" * 300}
