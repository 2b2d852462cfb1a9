import asyncio
from contextlib import closing

import pytest
from caveau.common.errors import StoreError, StoreInUse
from caveau.storage.damage.check import check_files
from caveau.storage.raft.log.disk import Directory

from .stores import batches, contents, flip, overwrite, write_raft, write_sqlite

SEGMENT, STATE = f"{1:016x}.wal", f"state-{1:016x}.sqlite3"


def summary(path):
    before = contents(path)
    findings = [(finding.file.name, finding.needed) for finding in check_files(path)]
    assert contents(path) == before
    return findings


def test_intact_files_have_no_findings(tmp_path):
    assert summary(write_raft(tmp_path / "raft", batches(40, 4000), applied=30)) == []
    assert summary(asyncio.run(write_sqlite(tmp_path / "sqlite", batches(30), crashed=True))) == []


@pytest.mark.parametrize(("entry", "needed"), [(b"value 0003", False), (b"value 0015", True)])
def test_a_destroyed_log_entry_is_needed_unless_it_is_applied(tmp_path, entry, needed):
    overwrite(write_raft(tmp_path, batches(20), applied=10) / SEGMENT, entry, bytes(200))
    assert set(summary(tmp_path)) == {(SEGMENT, needed)}


def test_a_missing_state_file_is_found(tmp_path):
    (write_raft(tmp_path, batches(20)) / STATE).unlink()
    assert summary(tmp_path) == [(STATE, True)]


def test_a_zeroed_page_is_found(tmp_path):
    overwrite(write_raft(tmp_path, batches(20, 700)) / STATE, 4096, bytes(4096))
    assert summary(tmp_path) == [(STATE, True)]


def test_a_flipped_bit_in_sqlites_wal_is_found(tmp_path):
    path = asyncio.run(write_sqlite(tmp_path / "data", batches(20), crashed=True))
    flip(path / "caveau.sqlite3-wal", 2000)
    assert summary(path) == [("caveau.sqlite3-wal", True)]


def test_a_directory_that_is_in_use_or_has_no_data_is_rejected(tmp_path):
    with pytest.raises(StoreError, match="contains no data"):
        check_files(tmp_path)
    with closing(Directory(write_raft(tmp_path, []))), pytest.raises(StoreInUse):
        check_files(tmp_path)
