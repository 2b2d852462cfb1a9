"""``caveau setup -restore`` on a machine that already has a server."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from caveau.storage.snapshots.archive import archive_chunks, unpack
from caveau.storage.snapshots.entry_stream import entry_size
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until


def incomplete_copy(snapshot, directory):
    """Write a copy of a snapshot with an additional damaged entry into a new directory, and return its path."""
    directory.mkdir()
    archive = unpack(snapshot, directory)
    with closing(sqlite3.connect(archive.state)) as state:
        entries = [*state.execute("SELECT CAST(k AS BLOB), v FROM entries ORDER BY k"), (b"~damaged", bytes(60))]
    meta = {name: value for name, value in archive.meta.items() if name != "version"}
    meta |= {"incomplete": True, "damaged_entries": 1, "damaged_pages": False}
    size = sum(entry_size(*entry) for entry in entries)
    copy = directory / "copy.incomplete.snap"
    copy.write_bytes(b"".join(archive_chunks(entries, size, meta, lambda sums: archive.sealed)))
    return copy


@pytest.mark.long
def test_only_damaged_data_is_replaced_with_the_snapshot(tmp_path):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    port, state = free_port(), tmp_path / ".local/share/caveau"
    environment = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}

    def setup(*arguments):
        command = [sys.executable, "-m", "caveau", "setup", "-yes", f"-port={port}", *arguments]
        return subprocess.run(command, env=environment, input="", capture_output=True, text=True)

    assert setup().returncode == 0
    command = [sys.executable, "-m", "caveau", "server", f"-config={tmp_path}/.config/caveau/caveau.hcl"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            until(lambda: any(state.glob("snapshots/*.snap")))
        finally:
            server.terminate()
    snapshot = next(state.glob("snapshots/*.snap"))
    restore = f"-restore={snapshot}"
    assert "its data is intact" in setup(restore).stderr
    for segment in state.glob("data/*.wal"):
        segment.write_bytes(b"damaged")
    restore_incomplete = f"-restore={incomplete_copy(snapshot, tmp_path / 'incomplete')}"
    assert "add -allow-incomplete" in setup(restore_incomplete).stderr
    assert not any(state.glob("data.damaged-*"))
    restored = setup(restore_incomplete, "-allow-incomplete")
    assert "The snapshot was restored" in restored.stdout, restored.stderr
    assert {file.read_bytes() for file in state.glob("data.damaged-*/*.wal")} == {b"damaged"}
