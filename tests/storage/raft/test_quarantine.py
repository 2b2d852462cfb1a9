"""Files that are set aside come back together, wherever a crash interrupts their move."""

import os
from contextlib import closing, suppress

import pytest
from caveau.storage.raft import quarantine
from caveau.storage.raft.interface import Configuration
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.wal import segment_name
from caveau.storage.raft.state_machine.state_file import generation_path
from caveau.storage.raft.state_machine.unseal_copy import UnsealCopy


@pytest.mark.parametrize("generation", [1, 2])
@pytest.mark.parametrize("renames", range(1, 13))
def test_an_interrupted_move_loses_no_file(tmp_path, monkeypatch, generation, renames):
    files = [generation_path(tmp_path, generation), tmp_path / segment_name(1), tmp_path / segment_name(2)]
    for file in files:
        file.write_text(file.name)
    rename, calls = os.rename, []

    def crash(source, target):
        calls.append(source)
        if len(calls) == renames:
            raise KeyboardInterrupt
        rename(source, target)

    monkeypatch.setattr(os, "rename", crash)
    with suppress(KeyboardInterrupt), closing(Directory(tmp_path)) as disk:
        quarantine.set_aside(tmp_path, disk, UnsealCopy("a", {}, Configuration()))
        quarantine.take_back(tmp_path)
    monkeypatch.undo()
    quarantine.take_back(tmp_path)
    assert [file.read_text() for file in files] == [file.name for file in files]
    assert not list(tmp_path.glob("set-aside-*"))


def test_the_owners_files_are_not_deleted_with_the_damaged_ones(tmp_path):
    foreign = {"log-2026.txt", "spare-keys", "staged-backup.snap", "x.wal", "x.retained"}
    own = {"log-base", "log-end", "spare", "spare3", f"{1:016x}.retained", f"staged-{1:016x}.sqlite3-journal"}
    for name in foreign | own:
        (tmp_path / name).touch()
    with closing(Directory(tmp_path)) as disk:
        quarantine.set_aside(tmp_path, disk, UnsealCopy("a", {}, Configuration()))
    quarantine.delete_set_aside(tmp_path)
    assert {*os.listdir(tmp_path)} & (foreign | own) == foreign
