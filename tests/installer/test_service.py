"""``sudo caveau setup``, as a first-time user runs it on a new machine with systemd."""

import json
import time
from pathlib import Path

import pytest
from caveau.framework.totp import Totp
from caveau.tests.docs.page import matches

from .machine import Machine
from .test_setup import LOG_IN, parse_credentials
from .wheel import CAVEAU

pytestmark = [pytest.mark.peer, pytest.mark.slow]

READ = "until caveau kv get -mount=secret -field=a wifi 2>/dev/null; do sleep 0.2; done"
PROCESS = "systemctl", "show", "--property=MainPID", "--value", "caveau"


def set_up(machine):
    """Run the setup, log in, and write a secret."""
    machine.setup_output = machine.run("sh", "-c", f"umask 077 && {CAVEAU} setup -yes")  # as on hardened machines
    machine.kept = parse_credentials(machine.setup_output)
    write = f"{LOG_IN} && caveau kv put -mount=secret wifi a=hunter2"
    machine.run("sh", "-lc", write, PASSWORD=machine.kept["Password"])


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """A machine after ``set_up``. Each test leaves it running and logged in, with the current password in ``kept``."""
    with Machine(tmp_path_factory.mktemp("machines") / "home", has_wheel=True) as booted:
        set_up(booted)
        yield booted


def test_the_guide_shows_what_the_setup_prints(machine):
    page = (Path(__file__).parents[2] / "docs/home.md").read_text()
    shown = page.partition("```text\n")[2].partition("```")[0].splitlines()
    assert shown
    assert matches(shown, machine.setup_output.replace("192.0.2.5", "192.168.1.5")), machine.setup_output


def test_the_server_returns_after_a_power_failure_and_a_crash(machine):
    assert machine.kept["Address"] == "https://192.0.2.5:8200/ui/"
    machine.cut_power()
    machine.boot()
    assert machine.run("sh", "-lc", READ) == "hunter2"

    before = machine.run(*PROCESS)
    machine.run("kill", "-KILL", before.strip())
    assert machine.run("sh", "-lc", READ) == "hunter2"
    assert machine.run(*PROCESS) != before


def test_a_second_setup_changes_nothing(machine):
    before = machine.run(*PROCESS)
    output = machine.run(CAVEAU, "setup", "-yes")
    assert (parse_credentials(output), "which is already running" in output) == ({}, True)
    assert machine.run(*PROCESS) == before


def test_the_administrator_may_choose_the_name_that_applications_learn(machine):
    assert (
        machine.run(
            "sh", "-lc", "caveau read -field=name identity/entity/id/$(caveau token lookup -field=entity_id)"
        ).strip()
        == "admin"
    )
    rename = "caveau write identity/entity/id/$(caveau token lookup -field=entity_id) name=sam"
    assert "Success" in machine.run("sh", "-lc", rename)


def test_the_running_service_gets_a_new_name(machine):
    machine.run(CAVEAU, "setup", "-yes", "-new-name=caveau.home.arpa")
    issuer = "caveau read -tls-server-name=caveau.home.arpa -format=raw identity/oidc/.well-known/openid-configuration"
    assert "https://caveau.home.arpa:8200/" in machine.run("sh", "-lc", issuer)


def test_a_forgotten_password_is_replaced(machine):
    guess = "caveau login -no-store -method=userpass username=admin password"
    machine.run("sh", "-lc", f"for n in 1 2 3 4 5; do {guess}=$n; done; true")  # until the lockout
    credentials = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))
    assert credentials["Password"] != machine.kept["Password"]
    assert credentials["Unseal key"] == machine.kept["Unseal key"]
    machine.kept["Password"] = credentials["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=credentials["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


def test_an_administrator_who_has_lost_password_and_phone_gets_back_in(machine):
    key = machine.run("sh", "-lc", "caveau write -f -field=key identity/mfa/self/generate").strip()
    code = Totp(key).code(Totp(key).counter(time.time()))
    machine.run("sh", "-lc", f"caveau write identity/mfa/self/enable key={key} code={code}")
    assert "is on" in machine.run("sh", "-lc", "caveau mfa status")
    old_session = machine.run("sh", "-lc", "caveau print token").strip()

    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert "is off" in machine.run("sh", "-lc", "caveau mfa status")
    assert "403" in machine.run("sh", "-lc", "VAULT_TOKEN=$OLD caveau token lookup 2>&1; true", OLD=old_session)
    accessors = machine.run("sh", "-lc", "caveau list -format=json auth/token/accessors")
    assert len(json.loads(accessors)) == 1, "the temporary root token is revoked"


def test_setup_restores_a_deleted_admin_policy(machine):
    machine.run("sh", "-lc", "caveau policy delete admin")
    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


def test_a_disabled_administrator_gets_back_in(machine):
    machine.run("sh", "-lc", "caveau write identity/entity/id/$(caveau token lookup -field=entity_id) disabled=true")
    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


def test_a_lost_key_file_is_replaced_with_what_the_owner_has_kept(machine):
    machine.run("rm", "/etc/caveau/unseal.key")
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes", text=machine.kept["Unseal key"])
    assert machine.run("sh", "-lc", READ) == "hunter2"
    machine.run("chown", "root:root", "/etc/caveau/unseal.key")  # as if root had restored a copy
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes")
    assert machine.run("sh", "-lc", READ) == "hunter2"


def test_a_new_machine_is_restored_from_a_snapshot(machine, tmp_path):
    """Only the snapshot and the credentials that the owner saved remain of the lost machine."""
    machine.run("sh", "-lc", "caveau operator raft snapshot save /root/saved.snap")
    new = Machine(tmp_path / "new", has_wheel=True)
    new.link_from(machine, "root/saved.snap")
    new.link_from(machine, "etc/caveau/caveau.hcl")  # as from a backup
    with new:
        restore = CAVEAU, "setup", "-yes", "-restore=/root/saved.snap"
        new.run(*restore, text="0" * 64, check=False)  # a wrong key must not be stored
        output = new.run(*restore, text=machine.kept["Unseal key"])
        assert parse_credentials(output) == {}
        assert "Notifications are off" in output
        new.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
        assert new.run("sh", "-lc", READ) == "hunter2"
        new.run("systemctl", "restart", "caveau")
        assert new.run("sh", "-lc", READ) == "hunter2"
