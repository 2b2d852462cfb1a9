"""A disk that drops the writes to some pages leaves a database whose pages are from different points in time."""

import sqlite3
from contextlib import closing

import pytest
from caveau.server.damage.stopped.outcome import RepairResult
from caveau.storage.damage.alarm import Alarm
from caveau.storage.damage.healing import prepare_single_node
from caveau.storage.damage.sqlite_files import prepare_sqlite
from caveau.storage.location import Location, RepairNeeded
from caveau.storage.sqlite_file.wal import PAGE_BYTES
from caveau.tests.storage.damage.stores import overwrite, write_raft

from .conftest import snapshot_of

EMPTY_LEAF = (bytes([10, 0, 0, 0, 0]) + PAGE_BYTES.to_bytes(2)).ljust(PAGE_BYTES, b"\0")


def drop_writes(location, entries):
    """Change entries as a disk does, which does not update the digest."""
    table = "about" if location.is_raft else "commits"
    with closing(sqlite3.connect(location.database)) as database, database:
        ((digest,),) = database.execute(f"SELECT rowid FROM {table}")
        database.executemany("INSERT INTO entries VALUES (?, ?)", entries.items())
        database.execute(f"UPDATE {table} SET rowid = ?", (digest,))


def versions(history, key):
    return [batch[key] for batch in history.batches if key in batch]


@pytest.mark.parametrize("kind", ["raft", "sqlite"])
def test_a_store_whose_first_checkpoint_was_partly_dropped_does_not_look_new(history, files, kind):
    location = files(kind)
    overwrite(location.database, PAGE_BYTES, EMPTY_LEAF)
    with pytest.raises(RepairNeeded, match="cannot be reached"):
        prepare_single_node(location, "one", is_configured_id=False) if kind == "raft" else prepare_sqlite(location)
    assert history.repair(location, snapshot=history.snapshot, revoke=True).has_loss
    assert history.stored(location)[history.key("/060")] == history.entries[history.key("/060")]


def test_a_policy_that_has_vanished_without_an_error_does_not_look_deleted(history, files):
    location, key = files("sqlite"), history.key("/policy/kept")
    drop_writes(location, {key: None})
    assert history.repair(location, snapshot=history.snapshot, allow_older=False).results[key] is RepairResult.LOST
    assert history.stored(location)[key] != history.entries[key]


def test_a_revoked_token_on_an_outdated_page_raises_the_alarm(history, files):
    location = files("sqlite")
    (key,) = {key for batch in history.batches for key in batch if "/token/id/" in key} - history.entries.keys()
    drop_writes(location, {key: versions(history, key)[0]})
    assert history.repair(location).lost_writes == ["the entries do not match their digest"]
    assert Alarm.load(location) is not None


def test_the_log_corrects_an_outdated_page(history, files):
    location = files("raft")
    drop_writes(location, {history.key("/late-11"): None})
    assert not history.repair(location, snapshot=history.snapshot).has_loss
    assert history.stored(location) == history.entries


def test_a_log_that_ends_early_does_not_undo_later_writes(history, tmp_path):
    key = history.key("/changed")
    old, new = ({key: value} for value in versions(history, key))
    write_raft(tmp_path / "node", [history.entries, old, new, {}, {}, {}], trailing=1)
    write_raft(tmp_path / "earlier", [history.entries, old], trailing=1)
    for segment in (tmp_path / "node").glob("*.wal"):
        segment.unlink()
    for segment in (tmp_path / "earlier").glob("*.wal"):
        segment.rename(tmp_path / "node" / segment.name)
    outcome = history.repair(location := Location.find(tmp_path / "node"), snapshot=snapshot_of(tmp_path, old))
    assert (outcome.results, outcome.lost_writes) == ({}, ["the end of the Raft log was lost"])
    assert history.stored(location) == history.entries
