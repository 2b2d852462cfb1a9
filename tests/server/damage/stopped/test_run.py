"""A repair keeps everything readable, reports the rest, and never brings back access."""

import asyncio
import os
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import orjson
import pytest
from caveau.common.errors import CaveauError, InvalidRequest, StorageDamaged, StoreError, StoreInUse
from caveau.server.damage.stopped.outcome import RepairResult, format_sections
from caveau.server.damage.stopped.run import Declined, HasPeers
from caveau.server.snapshots.local_directories import local_snapshots, remember_directory
from caveau.storage.damage.alarm import Alarm
from caveau.storage.damage.raft_files import read_position, write_log
from caveau.storage.inmem import InmemStore
from caveau.storage.location import Location
from caveau.storage.raft import quarantine
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.unseal_copy import UnsealCopy
from caveau.storage.sqlite_file.large_files import copy_database
from caveau.storage.sqlite_file.wal import read_wal
from caveau.tests.server import harness
from caveau.tests.server.snapshots.snapshotting import on_disk, put, save
from caveau.tests.storage.damage.stores import ALONE, contents, flip, overwrite, write_raft

from .conftest import write_snapshot

INTERIOR_PAGE = 2
both_kinds = pytest.mark.parametrize("kind", ["raft", "sqlite"])


def damage_header(location):
    """Change the file's application ID, which loses no entry."""
    overwrite(location.database, 68, bytes(4))


def zero_page_of(location, *contents):
    """Zero each page that has one of ``contents``. The random IDs decide whether a row is on an interior page, whose
    loss would take all entries with it, so only the content is zeroed there."""
    data = location.database.read_bytes()
    for content in contents:
        for start in range(0, len(data), 4096):
            if content in data[start : start + 4096]:
                page = data[start : start + 4096]
                zeroed = page.replace(content, bytes(len(content))) if page[0] == INTERIOR_PAGE else bytes(4096)
                overwrite(location.database, start, zeroed)


async def read_secret(server, path):
    return orjson.loads(orjson.dumps((await server.call("read", path)).data))


@both_kinds
def test_intact_storage_is_left_alone(history, files, kind):
    location = files(kind)
    before = contents(location.directory)
    assert not history.repair(location).has_damage
    assert contents(location.directory) == before


@both_kinds
@pytest.mark.parametrize(("offset", "mask"), [(-2, 4), (-2, 128), (-9, 4), (22, 4)])
def test_a_flipped_bit_in_a_key_or_in_a_value_that_the_snapshot_has_loses_nothing(history, files, kind, offset, mask):
    location, key = files(kind), history.key("sys/policy/kept")
    row = key.encode() + history.entries[key]
    while row in location.database.read_bytes():  # the free space of a page can have further copies
        position = len(key) + offset
        overwrite(location.database, row, row[:position] + bytes([row[position] ^ mask]))
    damaged = location.database.read_bytes()
    outcome = history.repair(location, snapshot=history.snapshot, allow_older=None)
    assert history.stored(location) == history.entries
    assert (outcome.has_damage, outcome.has_loss, Alarm.load(location)) == (True, False, None)
    assert (outcome.saved_in / location.database.name).read_bytes() == damaged


@both_kinds
def test_a_lost_secret_comes_from_the_newest_good_snapshot_and_is_named(history, files, kind, tmp_path):
    location, directory = files(kind), tmp_path / "backups"
    directory.mkdir()
    shutil.copy(history.snapshot, directory)
    (directory / "daily-20250102T000000Z.snap").write_bytes(history.snapshot.read_bytes()[:-900])
    write_snapshot(directory / "other-20250103T000000Z.snap", [(b"core/cluster", b"x" * 60)])
    remember_directory(location, directory)
    zero_page_of(location, history.entries[history.key("/changed")])
    outcome = history.repair(location)

    async def read(server):
        server.root = await server.tenant.create_root_token()
        return await read_secret(server, "kv/changed"), server.core.storage_health.has("lost_writes")

    assert history.run(location, read) == ({"value": "old"}, True)
    assert "kv/changed" in dict(outcome.sections())[RepairResult.OLDER]
    assert len(outcome.skipped_snapshots) == 2
    assert (outcome.saved_in / "report.txt").read_text() == f"{format_sections(outcome)}\n"


