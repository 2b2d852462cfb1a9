"""The manual's recipes send only the home subnet to the full listener, on the real proxies."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.reverse_proxies import https_proxy
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

DOCS, HOST = Path(__file__).parents[2] / "docs", "caveau.example.com"
LAPTOP, VISITOR = "127.0.1.10", "127.0.2.10"


def block(language, page="login-listener.md"):
    return re.search(rf"(?s)```{language}\n(.*?)```", (DOCS / page).read_text())[1]


@pytest.fixture(scope="module")
def listeners(tmp_path_factory):
    """The manual's addresses of the two listeners, and those of a running server."""
    login, config = f"127.0.0.1:{free_port()}", tmp_path_factory.mktemp("config") / "server.hcl"
    config.write_text(block("hcl").replace("127.0.0.1:8202", login))
    with caveau_server(f"-config={config}") as server:
        yield {"127.0.0.1:8200": server.address.removeprefix("http://"), "127.0.0.1:8202": login}


def recipe(proxy, port):
    if proxy == "caddy":
        return block("caddyfile").replace(HOST, f"{HOST}:{port}")
    if proxy == "traefik":
        return block("yaml")
    location = block("nginx", "server.md").replace("http://127.0.0.1:8200", "http://$caveau")
    return location + "}\n" + block("nginx").rstrip().removesuffix("}")  # geo belongs outside the server block


@pytest.mark.parametrize("proxy", ["caddy", "nginx", pytest.param("traefik", marks=pytest.mark.long)])
def test_only_the_home_subnet_reaches_the_full_listener(proxy, listeners, tmp_path):
    port, pair = free_port(), CertificateAuthority(tmp_path).issue("proxy", hosts=(HOST,))
    config = recipe(proxy, port).replace("192.168.1.0/24", "127.0.1.0/24")
    for documented, actual in listeners.items():
        config = config.replace(documented, actual)

    def status(address):
        route = "--noproxy", "*", "--interface", address, "--resolve", f"{HOST}:{port}:127.0.0.1"
        forged = f"-HX-Forwarded-For: {LAPTOP}", f"-HX-Real-IP: {LAPTOP}"
        command = [find("curl"), "-skf", *route, *forged, f"https://{HOST}:{port}/v1/sys/seal-status"]
        return json.loads(subprocess.run(command, capture_output=True).stdout or "{}")

    with https_proxy(proxy, port, config, pair.cert, pair.key) as log:
        until(lambda: status(LAPTOP), problem=log.read_text)
        assert "login_listener" not in status(LAPTOP)
        assert status(VISITOR)["login_listener"]
