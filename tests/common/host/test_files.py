"""Files that hold keys and tokens."""

import errno
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import get_native_id

import pytest
from caveau.common.host.files import write_private


def test_a_partial_file_of_a_killed_process_is_replaced(tmp_path: Path) -> None:
    (tmp_path / f"token.{get_native_id()}.new").write_text("half")
    write_private(tmp_path / "token", b"whole")
    assert os.listdir(tmp_path) == ["token"]
    assert (tmp_path / "token").read_bytes() == b"whole"


def test_two_threads_can_write_the_same_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, sync = tmp_path / "token", os.fsync

    def meanwhile(file: int) -> None:
        monkeypatch.setattr(os, "fsync", sync)
        with ThreadPoolExecutor(1) as other:
            other.submit(write_private, path, b"second").result()
        assert path.read_bytes() == b"second"

    monkeypatch.setattr(os, "fsync", meanwhile)
    write_private(path, b"first")
    assert path.read_bytes() == b"first"
    assert os.listdir(tmp_path) == ["token"]


def test_the_file_is_synced_again_after_its_rename_as_fat_requires(tmp_path, monkeypatch) -> None:
    path, synced = tmp_path / "token", []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, path.exists())))
    write_private(path, b"whole")
    assert synced == [(path.stat().st_ino, False), (path.stat().st_ino, True), (tmp_path.stat().st_ino, True)]


def test_a_failing_disk_is_an_error_but_a_directory_that_cannot_be_synced_is_not(tmp_path, monkeypatch) -> None:
    errors = [errno.EINVAL, errno.EIO]

    def sync(descriptor: int) -> None:
        if os.path.isdir(descriptor):
            raise OSError(errors.pop(0), "cannot sync")

    monkeypatch.setattr(os, "fsync", sync)
    write_private(tmp_path / "token", b"whole")
    assert (tmp_path / "token").read_bytes() == b"whole"
    with pytest.raises(OSError, match="cannot sync"):
        write_private(tmp_path / "token", b"other")
