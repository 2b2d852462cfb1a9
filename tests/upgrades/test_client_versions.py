"""``caveau sync`` and a server of which only one knows client versions."""

import subprocess

import pytest
from caveau.cli.http.client import Client, ClientError
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.support import released
from caveau.tests.support.peers import CAVEAU, clean_environment, free_port, wait_for_start

V0_11 = "981a1fbcb"


@pytest.mark.slow
@pytest.mark.parametrize(("older", "shown"), [("client", " unknown (outdated) "), ("server", " unknown  ")])
def test_secrets_arrive_and_the_version_is_unknown(tmp_path, older, shown):
    programs = {"client": CAVEAU, "server": CAVEAU, older: released.command(V0_11)}
    address, log = f"127.0.0.1:{free_port()}", tmp_path / "log"
    environment = clean_environment(tmp_path) | {"VAULT_ADDR": f"http://{address}", "VAULT_TOKEN": "root"}
    admin = Client(Settings(parse_address(environment["VAULT_ADDR"]), token="root"))
    (project := tmp_path / "app").mkdir()

    def run(program, *arguments, text=""):
        command = [*program, *arguments]
        result = subprocess.run(command, cwd=project, env=environment, input=text, capture_output=True, text=True)
        assert result.returncode == 0, result.stderr
        assert "client_version" not in result.stderr
        return result.stdout

    command = [*programs["server"], "server", "-dev", "-dev-root-token-id=root", f"-dev-listen-address={address}"]
    with log.open("w") as out, subprocess.Popen(command, env=environment, stdout=out, stderr=out) as server:
        try:
            wait_for_start(server, log, lambda: admin.write("secret/data/app", {"data": {"PW": "a1"}}), ClientError)
            code = run(CAVEAU, "machine", "add", "nas", "-read=secret/app", "-field=join_code")
            run(programs["client"], "machine", "join", text=code)
            run(programs["client"], "sync", "add", "secret/app")
            assert "PW=a1" in (project / ".env").read_text()
            assert shown in run(CAVEAU, "machine", "list")
        finally:
            server.terminate()
