"""Syncing files on macOS."""

import errno
import os
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from caveau.common.host import files


@pytest.fixture
def full_fsync(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Simulate macOS, and return the mock of ``fcntl`` that receives the ``F_FULLFSYNC`` calls."""
    fcntl_mock = Mock()
    monkeypatch.setattr(files, "fcntl", SimpleNamespace(fcntl=fcntl_mock, F_FULLFSYNC=51), raising=False)
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.delattr(os, "fdatasync")
    return fcntl_mock


def test_macos_uses_full_fsync(full_fsync: Mock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "fsync")
    files.sync_path(tmp_path)
    files.sync_data(0)
    assert full_fsync.call_count == 2


def test_a_file_system_without_full_fsync_falls_back_to_fsync(
    full_fsync: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    full_fsync.side_effect = OSError(errno.ENOTSUP, "Operation not supported")
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", synced.append)
    files.sync(7)
    assert synced == [7]


def test_an_io_error_does_not_fall_back_to_fsync(full_fsync: Mock, monkeypatch: pytest.MonkeyPatch) -> None:
    full_fsync.side_effect = OSError(errno.EIO, "Input/output error")
    monkeypatch.setattr(os, "fsync", lambda _: None)
    with pytest.raises(OSError, match="Input/output"):
        files.sync_data(7)
