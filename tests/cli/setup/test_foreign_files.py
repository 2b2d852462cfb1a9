"""``caveau setup`` leaves the owner's files alone, even in the places that it uses itself."""

import pytest
from caveau.cli.setup import installation
from caveau.tests.cli.setup.machine import Machine
from caveau.tests.cli.setup.test_setup import CAVEAU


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
