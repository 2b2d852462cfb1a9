"""``caveau setup`` leaves the owner's files alone, even in the places that it uses itself."""

import shutil
import sys
from itertools import takewhile
from pathlib import Path

import pytest
from caveau.cli.errors import CommandError
from caveau.installer import backup_mount, certificate_sync, configuration, installation, own_files, service, snapshot
from caveau.installer.endpoint import Endpoint
from caveau.installer.site import Site
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_setup import CAVEAU
from caveau.tests.support import released


@pytest.mark.parametrize("clean_up", [installation.remove_old_copies, installation.remove])
def test_only_copies_are_deleted_from_their_directory(clean_up, monkeypatch, home):
    monkeypatch.setattr(installation, "COPIES_DIRECTORY", home)
    monkeypatch.setattr(installation, "LINK_PATH", home / "link")
    for name in ("0123456789ab", "0123456789ab.new", "damaged-a1_b2c3d", "bin", "lib", "plugins"):
        (home / name).mkdir()
    (home / "link").symlink_to("bin/caveau")
    clean_up()
    assert {path.name for path in home.iterdir()} == {"bin", "lib", "plugins", "link"}


@pytest.mark.peer
@pytest.mark.slow
def test_a_unit_is_replaced_only_if_it_runs_this_server(tmp_path):
    unit, text = "/etc/systemd/system/caveau.service", "[Service]\nExecStart=caveau agent -config=/etc/agent.hcl\n"
    with Machine(tmp_path / "machine") as machine:
        machine.run("tee", unit, text=text)
        assert "belongs to another service" in machine.run("sh", "-c", f"! {CAVEAU} setup -yes 2>&1")
        assert machine.run("cat", unit) == text
        machine.run("tee", unit, text="[Service]\nExecStart=caveau server -config=/etc/caveau/caveau.hcl\n")
        assert "This sets up a server" in machine.run(CAVEAU, "setup", "-dry-run")


@pytest.fixture
def site(tmp_path):
    (tmp_path / "config").mkdir()
    return Site(tmp_path / "config", tmp_path / "state", False, (), 8200)


def kept_copies(directory):
    return [file.read_text() for file in directory.rglob("*.replaced-*")]


@pytest.mark.parametrize("action", [lambda runner: runner.start(restart=False), service.SystemdService.remove])
def test_an_edited_unit_is_kept_and_an_unedited_one_is_not(action, site, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(service, "run_tool", lambda *command: "")  # this machine's systemd must not be changed
    runner, unit = service.SystemdService(site), tmp_path / "systemd/user/caveau.service"
    runner.start(restart=False)
    (site.config / "setup-files.json").unlink()  # This and the unit are as 0.7.0 left them.
    unit.write_text(unit.read_text().replace("MemorySwapMax=0\nLimitMEMLOCK=infinity\n", ""))
    for python in ("/new/python", "/newer/python"):
        monkeypatch.setattr(sys, "executable", python)
        runner.start(restart=False)
    assert (kept_copies(tmp_path), capsys.readouterr().err) == ([], "")
    unit.write_text(edited := unit.read_text().replace("/newer/", "/my/"))
    action(runner)
    assert (kept_copies(tmp_path), "is kept as" in capsys.readouterr().err) == ([edited], True)


def test_a_first_setup_keeps_the_owners_ca_file(site):
    site.ca_file.write_text("my CA")
    configuration.write_missing_files(site, Endpoint(site.address, site.port))
    assert kept_copies(site.config) == ["my CA"]


def test_the_copy_of_a_file_in_a_private_directory_is_private(site, tmp_path):
    (tmp_path / "pki").mkdir(mode=0o700)
    site.ca_file.symlink_to(tmp_path / "pki/both.pem")
    site.ca_file.write_text("my CA and its key")
    site.ca_file.chmod(0o644)
    own_files.write(site, site.ca_file, b"new")
    assert [file.stat().st_mode & 0o777 for file in site.config.glob("*.replaced-*")] == [0o600]


def test_a_restore_keeps_a_directory_that_it_has_not_created(site, tmp_path):
    (site.state / "data.restoring").mkdir(parents=True)
    (site.state / "data.restoring/notes").write_text("mine")
    (file := tmp_path / "empty.snap").touch()
    storage = snapshot.find_storage(site)
    with pytest.raises(CommandError, match="not be restored"), snapshot.build_data(site, storage, file, "ab" * 32):
        pass
    assert [notes.read_text() for notes in site.state.glob("*/notes")] == ["mine"]


def test_a_restore_reports_a_loop_of_links(site, tmp_path):
    site.state.mkdir()
    (site.state / "data").symlink_to("data")
    storage = snapshot.find_storage(site)
    with pytest.raises(OSError, match="symbolic links"), snapshot.build_data(site, storage, tmp_path, "ab" * 32):
        pass


BEFORE_0_10 = takewhile(released.V0_10.__ne__, released.RELEASES)  # Later units are recognized by their record.


@pytest.mark.parametrize("release", [released.parameter(name) for name in BEFORE_0_10])
def test_the_unit_of_an_earlier_release_is_replaced_without_a_copy(release, site, tmp_path):
    unit = shutil.copy(released.installed(release) / "caveau/systemd/caveau.service", tmp_path)
    own_files.write(site, Path(unit), b"new")
    assert kept_copies(tmp_path) == []


@pytest.mark.parametrize("text", [
    backup_mount._MARKER + backup_mount._MOUNT_TEXT.format(
        device="/dev/disk/by-uuid/1", device_unit="a.device", path="/mnt/backup", options="nofail,nosuid,nodev"),
    certificate_sync._HEADER + certificate_sync._PATH.format(watches="PathChanged=/etc/ssl/\n"),
    certificate_sync._HEADER + certificate_sync._TIMER,
    service._TIME_SYNC_DROP_IN,
    service._TIME_SYNC_TIMEOUT_DROP_IN,
], ids=["mount", "path", "timer", "clock", "timeout"])  # fmt: skip
@pytest.mark.parametrize("edit", ["", "Nice=5\n"])
def test_a_unit_without_a_record_is_kept_only_if_it_was_edited(text, edit, site, tmp_path):
    (unit := tmp_path / "unit").write_text(text + edit)
    own_files.remove(site, unit)
    assert kept_copies(tmp_path) == ([text + edit] if edit else [])
