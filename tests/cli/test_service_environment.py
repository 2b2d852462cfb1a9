"""Commands that ask a real systemd for the service's variables."""

import sys

import pytest
from caveau.tests.installer.machine import Machine

pytestmark = pytest.mark.peer

_FILES = {
    "/etc/systemd/system/caveau.service": "[Service]\nExecStart=/bin/true\nEnvironmentFile=/etc/%p/%N.%%N\n",
    "/etc/caveau/caveau.%N": f"KEY={'ab' * 32}\n",
    "/etc/caveau/caveau.hcl": """
        storage "inmem" {}
        listener "tcp" { tls_disable = true }
        seal "static" {
            current_key_id = "1"
            current_key = "env://KEY"
        }""",
}


def test_a_command_in_a_sandbox_continues_without_the_variables(tmp_path):
    validate = sys.executable, "-m", "caveau", "operator", "validate-config", "-config=/etc/caveau/caveau.hcl"
    sandbox = "systemd-run", "--wait", "--pipe", "--property=ProtectSystem=strict"
    with Machine(tmp_path / "machine") as machine:
        for path, text in _FILES.items():
            machine.run("install", "-D", "/dev/stdin", path, text=text)
        machine.run("systemctl", "daemon-reload")
        assert "success" in machine.run(*validate)
        assert "KEY is not in the environment" in machine.run(*sandbox, *validate, check=False)
        assert "success" in machine.run(*sandbox, f"--setenv=KEY={'ab' * 32}", *validate)
