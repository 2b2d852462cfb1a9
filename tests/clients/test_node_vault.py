"""Runs `node/session.js`, a node-vault client, against an uninitialised server."""

import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.peers import Server, clean_environment

pytestmark = pytest.mark.peer


@pytest.mark.slow
def test_server_lifecycle(node: Path, new_server: Server, tmp_path: Path) -> None:
    result = subprocess.run(
        ["node", node / "session.js", new_server.address],
        env=clean_environment(tmp_path),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert result.returncode == 0, result.stderr
