"""``caveau setup`` sends no credential to the server's TCP port, which any local user can take during a restart."""

import json
import subprocess
from pathlib import Path

import pytest
from caveau.tests.installer.test_recovery import Home
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.waiting import until

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services"),
]


def test_no_credential_is_sent_to_the_port(tmp_path):
    home, log = Home(tmp_path), tmp_path / "audit.log"
    with (tmp_path / ".config/caveau/caveau.hcl").open("a") as config:
        config.write(f'audit "file" "log" {{\n options {{\n file_path = "{log}"\n }}\n}}\n')
    result = home.setup("-new-password", "-proxy=https://caveau.home.arpa")
    assert result.returncode == 0, result.stderr
    requests = [json.loads(line).get("request", {}) for line in log.read_text().splitlines()]
    with_credentials = [each for each in requests if each.get("client_token") or "/login/" in each.get("path", "")]
    assert {"sys/config/address", "auth/userpass/login/admin"} <= {each["path"] for each in with_credentials}
    assert [each["path"] for each in with_credentials if each.get("remote_port")] == []


def test_an_installation_with_long_directory_names_gets_a_new_password(tmp_path):
    directory = tmp_path / ("long name " * 12)
    directory.mkdir()
    home = Home(directory)
    home.environment["VAULT_CACERT"] = str(directory / ".config/caveau/ca.pem")
    config = directory / ".config/caveau/caveau.hcl"
    before = config.read_text()
    home.environment["TMPDIR"] = str(directory)
    result = home.setup("-new-password")
    assert (result.returncode, config.read_text()) == (0, before), result.stderr
    with home.serving():
        assert home.log_in().returncode == 0


def test_the_ca_certificate_comes_only_from_the_server_behind_a_proxy(tmp_path):
    home, ca_file = Home(tmp_path), tmp_path / ".config/caveau/ca.pem"
    assert home.setup("-proxy=https://localhost").returncode == 0
    certificate = ca_file.read_text()
    ca_file.write_text("outdated")
    assert (home.setup().returncode, ca_file.read_text()) == (0, certificate)
    home.environment |= {"VAULT_ADDR": f"http://127.0.0.1:{home.port}", "VAULT_TOKEN": "root"}
    flags = "-dev", "-dev-root-token-id=root", f"-dev-listen-address=127.0.0.1:{home.port}"
    with subprocess.Popen([*CAVEAU, "server", *flags], env=home.environment) as other:
        try:
            until(lambda: home.caveau("secrets", "enable", "pki").returncode == 0)
            assert home.caveau("write", "pki/root/generate/internal", "common_name=Other").returncode == 0
            assert home.setup().returncode == 0
        finally:
            other.terminate()
    assert ca_file.read_text() == certificate