@both_kinds
def test_a_snapshot_brings_back_no_token_and_without_consent_no_policy(history, tmp_path, kind):
    # The padding keeps the entries that the server needs for unsealing on other pages.
    padding = {f"namespaces/root/sys/{name}/{number}": bytes(700) for name in ("m", "token/j") for number in range(12)}
    location = replace(history, batches=[padding, *history.batches]).write(kind, tmp_path / "data")
    zero_page_of(location, b"sys/policy/", b"sys/token/id/")
    outcome = history.repair(location, snapshot=history.snapshot, allow_older=False)

    async def check(server):
        server.root = await server.tenant.create_root_token()
        assert not await server.alive(history.revoked)
        with pytest.raises(CaveauError):
            await server.call("read", "sys/policies/acl/deleted")
        with pytest.raises(StorageDamaged):  # the lost policy may have had a deny rule, so it does not look absent
            await server.call("read", "sys/policies/acl/kept")
        await server.policy("kept", 'path "kv/*" { capabilities = ["read"] }')
        token = await server.token(["kept"], no_default_policy=True)
        assert (await server.call("read", "kv/001", token=token)).data

    history.run(location, check)
    assert "policy kept" in dict(outcome.sections())[RepairResult.LOST]


@both_kinds
def test_a_missing_database_needs_a_snapshot_for_its_keys(history, files, kind):
    location = files(kind)
    location.side_file("unseal-copy").unlink(missing_ok=True)
    location.database.unlink()
    before = contents(location.directory)
    with pytest.raises(StoreError, match="neither the files nor a snapshot"):
        history.repair(location)
    assert contents(location.directory) == before
    history.repair(location, snapshot=history.snapshot, revoke=True)

    async def read(server):
        server.root = await server.tenant.create_root_token()
        return await read_secret(server, "kv/001")

    assert history.run(location, read) == {"value": "x" * 10}


@pytest.mark.parametrize("has_log_end_file", [True, False])
def test_a_log_that_was_never_compacted_replaces_the_state_file(history, tmp_path, has_log_end_file):
    location = Location.find(write_raft(tmp_path, history.batches[:20], has_log_end_file=has_log_end_file))
    expected = history.stored(location)
    location.database.unlink()
    assert history.repair(location).needs_alarm != has_log_end_file
    assert history.stored(location) == expected
    assert [server.id for server in read_position(location.database).configuration.servers] == ["one"]


def test_a_restore_that_the_state_file_has_yet_to_apply_replaces_its_entries(history, tmp_path):
    location = Location.find(write_raft(tmp_path, [{"replaced": bytes(60)}], trailing=1))
    for segment in tmp_path.glob("*.wal"):
        segment.unlink()
    restore = [commands.encode_batch(rows, commands.EntryKind.STAGE) for rows in ({}, history.entries)]
    log = enumerate([commands.NO_OP, *restore, commands.RESTORE], read_position(location.database).applied)
    write_log(tmp_path, 3, "one", [Entry(command, index, 3) for index, command in log])
    assert not history.repair(location, revoke=True).has_loss
    assert history.stored(location) == history.entries


def test_a_restore_in_a_compacted_log_does_not_discard_a_state_file_without_a_position(history, files):
    location, key = files("raft"), history.key("/late-11")
    position = read_position(location.database)
    for segment in location.directory.glob("*.wal"):
        segment.unlink()
    last_chunk = commands.encode_batch({key: history.entries[key]}, commands.EntryKind.STAGE)
    tail = [Entry(last_chunk, position.applied - 1, 3), Entry(commands.RESTORE, position.applied, 3)]
    write_log(location.directory, 3, "one", tail)
    zero_page_of(location, ALONE[0].address.encode())
    history.repair(location)
    assert history.stored(location) == history.entries


def test_damage_in_an_entry_from_a_restored_snapshot_is_found(history, files):
    location = files("raft")
    applied = read_position(location.database).applied
    for segment in location.directory.glob("*.wal"):
        segment.unlink()
    restore = [*(commands.encode_batch(rows, commands.EntryKind.STAGE) for rows in ({}, history.entries))]
    tail = [Entry(command, index, 3) for index, command in enumerate([*restore, commands.RESTORE], applied - 2)]
    write_log(location.directory, 3, "one", tail)
    assert not history.repair(location).has_damage
    overwrite(location.database, history.entries[history.key("/policy/kept")], bytes(8))
    assert not history.repair(location).has_loss
    assert history.stored(location) == history.entries


