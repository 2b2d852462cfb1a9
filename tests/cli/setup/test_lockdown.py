"""``caveau setup -lockdown`` with real servers."""

import shutil
import subprocess

import pytest
from caveau.tests.cli.setup import test_recovery
from caveau.tests.support.waiting import until

home = test_recovery.home
pytestmark = [pytest.mark.heavy, pytest.mark.long]


def test_a_killed_lockdown_is_resumed_and_its_snapshot_restores_with_the_new_key(home):
    key_file, data = home.path / ".config/caveau/unseal.key", home.path / ".local/share/caveau"
    old_key, command = key_file.read_text(), [*home.program, "setup", "-yes", f"-port={home.port}"]
    with home.serving():
        assert home.log_in().returncode == 0
        assert home.caveau("audit", "enable", "-path=raw", "file", "file_path=discard", "log_raw=true").returncode == 0
    with subprocess.Popen([*command, "-lockdown"], env=home.environment, stdout=subprocess.DEVNULL) as setup:
        until(lambda: key_file.read_text() != old_key or setup.poll() is not None)
        setup.kill()
    until(lambda: home.caveau("status").returncode == 1)
    result, new_key = home.setup(), key_file.read_text()
    assert result.returncode == 0, result.stderr
    assert new_key != old_key
    assert "no snapshot with the new keys" not in result.stdout
    assert "'raw/' was disabled" in result.stderr
    assert all(text in result.stdout for text in (new_key, "all tokens were revoked", "\npki/\n", "authority/rotate"))
    assert not key_file.with_suffix(".key.new").exists()

    snapshot = shutil.copy(max(data.glob("snapshots/*.snap"), key=lambda file: file.stat().st_mtime), home.path)
    shutil.rmtree(data)
    shutil.rmtree(key_file.parent)
    for key, code in ((old_key, 1), (new_key, 0)):
        restore = subprocess.run([*command, f"-restore={snapshot}"], env=home.environment, input=key, text=True)
        assert restore.returncode == code
    with home.serving():
        assert "403" in home.caveau("token", "lookup").stderr
        assert home.log_in().returncode == 0
        assert "setup -lockdown" in " ".join(home.caveau("operator", "lockdown").stderr.split())
