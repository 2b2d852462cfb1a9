"""What ``caveau setup -backup-disk`` without sudo does with the files that are already on the disk."""

import subprocess
from pathlib import Path

import pytest
from caveau.tests.cli.setup.test_recovery import Home
from caveau.tests.support.released import V0_6
from caveau.tests.support.tools import require_namespaces

from .comparison import compared_with

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services"),
]


@pytest.fixture
def stick(tmp_path):
    require_namespaces()
    (path := tmp_path / "stick").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
    yield path
    subprocess.run(["umount", path], check=True)


@compared_with(V0_6)
def test_a_link_on_the_disk_cannot_redirect_the_snapshots(release, stick, tmp_path):
    (elsewhere := tmp_path / "public").mkdir()
    (stick / "caveau").symlink_to(elsewhere)
    result = Home(tmp_path, release.command).setup(f"-backup-disk={stick}")
    with release.fixed():
        assert ([*elsewhere.iterdir()], "is a symbolic link" in result.stderr) == ([], True)


@compared_with(V0_6)
def test_links_to_the_disk_and_within_it_still_work(release, stick, tmp_path):
    (stick / "backups").mkdir()
    (stick / "caveau").symlink_to("backups")
    (tmp_path / "usb").symlink_to(stick)
    assert Home(tmp_path, release.command).setup(f"-backup-disk={tmp_path}/usb").returncode == 0
    assert any(stick.glob("backups/*.snap"))
