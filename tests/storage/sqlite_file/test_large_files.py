"""How much of a disk a copy may take, and how it is deleted."""

import os

import pytest
from caveau.storage.snapshots.state import build_state
from caveau.storage.sqlite_file.large_files import check_free_space, remove_gradually

from ..full_disk import small_disk

MIB = 1 << 20


@pytest.mark.parametrize(("size", "needed"), [(11_000, 22_000), (10 * MIB, 20 * MIB), (1000 * MIB, 1064 * MIB)])
def test_a_copy_leaves_as_much_free_as_it_takes_up_to_64_mib(tmp_path, size, needed):
    with small_disk(tmp_path, needed):
        check_free_space(tmp_path, size)
    with small_disk(tmp_path, needed - 1), pytest.raises(OSError, match="does not fit on the disk"):
        check_free_space(tmp_path, size)


def test_a_file_system_that_reports_no_size_accepts_a_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, *[0] * 8)))
    check_free_space(tmp_path, MIB)


def test_a_copy_of_unknown_size_stops_before_the_disk_is_full(tmp_path):
    (state := tmp_path / "state").touch()
    with small_disk(tmp_path, 4 * MIB), pytest.raises(OSError, match="does not fit on the disk"):
        build_state(state, ((b"%d" % number, bytes(500_000)) for number in range(20)))
    assert MIB < state.stat().st_size < 2.1 * MIB


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_deleting_a_link_leaves_the_other_file_complete(tmp_path, link):
    (kept := tmp_path / "kept").write_bytes(bytes(3 * MIB))
    link(kept, tmp_path / "pruned")
    remove_gradually(tmp_path / "pruned")
    assert {file.name: file.stat().st_size for file in tmp_path.iterdir()} == {"kept": 3 * MIB}
