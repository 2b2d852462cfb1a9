"""The copy that ``sudo caveau setup`` makes of a checkout, which the service cannot use in place."""

import caveau
import pytest
from caveau.tests.support.waiting import until

from .machine import Machine
from .test_service import READ, set_up
from .wheel import CAVEAU, PREFIX

pytestmark = [pytest.mark.peer, pytest.mark.slow]

COPIES = "/usr/local/lib/caveau"


def test_a_copy_serves_is_replaced_when_damaged_and_is_removed_by_undo(tmp_path):
    """This is one test because each copy takes long."""
    with Machine(tmp_path / "copy", has_wheel=True) as machine:
        use_checkout = f'cd {PREFIX}/lib/*/site-packages; rm -r caveau; ln -s "$0" caveau'
        machine.run("sh", "-ec", use_checkout, *caveau.__path__[:1])
        set_up(machine)
        check_the_name_and_environment_of_the_command(machine)
        check_that_a_missing_python_is_explained_and_ends_the_restarts(machine)
        check_that_a_damaged_copy_is_replaced(machine)
        check_that_undo_keeps_the_data_unless_delete_data_is_set(machine)


def check_the_name_and_environment_of_the_command(machine):
    assert "/usr/local/bin/vault runs" in machine.run("sh", "-c", "rm -f /usr/local/bin/vault; caveau link-vault")
    assert machine.run("sh", "-lc", "env db.url=x vault run -secret=secret/wifi -- printenv db.url") == "x\n"


def check_that_a_missing_python_is_explained_and_ends_the_restarts(machine):
    remedy = f"and then run: sudo {CAVEAU} setup"
    machine.run("sh", "-c", f"cd {COPIES}/*/bin && mv python away")
    machine.run("systemctl", "restart", "caveau", check=False)
    assert remedy in machine.run("sh", "-c", "caveau status 2>&1", check=False)
    until(lambda: remedy in machine.run("journalctl", "--identifier=caveau"))
    assert machine.run("systemctl", "is-active", "caveau", check=False) == "failed\n"
    machine.run("sh", "-c", f"cd {COPIES}/*/bin && mv away python && systemctl start caveau")


def check_that_a_damaged_copy_is_replaced(machine):
    library = f"{COPIES}/*/lib/*/site-packages/cryptography/hazmat/bindings/_rust.abi3.so"
    machine.run("sh", "-c", f"systemctl stop caveau && truncate -s 1M {library}; systemctl start caveau", check=False)
    until(lambda: "program files may be damaged" in machine.run("journalctl"))
    assert "is damaged. Replacing it" in machine.run(CAVEAU, "setup", "-yes")
    assert machine.run("sh", "-lc", READ) == "hunter2"
    assert len(machine.run("ls", COPIES).split()) == 1


def check_that_undo_keeps_the_data_unless_delete_data_is_set(machine):
    machine.run("/usr/local/bin/caveau", "setup", "-undo", "-yes")
    assert machine.run("systemctl", "is-active", "caveau", check=False) == "inactive\n"
    assert machine.created("*caveau*") >= {"/etc/caveau", "/etc/caveau/caveau.hcl", "/var/lib/caveau"}
    machine.run("test", "-s", "/etc/caveau/unseal.key", "-a", "-s", "/var/lib/caveau/data/node-id")

    machine.run(CAVEAU, "setup", "-undo", "-delete-data", "-yes")
    prefixes = ("/etc/", "/opt/", "/usr/local/", "/var/lib/", "/var/log/", "/home/")
    remaining = {path for path in machine.created("*caveau*") if path.startswith(prefixes)}
    assert remaining == {str(PREFIX)}
    assert machine.run("id", "caveau", check=False) == ""
