"""A file system of its own for snapshots."""

import subprocess

import pytest
from caveau.tests.support.tools import require_namespaces


@pytest.fixture
def stick(tmp_path):
    require_namespaces()
    (path := tmp_path / "stick").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
    yield path
    subprocess.run(["umount", path], check=True)