def test_log_entries_after_a_destroyed_one_are_applied(history, files):
    location, lost = files("raft", crashed=True), history.key("/late-10")
    (segment,) = location.directory.glob("*.wal")
    overwrite(segment, history.entries[lost], bytes(8))
    assert history.repair(location).lost_writes == ["1 entries of the Raft log were lost"]
    assert history.stored(location) == {key: value for key, value in history.entries.items() if key != lost}


def test_the_commits_from_the_damage_in_sqlites_wal_on_are_reported_as_lost(history, files):
    location = files("sqlite", crashed=True)
    flip(Path(f"{location.path}-wal"), history.entries[history.key("/late-09")], 20)
    assert "caveau.sqlite3-wal was damaged" in history.repair(location).lost_writes
    assert history.entries.keys() - history.stored(location).keys() == {
        history.key(f"/late-{n:02}") for n in (9, 10, 11)
    }


@pytest.mark.parametrize("is_snapshot_newer", [True, False])
def test_files_that_have_gone_back_in_time_are_kept_only_if_the_snapshot_is_older(history, tmp_path, is_snapshot_newer):
    directory, snapshot, copy = tmp_path / "data", tmp_path / "daily.snap", tmp_path / "copy"
    copy.touch()

    async def write_around_snapshot():
        async with on_disk("sqlite", directory) as server:
            database = (await asyncio.to_thread(Location.find, directory)).database
            if is_snapshot_newer:
                await asyncio.to_thread(copy_database, database, copy)
            await put(server, "wifi", "value")
            content = await save(server)
            if not is_snapshot_newer:  # The entry is deleted on purpose, and must not come back.
                await server.call("delete", "kv-v2/metadata/wifi")
                await asyncio.to_thread(copy_database, database, copy)
            await put(server, "lost", "value")
            return server.keys, content

    keys, content = asyncio.run(write_around_snapshot())
    snapshot.write_bytes(content)
    location = Location.find(directory)
    copy.replace(location.database)
    if is_snapshot_newer:
        with pytest.raises(Declined, match="lack writes that the snapshot has"):
            history.repair(location, keys=keys, snapshot=snapshot)
    else:
        outcome = history.repair(location, keys=keys, snapshot=snapshot)
        assert (outcome.needs_alarm, outcome.results) == (True, {})


def test_all_tokens_are_revoked_once_and_the_alarm_lasts_until_it_is_acknowledged(history, files):
    location = files("sqlite")
    history.repair(location, revoke=True)

    async def check(server):
        server.root = await server.tenant.create_root_token()
        assert not await server.alive(history.root)
        await server.seal()
        await server.unseal()
        with pytest.raises(CaveauError, match="permission denied"):
            await server.call("delete", "sys/storage/lost-writes", token=await server.token(["kept"]))
        assert server.core.storage_health.has("lost_writes")
        await server.call("delete", "sys/storage/lost-writes")
        assert not server.core.storage_health.has("lost_writes")

    history.run(location, check)
    assert Alarm.load(location) is None


@pytest.mark.parametrize(
    ("positions", "log_index", "newest"),
    [((9, 5), 10, "2025"), ((5, 9), 10, "2030"), ((5, 90), 10, "2025"), ((5, 90), None, "2030")],
)
def test_the_newest_snapshot_is_the_one_with_the_most_writes_to_this_store(tmp_path, positions, log_index, newest):
    (tmp_path / "snapshots").mkdir()
    for year, index in zip(("2025", "2030"), positions, strict=True):
        write_snapshot(tmp_path / f"snapshots/daily-{year}.snap", [], index=index)
    assert local_snapshots(Location(tmp_path / "data", is_raft=True), log_index)[0].name == f"daily-{newest}.snap"


def test_the_leftovers_of_another_users_killed_repair_do_not_stop_a_repair(history, files, monkeypatch):
    location = files("sqlite")
    damage_header(location)
    location.side_file("repair-building").mkdir()
    monkeypatch.setattr(shutil, "rmtree", lambda path, ignore_errors: None)  # as if the permission were missing
    history.repair(location)
    assert history.stored(location) == history.entries


