"""``sync install`` on a machine with its own systemd."""

import sys
from pathlib import Path

import pytest
from caveau.tests.installer.machine import TIMEOUT_SECONDS, Machine
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


def test_the_service_delivers_and_runs_a_due_command_after_a_boot_without_the_server(tmp_path):
    caveau = Path(sys.executable).with_name("caveau")
    with Machine(tmp_path / "nas") as machine:

        def shell(text):
            return machine.run("sh", "-ec", f"cd /srv; {text}", VAULT_ADDR="http://127.0.0.1:8200", VAULT_TOKEN="root")

        def wait_for(text):
            until(lambda: shell(f"{text}; echo done"), TIMEOUT_SECONDS, ignoring=RuntimeError)

        machine.run(caveau, "write-client", "/usr/local/bin/caveau")
        machine.run("systemd-run", caveau, "server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token")
        wait_for("caveau kv put secret/app PW=old")
        shell("""
            caveau machine add nas -read=secret/app -field=join_code | caveau machine join
            caveau sync add secret/app
            sed -i '1i command = ["cp", ".env", "applied/"]' caveau.toml
            caveau kv put secret/app PW=new
            caveau sync install
        """)
        wait_for("caveau sync status | grep 'cp exited'")
        shell("mkdir applied")
        machine.cut_power()
        machine.boot()
        wait_for("grep PW=new applied/.env")
        shell("caveau sync uninstall; grep PW=new .env")
        assert not machine.created("caveau-sync-*")
