"""The retained log stays within its bounds."""

import shutil

import pytest
from caveau.storage.raft.log import retention
from caveau.storage.raft.log.retention import Base, Retention
from caveau.storage.raft.log.wal import segment_name

BASE = Base("daily.snap", "", 7, 0, segment=2)


def offer(directory, log, number):
    (directory / segment_name(number)).write_bytes(bytes(100))
    return log.take(segment_name(number))


def test_only_the_segments_since_a_snapshot_are_retained(tmp_path):
    log = Retention(tmp_path)
    assert not offer(tmp_path, log, 2)
    log.set_base(BASE)
    assert [offer(tmp_path, log, number) for number in (1, 2, 3)] == [False, True, True]
    log.set_base(BASE._replace(segment=3))
    assert [int(file.stem) for file in tmp_path.glob("*.retained")] == [3]


def test_a_damaged_node_keeps_its_copy_until_there_is_space_to_heal(tmp_path, monkeypatch):
    monkeypatch.setattr(retention, "_MIN_FREE_BYTES", shutil.disk_usage(tmp_path).total)
    log = Retention(tmp_path)
    log.is_needed = lambda: True
    log.set_base(BASE)
    offer(tmp_path, log, 2)
    assert (log.base, len(list(tmp_path.glob("*.retained")))) == (BASE, 1)


@pytest.mark.parametrize("limit", ["MAX_RETAINED_BYTES", "_MIN_FREE_BYTES"])
def test_the_copy_is_given_up_if_it_takes_too_much_space(tmp_path, monkeypatch, limit):
    log = Retention(tmp_path)
    log.set_base(BASE)
    offer(tmp_path, log, 2)
    assert Base.load(tmp_path) == BASE
    monkeypatch.setattr(retention, limit, 150 if "RETAINED" in limit else shutil.disk_usage(tmp_path).total)
    offer(tmp_path, log, 3)
    assert (log.base, list(tmp_path.iterdir())) == (None, [])


@pytest.mark.parametrize("base", [BASE, None])
def test_another_file_with_the_same_suffix_is_kept(tmp_path, base):
    (tmp_path / "x.retained").touch()
    Retention(tmp_path).set_base(base)
    assert (tmp_path / "x.retained").exists()
