"""What ``sudo caveau setup`` does with the files of a server that an earlier release has set up."""

import pytest
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_setup import CAVEAU
from caveau.tests.support import released

pytestmark = [pytest.mark.long, pytest.mark.peer]

_UNIT = "/etc/systemd/system/caveau.service"


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """Yield a machine that 0.7.0 has set up, and a function that repeats the setup."""
    old, flags = released.command(released.V0_7), ("setup", "-yes", "-backup-disk=/mnt/backup")
    with Machine(tmp_path_factory.mktemp("machines") / "home") as machine:
        machine.run("sh", "-ec", "mount --make-rshared /; mkdir -p /mnt/backup; mount -t tmpfs none /mnt/backup")
        machine.run(*old, *flags)
        yield machine, lambda: machine.run(CAVEAU, *flags)


def test_an_unedited_setup_takes_over_its_snapshots_from_an_earlier_machine_and_leaves_no_copies(home):
    machine, set_up = home
    machine.run("chown", "-R", "4321:4321", "/mnt/backup/caveau")
    set_up()
    assert (machine.run("find", "/mnt/backup", "-uid", "4321"), machine.created("*.replaced-*")) == ("", set())


def test_another_server_keeps_its_snapshots_and_their_directory(home):
    machine, set_up = home
    machine.run("sh", "-ec", "cd /mnt/backup/caveau; touch other.snap; chown 4321:4321 . other.snap")
    set_up()
    owners = machine.run("stat", "-c", "%u", "/mnt/backup/caveau", "/mnt/backup/caveau/other.snap").split()
    assert owners == ["4321", "4321"]


def test_edits_are_not_lost(home):
    machine, set_up = home
    files = _UNIT, f"{_UNIT}.d/backup-disk.conf", "/etc/profile.d/caveau.sh", "/etc/caveau/ca.pem"
    machine.run("tee", "-a", *files, text="# my edit\n")
    set_up()
    kept = machine.run("grep", "-rl", "# my edit", "/etc/systemd/system", "/etc/profile.d", "/etc/caveau", check=False)
    assert sorted(file.partition(".replaced-")[0] for file in kept.split()) == sorted(files)


@pytest.mark.parametrize(("link_owner", "disk_owner"), [("root", "root"), ("caveau", "caveau"), ("caveau", "root")])
def test_a_restore_follows_a_link_of_the_service_only_to_a_directory_of_the_service(home, link_owner, disk_owner):
    machine, _ = home
    disk = "/var/lib/caveau/disk"
    script = f"""
        systemctl stop caveau; rm -rf /var/lib/caveau/data {disk}; install -d -o {disk_owner} {disk}
        ln -s {disk} /var/lib/caveau/data; chown -h {link_owner} /var/lib/caveau/data
        ls /var/lib/caveau/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(CAVEAU, "setup", "-yes", f"-restore={snapshot}", check=link_owner == disk_owner)
    if link_owner == disk_owner:
        assert "node-id" in machine.run("ls", disk)
    else:
        assert machine.run("stat", "-c", "%U", disk).strip() == "root"


def test_a_restore_does_not_follow_a_link_of_the_service_behind_one_of_root(home):
    machine, _ = home
    script = """
        systemctl stop caveau; cd /var/lib/caveau; rm -rf data disk; mkdir /srv/planted
        ln -s disk/planted data; ln -s /srv disk; chown -h caveau disk
        ls $PWD/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(CAVEAU, "setup", "-yes", f"-restore={snapshot}", check=False)
    assert machine.run("stat", "-c", "%U", "/srv/planted").strip() == "root"


@pytest.mark.parametrize("link_owner", ["root", "caveau"])
def test_a_restore_checks_the_links_above_the_data_directory(home, link_owner):
    machine, _ = home
    script = f"""
        systemctl stop caveau; cd /var/lib/caveau; rm -rf data disk /var/lib/caveau/root
        install -d root root/raft; ln -s root disk; chown -h {link_owner} disk
        sed -i 's|"/var/lib/caveau/data"|"/var/lib/caveau/disk/raft"|' /etc/caveau/caveau.hcl
        ls $PWD/snapshots/*.snap | tail -n 1"""
    snapshot = machine.run("sh", "-ec", script).strip()
    machine.run(CAVEAU, "setup", "-yes", f"-restore={snapshot}", check=link_owner == "root")
    owner = machine.run("stat", "-c", "%U", "/var/lib/caveau/root/raft").strip()
    if link_owner == "root":
        assert owner == "caveau"
    else:
        assert owner == "root"


def test_a_first_setup_replaces_the_unit_of_a_deleted_server_but_not_that_of_an_agent(tmp_path):
    old, agent_unit = released.command(released.V0_7), "[Service]\nExecStart=caveau agent -config=/etc/agent.hcl\n"
    delete_server = "sh", "-ec", "systemctl stop caveau; rm -r /etc/caveau /var/lib/caveau"
    with Machine(tmp_path / "machine") as machine:
        machine.run(*old, "setup", "-yes")
        machine.run(*delete_server)
        machine.run(CAVEAU, "setup", "-yes")
        machine.run("systemctl", "is-active", "caveau")

        machine.run(*delete_server)
        machine.run("tee", _UNIT, text=agent_unit)
        machine.run(CAVEAU, "setup", "-yes", check=False)
        unit = machine.run("cat", _UNIT)
    assert unit == agent_unit
