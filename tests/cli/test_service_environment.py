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
    diagnose = sys.executable, "-m", "caveau", "operator", "diagnose", "-config=/etc/caveau/caveau.hcl"
    sandbox = "systemd-run", "--wait", "--pipe", "--property=ProtectSystem=strict"
    found, missing = "success ] Check Autounseal", "KEY is not in the environment"
    with Machine(tmp_path / "machine") as machine:
        for path, text in _FILES.items():
            machine.run("install", "-D", "/dev/stdin", path, text=text)
        machine.run("systemctl", "daemon-reload")
        assert found in machine.run(*diagnose, check=False)
        assert missing in machine.run(*sandbox, *diagnose, check=False)
        assert found in machine.run(*sandbox, f"--setenv=KEY={'ab' * 32}", *diagnose, check=False)
