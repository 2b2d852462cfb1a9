"""Caddy in a Docker bridge network, in front of a server that ``caveau setup`` has configured for it.

The server, the visitors and the containers are all in the network namespace of the test's own Docker daemon.
"""

import json
import os
import socket
import struct
import subprocess
from contextlib import ExitStack
from typing import NamedTuple
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from caveau.server.access.requests.login_listener import NOT_SERVED
from caveau.tests.clients.home_network import HOST_NAME, HomeServer
from caveau.tests.server.running import ServerProcess
from caveau.tests.support.docker import docker_daemon, import_busybox
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SERVER, APPLICATION = f"https://{HOST_NAME}", "https://app.home.arpa"
GATEWAY, PROXY, LAPTOP = "172.30.0.1", "172.30.0.2", "192.168.1.10"
CADDY_OPTIONS = "{\nadmin off\nlocal_certs\nskip_install_trust\n}\n"
APPLICATION_SITE = 'http://:8080 {\nbind 127.0.0.1\nrespond "Hello, {header.Remote-User}."\n}\n'


class Reply(NamedTuple):
    status: int
    location: str
    text: str

    @property
    def json(self):
        return json.loads(self.text)


class Client:
    """curl with a cookie jar. ``route`` are the options that choose its way to the proxy."""

    def __init__(self, prefix, jar, *route):
        self._command = [*prefix, find("curl"), "-sk", "--noproxy", "*", "-b", jar, "-c", jar, *route]

    def open(self, url, body=None, token="", *headers):
        options = [f"-H{header}" for header in (f"X-Vault-Token: {token}", "Sec-Fetch-Mode: navigate", *headers)]
        options += ["-w", "\n%{http_code} %{redirect_url}", *(() if body is None else ("-d", json.dumps(body)))]
        output = subprocess.run([*self._command, *options, url], capture_output=True, text=True).stdout
        text, _, last_line = output.rpartition("\n")
        status, _, location = last_line.partition(" ")
        return Reply(int(status), location, text)


class Home(NamedTuple):
    """``visitor`` connects to Docker's published port, and ``laptop`` with an address of the home subnet."""

    visitor: Client
    laptop: Client
    host: Client
    token: str
    password: str
    server: ServerProcess


