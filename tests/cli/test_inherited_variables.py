"""Variables that a script has set, or left unset, for another purpose do not change a command."""

import json
import subprocess

import pytest
from caveau.tests.server.audit.anomalies.entries import line
from caveau.tests.support.peers import CAVEAU, clean_environment

pytestmark = pytest.mark.slow

AGENT = """
vault { address = "%s" }
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template {
  destination = "app.conf"
  contents    = "a"
  command     = "printenv VAULT_ADDR >address"
}
"""


@pytest.fixture
def run(tmp_path):
    def run(*arguments, **variables):
        command, environment = [*CAVEAU, *arguments], clean_environment(tmp_path) | variables
        return subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)

    return run


def test_the_command_of_a_template_gets_only_an_inherited_address(api, run, tmp_path):
    """Docker Compose and dotenv libraries prefer a variable to the application's own address in ``.env``."""
    (tmp_path / "token").write_text(api.server.token)
    (tmp_path / "agent.hcl").write_text(AGENT % api.server.address)
    for inherited in ({}, {"VAULT_ADDR": api.server.address}):
        (tmp_path / "app.conf").unlink(missing_ok=True)
        run("agent", "-config=agent.hcl", "-exit-after-auth", **inherited)
        assert (tmp_path / "address").read_text().split() == list(inherited.values())


def test_an_audit_report_takes_full_paths_in_a_shell_with_a_namespace(run, tmp_path):
    (tmp_path / "log").write_bytes(line() + line(name="userpass-bob", namespace={"id": "a", "path": "shop/"}))
    for path, reader in (("secret/x", "userpass-alice"), ("shop/secret/x", "userpass-bob")):
        report = json.loads(run("audit", "report", "-format=json", f"-path={path}", "log", VAULT_NAMESPACE="team"))
        assert [each["identity"] for each in report["readers"]] == [reader]
