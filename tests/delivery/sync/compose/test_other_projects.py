"""Which containers ``caveau sync`` recreates on Docker's daemon."""

import contextlib
import json
import subprocess
from pathlib import Path

import pytest
from caveau.tests.delivery.sync.compose import conftest as owner
from caveau.tests.support.peers import CAVEAU

pytestmark = pytest.mark.long


@pytest.mark.parametrize("started_in", [".", "../other/app"])
def test_a_project_updates_its_containers_but_not_those_of_a_directory_with_its_name(host, started_in):
    services = {"db": owner.service(**owner.USES_PASSWORD)}
    owner.write_project(services)
    Path(started_in).mkdir(parents=True, exist_ok=True)
    with contextlib.chdir(started_in):
        owner.write_project(services)
        owner.docker("compose", "up", "-d")
    subprocess.run([*CAVEAU, "sync", "add", "secret/nas/app"], check=True)
    host.rotate("hunter2")
    subprocess.run([*CAVEAU, "sync"])
    password = owner.inside("db")
    if started_in == ".":
        assert password == "hunter2"
    else:
        assert password == "hunter1"


@pytest.mark.parametrize("has_command", [False, True])
def test_a_vpn_that_another_project_uses_is_recreated_only_with_a_command(host, has_command):
    owner.write_project({"vpn": owner.service(**owner.USES_PASSWORD, container_name="tunnel")})
    Path("guest.json").write_text(json.dumps({"services": {"guest": owner.service(network_mode="container:tunnel")}}))
    start_guest = "compose", "-p", "guest", "-f", "guest.json", "up", "-d", "--force-recreate"
    owner.docker("compose", "up", "-d")
    subprocess.run([*CAVEAU, "sync", "add", "secret/nas/app"], check=True)
    owner.docker(*start_guest)
    if has_command:
        project = Path("caveau.toml")
        project.write_text(f"command = {json.dumps(['docker', *start_guest])}\n{project.read_text()}")
    host.rotate("hunter2")
    code = subprocess.run([*CAVEAU, "sync"]).returncode
    networks = {owner.inside(name, "readlink /proc/self/ns/net") for name in ("vpn", "guest")}
    if has_command:
        assert (code, len(networks), owner.inside("vpn")) == (0, 1, "hunter2")
    else:
        assert (code, len(networks)) == (2, 1)


@pytest.mark.parametrize("is_from_shell", [False, True])
def test_a_container_keeps_a_variable_from_its_owners_shell(host, is_from_shell):
    owner.write_project({"db": owner.service(environment={"PW": "${PW}", "DATA": "${DATA:-default}"})})
    owner.docker("compose", "up", "-d", **({"DATA": "chosen"} if is_from_shell else {}))
    subprocess.run([*CAVEAU, "sync", "add", "secret/nas/app"], check=True)
    host.rotate("hunter2")
    subprocess.run([*CAVEAU, "sync"])
    values = owner.inside("db", "echo $PW $DATA")
    if is_from_shell:
        assert values == "hunter1 chosen"
    else:
        assert values == "hunter2 default"
