"""``caveau setup`` without root, on a machine with systemd: the server runs as a user service."""

import re
import sys
from pathlib import Path

import caveau
import pytest
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_service import READ
from caveau.tests.installer.test_setup import CAVEAU, parse_credentials
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.peer

PROCESS = "systemctl --user show --property=MainPID --value caveau"
FAST_RESTART = "[Service]\nRestartSec=100ms\n"  # instead of 5 seconds after a crash


class Home(Machine):
    """A machine with the unprivileged user ann."""

    settings: dict[str, str]
    """The environment variables for her clients, as printed by the setup."""

    def ann(self, command: str, text: str = "") -> str:
        """Run a shell command in a new login session of ann, which is closed afterwards."""
        return self.run("runuser", "--login", "ann", "--command", command, text=text)

    def read(self) -> str:
        """Wait for the server and return ann's secret. This avoids logging in as ann, which would start her
        services.
        """
        path = f"{CAVEAU.parent}:/usr/bin:/bin"
        return self.run("sh", "-c", READ, HOME="/home/ann", PATH=path, **self.settings)


@pytest.fixture
def machine(tmp_path):
    """A machine on which ann has run the setup, logged in, and written a secret."""
    with Home(tmp_path / "user-service") as booted:
        booted.run("useradd", "--create-home", "--shell", "/bin/sh", "ann")
        booted.run("chmod", "a+x", *CAVEAU.parents, *Path(sys.executable).resolve().parents)  # if this is root's home
        booted.run("install", "-D", "/dev/stdin", "/etc/systemd/user/caveau.service.d/soon.conf", text=FAST_RESTART)
        output = booted.ann(f"{CAVEAU} setup -yes")
        booted.settings = dict(re.findall(r"(VAULT_\w+)=(\S+)", output))
        log_in, write, *_ = re.findall(rf"^  ({CAVEAU} .*)", output, re.M)  # the next steps that the setup suggests
        export = re.search(r"export VAULT_.*", output)[0]
        booted.ann(f"{export}; {log_in} password=- && {write} a=hunter2", parse_credentials(output)["Password"])
        yield booted


@pytest.mark.slow
def test_a_users_service_from_the_setup_to_undo(machine):
    check_that_the_server_returns_after_a_power_failure_and_a_crash(machine)
    check_that_a_second_setup_changes_nothing_before_an_upgrade(machine)
    check_that_the_journal_explains_a_missing_python(machine)
    check_that_undo_keeps_the_data_unless_delete_data_is_set(machine)


def check_that_the_server_returns_after_a_power_failure_and_a_crash(machine):
    machine.cut_power()
    machine.boot()
    assert machine.read() == "hunter2"

    before = machine.ann(PROCESS)
    machine.ann("systemctl --user kill --signal=KILL caveau")
    assert machine.read() == "hunter2"
    assert machine.ann(PROCESS) != before


def check_that_a_second_setup_changes_nothing_before_an_upgrade(machine):
    before = machine.ann(PROCESS)
    assert parse_credentials(machine.ann(f"{CAVEAU} setup -yes")) == {}
    assert machine.ann(PROCESS) == before

    version = Path(caveau.__file__).with_name("version.py")
    machine.run("sed", "-i", 's/^RELEASE = .*/RELEASE = "99.0.0"/', version)  # only on that machine
    machine.ann(f"{CAVEAU} setup -yes")
    assert machine.ann(PROCESS) != before


def check_that_the_journal_explains_a_missing_python(machine):
    machine.run("mv", sys.executable, f"{sys.executable}.away")  # only on that machine
    machine.ann("systemctl --user restart caveau || true")
    until(lambda: ": Caveau cannot run. Install it again" in machine.run("journalctl"))
    until(lambda: machine.ann("systemctl --user is-failed caveau || true") == "failed\n")
    assert machine.ann("systemctl --user show --property=NRestarts --value caveau") == "0\n"
    machine.run("mv", f"{sys.executable}.away", sys.executable)
    machine.ann("systemctl --user reset-failed; systemctl --user restart caveau")


def check_that_undo_keeps_the_data_unless_delete_data_is_set(machine):
    machine.run("runuser", "-u", "ann", "--", CAVEAU, "setup", "-undo", "-yes", HOME="/home/ann")  # as with sudo -u
    assert machine.ann("systemctl --user is-active caveau || true") == "inactive\n"
    machine.ann("test -s .config/caveau/unseal.key -a -s .local/share/caveau/data/node-id")

    machine.ann(f"{CAVEAU} setup -undo -delete-data -yes")
    assert machine.ann("find . -name '*caveau*'") == ""
