"""Files that hold keys and tokens."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import get_native_id

import pytest
from caveau.framework.host.files import write_private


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
