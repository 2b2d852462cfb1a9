"""``caveau setup -backup-disk``, on a machine with systemd."""

import json

import pytest
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_setup import LOG_IN, parse_credentials
from caveau.tests.installer.wheel import CAVEAU, PYTHON
from caveau.tests.support import released
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

AUTO = "sys/storage/raft/snapshot-auto"
PLUG_IN = "mount --bind /run/stick /mnt/backup"
OTHER_SERVER = "cd /run/stick/caveau; mkdir other; touch other/other.snap; chown -R 4321:4321 other"
LIST_AS_OTHER_SERVER = "setpriv --reuid=4321 --regid=4321 --clear-groups ls /run/stick/caveau/other"
OLD_GUIDE = rf"""
install -d -o caveau -m 700 /mnt/backup/caveau
mkdir -p /etc/systemd/system/caveau.service.d
printf '[Service]\nReadWritePaths=-/mnt/backup/caveau\n' >/etc/systemd/system/caveau.service.d/backup.conf
systemctl daemon-reload && systemctl restart caveau
until caveau token lookup; do sleep 0.2; done
caveau write {AUTO}/config/disk storage_type=local interval=12h retain=20 path_prefix=/mnt/backup/caveau
"""


class Home(Machine):
    def shell(self, script, **options):
        return self.run("sh", "-lc", f"set -e; {script}", **options)

    def read(self, path):
        return json.loads(self.shell(f"caveau read -format=json {path}"))["data"]

    def take_snapshot(self):
        """Return the error, or ""."""
        before = self.read(f"{AUTO}/status/disk")["last_snapshot_end"]
        self.shell(f"caveau write -f {AUTO}/config/disk")
        until(lambda: self.read(f"{AUTO}/status/disk")["last_snapshot_end"] != before)
        return self.read(f"{AUTO}/status/disk")["last_snapshot_error"]

    def set_up(self, *program):
        """Run the first setup, log in, and plug in an empty disk."""
        self.shell("mount --make-rshared /")  # as systemd does outside containers
        password = parse_credentials(self.run(*program, "setup", "-yes"))["Password"]
        self.shell(f"{LOG_IN}; mkdir -p /run/stick /mnt/backup; {PLUG_IN}", PASSWORD=password)

    def use_disk(self, **options):
        return self.run("caveau", "setup", "-yes", "-backup-disk=/mnt/backup", **options)


@pytest.fixture(scope="module")
def shared_machine(tmp_path_factory):
    with Home(tmp_path_factory.mktemp("machines") / "home", has_wheel=True) as booted:
        booted.set_up(CAVEAU)
        booted.use_disk()
        yield booted


@pytest.fixture
def machine(shared_machine):
    """A machine whose disk has only a new snapshot of its server."""
    shared_machine.shell("rm -r /run/stick/caveau; install -d -o caveau -g caveau -m 700 /run/stick/caveau")
    assert shared_machine.take_snapshot() == ""
    return shared_machine


def test_the_disk_of_an_old_guide_survives_an_upgrade_and_the_flag_takes_it_over(tmp_path):
    """Release 0.5.0 had no flag, so its guide showed how to add the schedule."""
    old = "env", f"PYTHONPATH={released.installed(released.V0_5)}", PYTHON, "-P", "-m", "caveau"
    with Home(tmp_path / "upgraded", has_wheel=True) as machine:
        machine.set_up(*old)
        machine.shell(OLD_GUIDE)
        paths = f"{AUTO}/config/daily", f"{AUTO}/config/disk"
        daily, disk = map(machine.read, paths)
        assert "the server restarts" in machine.run(CAVEAU, "setup", "-yes")
        assert not machine.created("*.replaced-*")
        assert [machine.read(path) for path in paths] == [daily | {"keep_latest": True}, disk]
        assert machine.take_snapshot() == ""

        for _ in range(2):  # The second time, no setting changes.
            old_files = machine.run("ls", "/run/stick/caveau").split()
            output = machine.use_disk()
            *kept, new = machine.run("ls", "/run/stick/caveau").split()
            assert (kept, f"Saved and verified /mnt/backup/caveau/{new}" in output) == (old_files, True)
        assert machine.read(f"{AUTO}/config/disk") == disk | {"local_mount_point": "/mnt/backup", "keep_latest": True}


