"""What ``caveau setup -backup-disk`` without sudo does with the files that are already on the disk."""

from pathlib import Path

import pytest
from caveau.tests.installer.test_recovery import Home
from caveau.tests.support.backup_disk import stick as stick

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services"),
]


def test_a_link_on_the_disk_cannot_redirect_the_snapshots(stick, tmp_path):
    (elsewhere := tmp_path / "public").mkdir()
    (stick / "caveau").symlink_to(elsewhere)
    result = Home(tmp_path).setup(f"-backup-disk={stick}")
    assert ([*elsewhere.iterdir()], "is a symbolic link" in result.stderr) == ([], True)


def test_links_to_the_disk_and_within_it_still_work(stick, tmp_path):
    (stick / "backups").mkdir()
    (stick / "caveau").symlink_to("backups")
    (tmp_path / "usb").symlink_to(stick)
    assert Home(tmp_path).setup(f"-backup-disk={tmp_path}/usb").returncode == 0
    assert any(stick.glob("backups/*.snap"))
