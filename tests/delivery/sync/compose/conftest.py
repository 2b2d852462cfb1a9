"""The owner of a Compose project on Docker's daemon."""

import contextlib
import http.client
import json
import os
import re
import shlex
import socket
import subprocess
from pathlib import Path

import pytest
from caveau.delivery.sync.compose import update
from caveau.tests.support.docker import docker_daemon, import_busybox

USES_PASSWORD = {"environment": {"PW": "${PW}"}}
MOUNTS_PASSWORD = {"volumes": ["./pw:/pw"]}


def service(**settings):
    defaults = {"image": "box", "command": ["sh", "-c", "sleep 9999"], "stop_signal": "SIGKILL", "network_mode": "none"}
    return {name: value for name, value in (defaults | settings).items() if value is not None}


def docker(*words, **variables):
    result = subprocess.run(["docker", *words], env=os.environ | variables, capture_output=True, text=True)
    assert not result.returncode, result.stderr
    return result.stdout


def containers():
    """Return Docker's description of each service's container."""
    listing = json.loads(docker("inspect", *docker("ps", "-aq").split()))
    return {each["Config"]["Labels"]["com.docker.compose.service"]: each for each in listing}


def running():
    return {name: each["Id"] for name, each in containers().items() if each["State"]["Status"] == "running"}


def inside(name, command="echo $PW; cat /pw /run/secrets/* 2>&-; true"):
    """By default, return the password that a service has, in whichever way."""
    return docker("exec", running()[name], "sh", "-c", command).strip()


def update_like_watchtower(name, meanwhile=lambda: None):
    """Pull a newer image, and replace a service's container with a copy that has the same labels."""
    old = containers()[name]
    import_busybox(old["Config"]["Image"])
    docker("rm", "--force", old["Id"])
    meanwhile()
    with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(os.environ["DOCKER_HOST"].removeprefix("unix://"))
        body = json.dumps(old["Config"] | {"HostConfig": old["HostConfig"]})
        connection.request("POST", f"/containers/create?name={old['Name']}", body, {"Content-Type": "application/json"})
        docker("start", json.load(connection.getresponse())["Id"])


def follow_advice(output, **variables):
    commands = re.findall(r"(?:usual variables|Then run): docker (.*)", output)
    assert commands, output
    for command in commands:
        docker(*shlex.split(command), **variables)


def edit(name, **settings):
    project = json.loads(Path("compose.yaml").read_text())
    project["services"][name] = project["services"][name] | settings
    Path("compose.yaml").write_text(json.dumps(project))


def docker_commands(host):
    """Make a pass, and return the first argument of each command that it starts."""
    calls, initialize = [], subprocess.Popen.__init__

    def record(process, words, **options):
        calls.append(words[1])
        initialize(process, words, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", record)
        host.sync()
    return calls


def sync_without_docker(host):
    """Make a pass as during a boot, before the daemon has created its socket."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DOCKER_HOST", f"unix://{Path.cwd()}/missing")
        host.sync(code=2)


def write_project(services, **sections):
    Path("compose.yaml").write_text(json.dumps({"services": services, **sections}))
    Path(".env").write_text("PW=hunter1\nUSER_NAME=ann\n")
    Path("pw").write_text("hunter1")


@pytest.fixture(scope="module")
def daemon():
    with docker_daemon() as variables, pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        patch.setattr(update, "WATCH_SECONDS", 0)
        import_busybox("box")
        yield


@pytest.fixture(autouse=True)
def _containers(daemon):
    yield
    if ids := docker("ps", "-aq").split():
        docker("rm", "--force", "--volumes", *ids)


@pytest.fixture
def start(host):
    def start(services, *options, **sections):
        write_project(services, **sections)
        docker("compose", *options, "up", "-d")
        host.sync("add", "secret/nas/app")
        host.sync("add", "-file=pw", "-field=PW", "secret/nas/app")
        return running()

    return start
