"""What ``sudo caveau setup`` does with an existing server or unit, and with the snapshots on a backup disk."""

import json

import pytest
from caveau.tests.cli.setup.machine import Machine
from caveau.tests.cli.setup.test_setup import CAVEAU
from caveau.tests.support import released

from .comparison import CURRENT, Release

pytestmark = [pytest.mark.long, pytest.mark.peer]

_UNIT = "/etc/systemd/system/caveau.service"


@pytest.fixture(scope="module", params=[CURRENT, released.V0_7])
def home(request, tmp_path_factory):
    """Yield the release under test, a machine that 0.7.0 has set up, and a function that repeats the setup."""
    old, flags = released.command(released.V0_7), ("setup", "-yes", "-backup-disk=/mnt/backup")
    command = [CAVEAU] if request.param == CURRENT else old
    with Machine(tmp_path_factory.mktemp("machines") / "home") as machine:
        machine.run("sh", "-ec", "mount --make-rshared /; mkdir -p /mnt/backup; mount -t tmpfs none /mnt/backup")
        machine.run(*old, *flags)
        yield Release(request.param), machine, lambda: machine.run(*command, *flags)


def test_an_unedited_setup_takes_over_its_snapshots_from_an_earlier_machine_and_leaves_no_copies(home):
    _, machine, set_up = home
    machine.run("chown", "-R", "4321:4321", "/mnt/backup/caveau")
    set_up()
    assert (machine.run("find", "/mnt/backup", "-uid", "4321"), machine.created("*.replaced-*")) == ("", set())


def test_another_server_keeps_its_snapshots_and_their_directory(home):
    release, machine, set_up = home
    machine.run("sh", "-ec", "cd /mnt/backup/caveau; touch other.snap; chown 4321:4321 . other.snap")
    set_up()
    owners = machine.run("stat", "-c", "%u", "/mnt/backup/caveau", "/mnt/backup/caveau/other.snap").split()
    with release.fixed():
        assert owners == ["4321", "4321"]


def test_edits_are_not_lost(home):
    release, machine, set_up = home
    files = _UNIT, f"{_UNIT}.d/backup-disk.conf", "/etc/profile.d/caveau.sh", "/etc/caveau/ca.pem"
    machine.run("tee", "-a", *files, text="# my edit\n")
    set_up()
    kept = machine.run("grep", "-rl", "# my edit", "/etc/systemd/system", "/etc/profile.d", "/etc/caveau", check=False)
    with release.fixed():
        assert sorted(file.partition(".replaced-")[0] for file in kept.split()) == sorted(files)


@pytest.mark.parametrize(("link_owner", "disk_owner"), [("root", "root"), ("caveau", "caveau"), ("caveau", "root")])
def test_a_restore_follows_a_link_of_the_service_only_to_a_directory_of_the_service(home, link_owner, disk_owner):
    release, machine, _ = home
    command, disk = [CAVEAU] if release.is_current else released.command(released.V0_7), "/var/lib/caveau/disk"
    script = f"""
        systemctl stop caveau; rm -rf /var/lib/caveau/data {disk}; install -d -o {disk_owner} {disk}
        ln -s {disk} /var/lib/caveau/data; chown -h {link_owner} /var/lib/caveau/data
        ls /var/lib/caveau/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(*command, "setup", "-yes", f"-restore={snapshot}", check=link_owner == disk_owner)
    if link_owner == disk_owner:
        assert "node-id" in machine.run("ls", disk)
    else:
        with release.fixed():
            assert machine.run("stat", "-c", "%U", disk).strip() == "root"


def test_a_restore_does_not_follow_a_link_of_the_service_behind_one_of_root(home):
    release, machine, _ = home
    command = [CAVEAU] if release.is_current else released.command(released.V0_7)
    script = """
        systemctl stop caveau; cd /var/lib/caveau; rm -rf data disk; mkdir /srv/planted
        ln -s disk/planted data; ln -s /srv disk; chown -h caveau disk
        ls $PWD/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(*command, "setup", "-yes", f"-restore={snapshot}", check=False)
    with release.fixed():
        assert machine.run("stat", "-c", "%U", "/srv/planted").strip() == "root"


@pytest.mark.parametrize("link_owner", ["root", "caveau"])
def test_a_restore_checks_the_links_above_the_data_directory(home, link_owner):
    release, machine, _ = home
    command = [CAVEAU] if release.is_current else released.command(released.V0_7)
    script = f"""
        systemctl stop caveau; cd /var/lib/caveau; rm -rf data disk /var/lib/caveau/root
        install -d root root/raft; ln -s root disk; chown -h {link_owner} disk
        sed -i 's|"/var/lib/caveau/data"|"/var/lib/caveau/disk/raft"|' /etc/caveau/caveau.hcl
        ls $PWD/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(*command, "setup", "-yes", f"-restore={snapshot}", check=link_owner == "root")
    owner = machine.run("stat", "-c", "%U", "/var/lib/caveau/root/raft").strip()
    if link_owner == "root":
        assert owner == "caveau"
    else:
        with release.fixed():
            assert owner == "root"


@pytest.mark.parametrize("release", [CURRENT, released.V0_7], indirect=True)
def test_a_first_setup_replaces_the_unit_of_a_deleted_server_but_not_that_of_an_agent(release, tmp_path):
    old, agent_unit = released.command(released.V0_7), "[Service]\nExecStart=caveau agent -config=/etc/agent.hcl\n"
    command = [CAVEAU] if release.is_current else old
    delete_server = "sh", "-ec", "systemctl stop caveau; rm -r /etc/caveau /var/lib/caveau"
    with Machine(tmp_path / "machine") as machine:
        machine.run(*old, "setup", "-yes")
        machine.run(*delete_server)
        machine.run(*command, "setup", "-yes")
        machine.run("systemctl", "is-active", "caveau")

        machine.run(*delete_server)
        machine.run("tee", _UNIT, text=agent_unit)
        machine.run(*command, "setup", "-yes", check=not release.is_current)
        unit = machine.run("cat", _UNIT)
    with release.fixed():
        assert unit == agent_unit


def test_the_previous_setup_downgrades_a_home_server(tmp_path):
    with Machine(tmp_path / "machine") as machine:
        machine.run(CAVEAU, "setup", "-yes")
        machine.run(*released.command(released.V0_9), "setup", "-yes")
        script = ". /etc/profile.d/caveau.sh; curl -s --cacert $VAULT_CACERT $VAULT_ADDR/v1/sys/health"
        health = json.loads(machine.run("sh", "-ec", script))
    assert (health["caveau_version"].partition("+")[0], health["sealed"]) == ("0.9.0", False)