def enter_network_of(docker_host):
    """Return a command prefix for the network namespace of the daemon that listens at ``docker_host``."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(docker_host.removeprefix("unix://"))
        pid, _, _ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    prefix = find("nsenter"), f"--net=/proc/{pid}/ns/net"
    assert os.stat(f"/proc/{pid}/ns/net").st_ino != os.stat("/proc/self/ns/net").st_ino
    return prefix


def run(*command):
    result = subprocess.run(command, capture_output=True, text=True)
    assert not result.returncode, result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    folder, caddy = tmp_path_factory.mktemp("home"), find("caddy")
    with ExitStack() as stack:
        variables = stack.enter_context(docker_daemon())
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        for name, value in variables.items():
            patch.setenv(name, value)
        inside, machine = enter_network_of(variables["DOCKER_HOST"]), HomeServer(folder / "machine")
        output = machine.set_up(f"-proxy={SERVER}", f"-proxy-container={PROXY}/24", "-login-listener")
        caddyfile = output.split("Caddyfile:\n\n")[1].split("\n\n")[0].replace("HOME_SUBNET", "192.168.1.0/24")

        # As after a boot, the server starts before Docker has created the network.
        server = ServerProcess(folder, f"-config={machine.config}", wrapper=inside)
        stack.callback(server.end)
        server.started()
        host, api, password = Client(inside, folder / "host"), "http://127.0.0.1:8200/v1", machine.shown["Password"]
        until(lambda: host.open(f"{api}/sys/health").status == 200)
        token = host.open(f"{api}/auth/userpass/login/admin", {"password": password}).json["auth"]["client_token"]
        settings = {"client_type": "public", "assignments": "allow_all", "protected_address": APPLICATION}
        assert host.open(f"{api}/identity/oidc/client/app", settings, token).status < 300
        snippet = host.open(f"{api}/identity/oidc/client/app/proxy", token=token).json["data"]["caddy"]
        (folder / "Caddyfile").write_text(f"{CADDY_OPTIONS}{caddyfile}\n{snippet}{APPLICATION_SITE}")

        import_busybox("proxy")
        run("docker", "network", "create", "--subnet=172.30.0.0/24", "proxy")
        mounts = [f"-v{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64", folder) if os.path.exists(path)]
        run("docker", "run", "-d", "--name=caddy", "--network=proxy", f"--ip={PROXY}", "-p127.0.0.1:443:443", *mounts,
            "proxy", caddy, "run", f"--config={folder}/Caddyfile")  # fmt: skip
        run(*inside, "ip", "address", "add", f"{LAPTOP}/32", "dev", "lo")
        visitor = Client(inside, folder / "visitor", "--connect-to", "::127.0.0.1:443")
        laptop = Client(inside, folder / "laptop", "--connect-to", f"::{PROXY}:443", "--interface", LAPTOP)
        until(
            lambda: visitor.open(SERVER).status and visitor.open(APPLICATION).status,
            problem=lambda: subprocess.run(["docker", "logs", "caddy"], capture_output=True, text=True).stderr,
        )
        yield Home(visitor, laptop, host, token, password, server)


def test_a_visitor_through_dockers_gateway_reaches_only_the_login_listener(home):
    for headers in ((), (f"X-Forwarded-For: {LAPTOP}",)):
        reply = home.visitor.open(f"{SERVER}/v1/sys/mounts", None, home.token, *headers)
        assert (reply.status, reply.json["errors"]) == (403, [NOT_SERVED])
    assert home.visitor.open(f"{SERVER}/gate/app").json["errors"] == [NOT_SERVED]
    assert home.visitor.open(f"{SERVER}/v1/auth/userpass/login/admin", {"password": "wrong"}).status == 400
    until(lambda: f"login failed: client_address={GATEWAY} " in home.server.log)
    assert "secret/" in home.laptop.open(f"{SERVER}/v1/sys/mounts", token=home.token).json["data"]


def test_only_the_proxy_can_use_the_listeners_on_the_gateway(home):
    for port in (8200, 8202):
        for headers in ((), (f"X-Forwarded-For: {LAPTOP}",)):
            reply = home.host.open(f"http://{GATEWAY}:{port}/v1/auth/token/lookup-self", None, home.token, *headers)
            assert (reply.status, "x-forwarded-for" in reply.text) == (400, True)
    assert home.host.open(f"http://{LAPTOP}:8200/v1/sys/health").status == 0


def test_the_visitor_logs_in_to_a_protected_application_and_out_again(home):
    visitor = home.visitor
    login_page = visitor.open(f"{APPLICATION}/notes", None, "", "Remote-User: admin").location
    assert visitor.open(login_page).status == 200
    login = visitor.open(f"{SERVER}/v1/auth/userpass/login/admin", {"password": home.password})
    token, request = login.json["auth"]["client_token"], dict(parse_qsl(urlsplit(login_page).query))
    answer = visitor.open(f"{SERVER}/v1/identity/oidc/provider/default/authorize", request, token).json
    assert visitor.open(f"{request['redirect_uri']}?{urlencode(answer)}").location == f"{APPLICATION}/notes"
    assert visitor.open(f"{APPLICATION}/notes").text == "Hello, admin."

    tiles = visitor.open(f"{SERVER}/v1/identity/self/applications", token=token).json["data"]["applications"]
    assert [tile["url"] for tile in tiles] == [f"{APPLICATION}/"]
    sessions = visitor.open(f"{SERVER}/v1/identity/self/sessions", token=token).json["data"]["sessions"]
    assert APPLICATION in [session.get("application") for session in sessions]
    assert visitor.open(f"{SERVER}/v1/identity/oidc/browser/logout", {}).status < 300
    assert visitor.open(f"{APPLICATION}/notes").status == 302