@pytest.mark.parametrize("renames", range(1, 8))
def test_an_interrupted_repair_loses_neither_the_old_nor_the_new_files(history, files, monkeypatch, renames):
    location = files("raft")
    damage_header(location)
    damaged, rename, calls = location.database.read_bytes(), os.rename, []

    def crash(path, target, **directories):
        calls.append(path)
        if len(calls) == renames:
            raise KeyboardInterrupt
        return rename(path, target, **directories)

    monkeypatch.setattr(os, "rename", crash)
    with pytest.raises(KeyboardInterrupt):
        history.repair(location)
    history.repair(Location.find(location.path))
    assert history.stored(location) == history.entries
    assert damaged in [file.read_bytes() for file in location.directory.glob("damaged-*/*.sqlite3")]


def test_a_member_of_a_cluster_is_repaired_only_if_its_peers_are_lost(history, tmp_path):
    servers = (*ALONE, Server("two", "127.0.0.1:8203"))
    location = Location.find(write_raft(tmp_path, history.batches[:20], servers=servers))
    with pytest.raises(HasPeers):
        history.repair(location)
    assert history.repair(location, without_peers=True).has_loss
    assert read_position(location.database).configuration.servers == ALONE


def test_a_dry_run_without_peers_reads_the_files_that_were_set_aside(history, tmp_path):
    servers = (*ALONE, Server("two", "127.0.0.1:8203"))
    location = Location.find(write_raft(tmp_path, history.batches, servers=servers))
    with closing(Directory(location.directory)) as disk:
        set_aside = quarantine.set_aside(location.directory, disk, UnsealCopy("one", {}, Configuration(servers)))
    before = {file: file.read_bytes() for file in set_aside.iterdir()}
    preview = history.repair(location, without_peers=True, dry_run=True)
    assert {file: file.read_bytes() for file in before} == before
    outcome = history.repair(location, without_peers=True)
    assert (preview.entries, preview.lost_writes) == (outcome.entries, outcome.lost_writes)
    assert preview.entries == len(history.entries)


def test_the_peers_that_a_repair_gives_up_stay_ignored_after_another_one(history, tmp_path):
    """They could otherwise return, elect a leader of their own, and overwrite the repaired node."""
    servers = (*ALONE, Server("b", "b:8201", disk_id="disk-b"))
    location = Location.find(write_raft(tmp_path, history.batches[:20], servers=servers))
    for options in ({"without_peers": True}, {"revoke": True}):
        assert history.repair(location, **options).saved_in
        assert read_position(location.database).configuration.dropped_disks == (("b", "disk-b"),)


@both_kinds
def test_nothing_is_changed_if_the_repair_cannot_be_done_safely(history, files, kind):
    location = files(kind)
    with location.locked(), pytest.raises(StoreInUse):
        history.repair(location)
    with pytest.raises(InvalidRequest, match="Check the unseal keys"):
        history.repair(location, keys=["00" * 32])
    with closing(sqlite3.connect(location.database)) as connection:
        connection.execute("PRAGMA user_version = 3")
    with pytest.raises(InvalidRequest, match="newer Caveau"):
        history.repair(location)
    assert history.stored(location) == history.entries
    assert not list(location.directory.glob("*damaged*"))


def test_a_failed_unseal_names_the_repair(history, caplog):
    async def unseal():
        store = InmemStore()
        await store.open()
        store.replace(history.entries | {"core/keyring": history.entries["core/keyring"][:-1]})
        server = harness.Server(store)
        server.keys, server.core.seal.repair_advice = history.keys, "run the repair"
        with pytest.raises(StoreError):
            await server.unseal()

    asyncio.run(unseal())
    assert "run the repair" in caplog.text


def test_a_torn_commit_that_was_never_acknowledged_is_not_damage(history, files):
    location = files("sqlite", crashed=True)
    wal = Path(f"{location.path}-wal")
    overwrite(wal, read_wal(location.path).frames[-2].offset + 2048, b"\xff" * 512)
    location.side_file("lock").write_bytes(b"")
    assert not history.repair(location).has_damage
