"""The steps of "Use the server's own CA with Caddy" in docs/home.md, in a network namespace with the real Caddy."""

import json
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from caveau.tests.clients.home_network import HOST_NAME, HomeServer
from caveau.tests.server.running import ServerProcess
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.tools import find, require_success
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SERVER, LAN_ADDRESS = f"https://{HOST_NAME}", "192.168.1.5"
PAGE = (Path(__file__).parents[2] / "docs/home.md").read_text()
SECTION = PAGE.split("### Use the server's own CA with Caddy\n")[1].split("\n#")[0]
COMMANDS, SITE, DIRECTIVE = re.findall(r"(?s)```\w+\n(.*?)```", SECTION)
CADDY_OPTIONS = "{\nadmin off\nskip_install_trust\n}\n"
PREPARE = f"""
    ip link set lo up
    ip address add {LAN_ADDRESS}/32 dev lo
    mount --bind hosts /etc/hosts
    touch ready
    exec sleep infinity
"""


class Home:
    """A server that runs behind Caddy, which has a certificate. The listener does not name the PKI mount yet."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        caddy, unshare = find("caddy"), ["unshare", "--mount", "--net"]
        require_success(*unshare, "true")
        self.machine = HomeServer(folder / "machine")
        self.machine.set_up(f"-proxy={SERVER}")
        (folder / "hosts").write_text(f"127.0.0.1 localhost\n{LAN_ADDRESS} {HOST_NAME}\n")
        network = stack.enter_context(run_process([*unshare, "sh", "-ec", PREPARE], folder))
        until((folder / "ready").exists, unless=lambda: network.poll() is not None)
        self._inside = find("nsenter"), f"--target={network.pid}", "--mount", "--net", f"--wd={folder}"
        self._environment = clean_environment(folder) | {"VAULT_ADDR": "http://127.0.0.1:8200"}

        (folder / "server").mkdir()
        self._folder, self._stack = folder, stack
        self.start_server()
        self.output(f"caveau login -method=userpass username=admin password={self.machine.shown['Password']}")

        binding = dict(re.findall(r"(?m)^(id|key) +(\S+)$", self.output(COMMANDS)))
        site = SITE.replace("ID KEY", f"{binding['id']} {binding['key']}")
        (folder / "caddy").mkdir()
        (folder / "Caddyfile").write_text(CADDY_OPTIONS + site)
        stack.enter_context(run_process([*self._inside, caddy, "run", "--config=Caddyfile"], folder / "caddy"))
        until(lambda: not self.run(self.curl("sys/health")).returncode, 30, (folder / "caddy/log").read_text)

    def start_server(self) -> None:
        self.server = ServerProcess(self._folder / "server", f"-config={self.machine.config}", wrapper=self._inside)
        self._stack.callback(self.server.end)
        self.server.started()
        self.server.wait_for(lambda: not self.run("curl -sf $VAULT_ADDR/v1/sys/health").returncode)

    def curl(self, path: str) -> str:
        return f"curl -sf --noproxy '*' --cacert {self.machine.ca_file} {SERVER}/v1/{path}"

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        script = f'caveau() {{ {sys.executable} -P -m caveau "$@"; }}\n{script}'
        return subprocess.run(
            [*self._inside, "sh", "-ec", script], env=self._environment, capture_output=True, text=True
        )

    def output(self, script: str) -> str:
        result = self.run(script)
        assert not result.returncode, result.stderr
        return result.stdout


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    with ExitStack() as stack:
        yield Home(tmp_path_factory.mktemp("home"), stack)


def test_other_machines_keep_their_acme_urls(home):
    home.output("caveau write pki/config/acme enabled=true")
    directory = json.loads(home.output(home.curl("pki/acme/directory")))
    assert directory["newOrder"] == f"{SERVER}/v1/pki/acme/new-order"


def test_caddys_mount_requires_a_key_and_certifies_only_the_servers_name(home):
    assert json.loads(home.output(home.curl("pki-caddy/acme/directory")))["meta"]["externalAccountRequired"]
    assert "not allowed" in home.run("caveau write pki-caddy/issue/server common_name=nas.home.arpa").stderr


def test_a_host_trusts_the_ca_only_after_the_listener_names_its_mount(home):
    join = "caveau machine new-code nas -field=join_code | caveau machine join"
    home.output("caveau machine add nas")
    home.output("caveau write pki/roles/home allowed_domains=home.arpa allow_subdomains=true key_type=ec")
    assert "Cannot verify the server" in home.run(join).stderr

    config = home.machine.config
    config.write_text(config.read_text().replace('listener "tcp" {\n', f'listener "tcp" {{\n  {DIRECTIVE}', 1))
    home.server.end()
    home.start_server()
    assert "could impersonate" in home.run(f"caveau write pki/issue/home common_name={HOST_NAME}").stderr
    assert f"Joined {SERVER} as nas" in home.output(join)
    assert "has no effect" not in home.server.log
