"""What a single node does about its damaged files before it opens them."""

import asyncio
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest
from caveau.storage.damage.alarm import Alarm
from caveau.storage.damage.check import check_files
from caveau.storage.damage.healing import prepare_single_node
from caveau.storage.location import Location, RepairNeeded
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.repair import force
from caveau.storage.sqlite import checkpoint_scheduler
from caveau.storage.sqlite.store import SqliteStore
from caveau.storage.sqlite_file.wal import has_wal, read_only
from caveau.tests.support.waiting import until

from .stores import ALONE, batches, contents, flip, overwrite, write_raft, write_sqlite

SEGMENT, STATE = f"{1:016x}.wal", f"state-{1:016x}.sqlite3"
ALL_ROWS = {key: value for batch in batches(20) for key, value in batch.items()}


def start(path, node_id="one"):
    """Check the files, apply the whole log as a single node does, and return the entries."""
    prepare_single_node(Location(path, is_raft=True), node_id, is_configured_id=False)
    force(path, ALONE)
    with read_only(path / STATE) as state:
        return dict(state.execute("SELECT k, v FROM entries"))


def truncate(file, at):
    data = file.read_bytes()
    file.write_bytes(data[: data.index(at)])


@pytest.mark.parametrize(
    "damage",
    [
        lambda log: overwrite(log, b"value 0003", bytes(400)),
        lambda log: overwrite(log, 0, bytes(400)),  # the segment's header and the vote
        lambda log: flip(log, b"value 0015"),
        lambda log: flip(log, b"key/0015", -20),  # the record's header
    ],
)
def test_a_node_starts_if_the_damage_in_its_log_loses_nothing(tmp_path, caplog, damage):
    damage(write_raft(tmp_path, batches(20), applied=10) / SEGMENT)
    damaged = (tmp_path / SEGMENT).read_bytes()
    assert start(tmp_path) == ALL_ROWS
    assert "No data was lost" in caplog.text
    assert [file.read_bytes() for file in tmp_path.glob("damaged-*/*.wal")] == [damaged]


@pytest.mark.parametrize("offset", [-20, 20])
def test_a_flipped_bit_in_the_last_record_is_not_taken_for_a_torn_write(tmp_path, monkeypatch, offset):
    with monkeypatch.context() as patch:  # a killed server writes no END record
        patch.setattr(Wal, "close", lambda wal: wal._file.close())
        write_raft(tmp_path, batches(20), applied=10)
    flip(tmp_path / SEGMENT, b"key/0019", offset)
    assert start(tmp_path) == ALL_ROWS


@pytest.mark.parametrize(
    "damage",
    [
        lambda path: overwrite(path / SEGMENT, b"value 0015", bytes(400)),
        lambda path: truncate(path / SEGMENT, b"value 0015"),
        lambda path: overwrite(path / SEGMENT, b"value 0003", bytes(9000)),
        lambda path: (path / SEGMENT).unlink(),
        lambda path: (path / STATE).unlink(),
        lambda path: (path / STATE).write_bytes(b""),
        lambda path: flip(path / STATE, 61),  # the format number
    ],
)
def test_a_node_that_has_lost_data_names_the_repair_and_changes_nothing(tmp_path, damage):
    damage(write_raft(tmp_path, batches(20), applied=10))
    before = contents(tmp_path)
    with pytest.raises(RepairNeeded, match=f"caveau operator repair {tmp_path}$"):
        start(tmp_path)
    assert contents(tmp_path) == before


def test_a_node_does_not_start_under_a_new_random_id(tmp_path):
    with pytest.raises(RepairNeeded, match="the ID of this node"):
        start(write_raft(tmp_path, batches(2)), "generated")


def open_sqlite(path):
    asyncio.run(write_sqlite(path, []))


@pytest.mark.parametrize(
    "damage",
    [
        lambda wal: flip(wal, 2000),
        lambda wal: flip(wal, 9),
        lambda wal: flip(wal, b"value 0019"),
        lambda wal: [flip(wal, 2000), wal.with_name("caveau.sqlite3.lock").unlink()],
    ],
)
def test_sqlite_does_not_drop_the_commits_in_a_damaged_wal(tmp_path, damage):
    path = asyncio.run(write_sqlite(tmp_path / "data", batches(20), crashed=True))
    damage(path / "caveau.sqlite3-wal")
    for _ in range(2):  # the first attempt must not destroy the evidence
        with pytest.raises(RepairNeeded):
            open_sqlite(path)