@pytest.mark.parametrize("then", ["true", "systemctl restart caveau; until caveau token lookup; do sleep 0.2; done"])
def test_a_missing_disk_is_a_problem_until_it_returns(machine, then):
    machine.shell(f"umount /mnt/backup; install -d -o caveau /mnt/backup/caveau; {then}")
    assert "no disk is mounted at /mnt/backup" in machine.take_snapshot()
    assert machine.read("sys/problems")["problems"]
    assert machine.run("ls", "-A", "/mnt/backup/caveau") == ""
    machine.shell(PLUG_IN)
    assert machine.take_snapshot() == ""
    assert machine.read("sys/problems")["problems"] == []


def test_the_server_does_not_wait_for_the_disk_even_if_release_0_6_did(machine):
    ordering = "systemctl show --property=After caveau"
    assert "mnt-backup.mount" not in machine.shell(ordering)
    drop_in = "/etc/systemd/system/caveau.service.d/backup-disk.conf"
    machine.shell(rf"sed -i '1a [Unit]\nAfter=mnt-backup.mount\n' {drop_in}; systemctl daemon-reload")
    assert "mnt-backup.mount" in machine.shell(ordering)
    machine.run("caveau", "setup", "-yes")
    assert "mnt-backup.mount" not in machine.shell(ordering)


def test_only_this_servers_snapshots_change_their_owner(machine):
    """The user 4321 stands for this server on an earlier machine, and for another server."""
    machine.shell("cd /run/stick/caveau; touch other.snap; chown -R 4321:4321 .; chmod 700 .")
    machine.use_disk()
    assert machine.shell("cd /run/stick/caveau; find . -uid 4321").split() == [".", "./other.snap"]


def test_a_server_with_its_snapshots_in_a_subdirectory_can_still_reach_them(machine):
    machine.shell(f"{OTHER_SERVER}; chown 4321:4321 .; chmod 700 .")
    machine.use_disk()
    machine.shell(LIST_AS_OTHER_SERVER)


def test_another_servers_group_keeps_its_access(machine):
    machine.shell(f"{OTHER_SERVER}; chown root:4321 .; chmod 750 .")
    with pytest.raises(RuntimeError, match="cannot write to /mnt/backup/caveau"):
        machine.use_disk()
    machine.shell(LIST_AS_OTHER_SERVER)


def test_another_users_subdirectory_stays_reachable_before_its_first_snapshot(machine):
    machine.shell(f"{OTHER_SERVER}; rm other/other.snap; chown root:4321 .; chmod 750 .")
    machine.use_disk(check=False)
    machine.shell(LIST_AS_OTHER_SERVER)


def test_a_subdirectory_with_this_servers_snapshots_is_no_obstacle(machine):
    machine.shell("cd /run/stick/caveau; mkdir other; cp vault-*.snap other; chown 1000:1000 . other; chmod 775 .")
    machine.use_disk()
    assert machine.shell("stat -c %U /run/stick/caveau").strip() == "caveau"


@pytest.mark.parametrize("mode", [700, 775])
def test_another_users_directory_keeps_its_owner_before_its_first_snapshot(machine, mode):
    machine.shell(f"cd /run/stick; rm -r caveau; install -d -o 4321 -g 4321 -m {mode} caveau")
    machine.use_disk()
    assert machine.shell("stat -c %u /run/stick/caveau").strip() == "4321"


def test_a_disk_that_the_sandbox_hides_is_rejected(shared_machine):
    with pytest.raises(RuntimeError, match="The service cannot use /tmp"):
        shared_machine.run("caveau", "setup", "-yes", "-backup-disk=/tmp")


def test_neither_a_full_disk_nor_undo_harms_the_earlier_snapshots(tmp_path):
    with Home(tmp_path / "full", has_wheel=True) as machine:
        machine.set_up(CAVEAU)
        machine.use_disk()
        machine.shell("mkdir /mnt/small; mount -t tmpfs -o size=4k none /mnt/small")
        with pytest.raises(RuntimeError, match=r"The backup on /mnt/small failed: .*does not fit"):
            machine.run("caveau", "setup", "-yes", "-backup-disk=/mnt/small")
        machine.run("systemctl", "is-active", "caveau")

        machine.run(CAVEAU, "setup", "-undo", "-delete-data", "-yes")
        assert machine.run("find", "/etc/systemd/system", "-name", "*backup*") == ""
        assert machine.run("ls", "/run/stick/caveau")
