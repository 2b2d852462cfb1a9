"""``caveau setup -restore`` on a machine that already has a server."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.tests.peers import free_port
from caveau.tests.waiting import until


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
    restore = f"-restore={next(state.glob('snapshots/*.snap'))}"
    assert "its data is intact" in setup(restore).stderr
    for segment in state.glob("data/*.wal"):
        segment.write_bytes(b"damaged")
    restored = setup(restore)
    assert "The snapshot was restored" in restored.stdout, restored.stderr
    assert {file.read_bytes() for file in state.glob("data.damaged-*/*.wal")} == {b"damaged"}