@pytest.mark.parametrize(
    "change",
    [
        lambda wal: truncate(wal, b"value 0010"),
        lambda wal: wal.unlink(),  # like a database file that is restored from a backup
        lambda wal: wal.with_name("caveau.sqlite3").unlink(),
        lambda wal: [wal.unlink(), wal.with_name("caveau.sqlite3").unlink()],
    ],
)
def test_sqlite_starts_with_an_alarm_if_its_file_is_older_or_deleted(tmp_path, change):
    path = asyncio.run(write_sqlite(tmp_path / "data", batches(20), crashed=True))
    change(path / "caveau.sqlite3-wal")
    for _ in range(2):  # the alarm outlasts a restart
        open_sqlite(path)
        assert Alarm.load(Location.find(path)).cause


def test_an_idle_store_empties_its_wal(tmp_path, monkeypatch):
    monkeypatch.setattr(checkpoint_scheduler, "IDLE_SECONDS", 0.01)

    async def write_and_wait():
        store = SqliteStore(tmp_path)
        await store.open()
        for batch in batches(2):
            await store.commit(batch)
            await asyncio.to_thread(until, lambda: not has_wal(store.file))
        await asyncio.to_thread(shutil.copy, store.file, tmp_path / "copy")
        await store.close()

    asyncio.run(write_and_wait())
    with read_only(tmp_path / "copy") as copy:
        assert copy.execute("SELECT count(*) FROM entries").fetchone() == (2,)


async def entries_after_start(path):
    store = SqliteStore(path)
    await store.open()
    try:
        return {key: await store.get(key) for key in await store.keys("key/", "", 100)}
    finally:
        await store.close()


@pytest.mark.parametrize("rest", [b"", bytes(5000)], ids=["nothing", "zeros"])
def test_a_wal_of_which_only_the_header_was_synced_is_no_damage(tmp_path, rest):
    other = asyncio.run(write_sqlite(tmp_path / "other", batches(1), crashed=True))
    path = write_raft(tmp_path / "raft", batches(20), applied=10)
    (path / f"{STATE}-wal").write_bytes((other / "caveau.sqlite3-wal").read_bytes()[:32] + rest)
    (path / f"{STATE}-shm").write_bytes(bytes(32768))
    assert check_files(path) == []
    assert start(path) == ALL_ROWS


def test_a_header_that_a_checkpoint_has_torn_is_taken_from_the_wal(tmp_path):
    path = asyncio.run(write_sqlite(tmp_path / "data", [ALL_ROWS | {"large": bytes(40_000)}], crashed=True))
    overwrite(path / "caveau.sqlite3", 0, bytes(512))
    assert check_files(path) == []
    assert asyncio.run(entries_after_start(path)) == ALL_ROWS
    assert Alarm.load(Location.find(path)) is None


def test_sqlite_undoes_the_torn_first_write_of_a_new_database(tmp_path):
    (new := tmp_path / "new").mkdir()
    with closing(sqlite3.connect(new / "caveau.sqlite3")) as database:
        database.executescript("PRAGMA cache_size = 1; BEGIN; CREATE TABLE spilled AS SELECT zeroblob(200000)")
        path = shutil.copytree(new, tmp_path / "data")
    overwrite(path / "caveau.sqlite3", 0, bytes(512))
    assert asyncio.run(entries_after_start(path)) == {}


def test_a_full_disk_after_a_crash_is_no_damage(tmp_path):
    path = asyncio.run(write_sqlite(tmp_path / "data", batches(3), crashed=True))
    program = """
import pathlib, resource, sys
from caveau.storage.damage.check import check_files
resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096))
print(check_files(pathlib.Path(sys.argv[1])))
"""
    assert subprocess.check_output([sys.executable, "-B", "-c", program, path], text=True) == "[]\n"


@pytest.mark.parametrize(
    "name", ["x.wal", "x.retained", f"._{SEGMENT}", "state-old.sqlite3", "state-0.sqlite3", f"{STATE}.bak"]
)
def test_a_file_that_only_resembles_those_of_the_node_is_left_alone(tmp_path, name):
    (write_raft(tmp_path, batches(20), applied=10) / name).write_text("the owner's")
    assert start(tmp_path) == ALL_ROWS
    assert (tmp_path / name).read_text() == "the owner's"
