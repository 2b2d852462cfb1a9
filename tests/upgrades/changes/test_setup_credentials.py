"""``caveau setup`` sends no credential to the server's TCP port, which any local user can take during a restart."""

import json
from pathlib import Path

import pytest
from caveau.tests.cli.setup.test_recovery import Home
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import V0_4

from .comparison import compared_with

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services"),
]


@compared_with(V0_4)
def test_no_credential_is_sent_to_the_port(release, tmp_path):
    home, log = Home(tmp_path, release.command), tmp_path / "audit.log"
    with (tmp_path / ".config/caveau/caveau.hcl").open("a") as config:
        config.write(f'audit "file" "log" {{\n options {{\n file_path = "{log}"\n }}\n}}\n')
    result = home.setup("-new-password", "-proxy=https://caveau.home.arpa")
    assert result.returncode == 0, result.stderr
    requests = [json.loads(line).get("request", {}) for line in log.read_text().splitlines()]
    with_credentials = [each for each in requests if each.get("client_token") or "/login/" in each.get("path", "")]
    assert {"sys/config/address", "auth/userpass/login/admin"} <= {each["path"] for each in with_credentials}
    with release.fixed():
        assert [each["path"] for each in with_credentials if each.get("remote_port")] == []


@compared_with(V0_4)
def test_an_installation_with_long_directory_names_gets_a_new_password(release, tmp_path):
    directory = tmp_path / ("long name " * 12)
    directory.mkdir()
    home = Home(directory, release.command)
    home.environment["VAULT_CACERT"] = str(directory / ".config/caveau/ca.pem")
    config = directory / ".config/caveau/caveau.hcl"
    before, home.program = config.read_text(), CAVEAU
    home.environment["TMPDIR"] = str(directory)
    result = home.setup("-new-password")
    assert (result.returncode, config.read_text()) == (0, before), result.stderr
    with home.serving():
        assert home.log_in().returncode == 0
