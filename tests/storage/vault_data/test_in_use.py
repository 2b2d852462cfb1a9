"""A source server that is still running is detected, so that incomplete data is not migrated."""

import json
import os
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from caveau.storage.vault_data import EntryCopy, FileSource, Unreadable, open_copy


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """A data directory of ``storage "file"``."""
    folder = tmp_path / "data"
    (folder / "core").mkdir(parents=True)
    entry = folder / "core" / "_keyring"
    entry.write_text(json.dumps({"Value": b64encode(b"one").decode()}))
    for path in (entry, folder / "core", folder):
        os.utime(path, (1_750_000_000, 1_750_000_000))
    return folder


@pytest.fixture
def copy() -> Iterator[EntryCopy]:
    with open_copy(()) as opened:
        yield opened


def test_the_date_of_the_last_write(data: Path, copy: EntryCopy) -> None:
    store = FileSource(data)
    store.fill(copy, lambda _: None)
    assert copy.get("core/keyring") == b"one"
    assert store.last_write() == 1_750_000_000


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize("flag", [["-config=server.hcl"], ["--config", "."]])
def test_a_running_server_is_reported(data: Path, copy: EntryCopy, tmp_path: Path, flag: list[str]) -> None:
    (tmp_path / "server.hcl").write_text('storage "file" {\n  path = "data"\n}\n')
    command = [sys.executable, "-c", "print(flush=True); input()", "server", *flag]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=tmp_path) as server:
        assert server.stdout is not None
        server.stdout.readline()
        with pytest.raises(Unreadable, match=f"process {server.pid} is a server that uses .*: stop the old server"):
            FileSource(data).fill(copy, lambda _: None)
        server.communicate(b"\n")
    FileSource(data).fill(copy, lambda _: None)


def test_changes_while_it_is_read(data: Path, copy: EntryCopy, monkeypatch: pytest.MonkeyPatch) -> None:
    fill = EntryCopy.fill

    def fill_then_modify(self: EntryCopy, *arguments: Any) -> int:
        count = fill(self, *arguments)
        (data / "core" / "_late").touch()
        return count

    monkeypatch.setattr(EntryCopy, "fill", fill_then_modify)
    with pytest.raises(Unreadable, match="was changed while it was read: stop the old server"):
        FileSource(data).fill(copy, lambda _: None)
