"""Containers that have an old value, and what ``sync`` says about them."""

import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from caveau.cli.main import main
from caveau.delivery.sync.source import Source
from caveau.delivery.sync.state import Record
from caveau.tests.delivery.sync.compose.conftest import (
    MOUNTS_PASSWORD,
    USES_PASSWORD,
    containers,
    docker,
    docker_commands,
    edit,
    follow_advice,
    inside,
    running,
    service,
    sync_without_docker,
    update_like_watchtower,
    write_project,
)
from caveau.tests.delivery.sync.compose.test_update import DB, DB_AND_WEB, KILLED_SYNC
from caveau.tests.support import released
from caveau.tests.support.tools import find

pytestmark = pytest.mark.peer


@pytest.fixture
def reports(monkeypatch):
    """What the host has told the server about its project, besides the versions."""
    sent, send = [], Source._send_report

    def record(source, client, body):
        sent.extend({key: each[key] for key in each.keys() - {"secrets"}} for each in body["projects"].values())
        return send(source, client, body)

    monkeypatch.setattr(Source, "_send_report", record)
    return sent


def deploy_like_portainer(password, **settings):
    Path("../7").mkdir()
    with contextlib.chdir("../7"):
        write_project({"db": service(environment={"DB_PASSWORD": password}, **settings)})
        docker("compose", "up", "-d")
    shutil.rmtree("../7")


def test_the_report_names_the_cause_and_the_services_to_recreate(host, start, reports):
    start(DB | {"web": service(**USES_PASSWORD), "dns": service()})
    edit("web", hostname="edited")
    host.rotate("hunter2")
    host.sync(code=2)
    assert reports[-1] == {"failure": "restart", "cause": "edit", "services": ["web"], "recreate": ["db", "web"]}
    docker("compose", "up", "-d", "--force-recreate", "--no-deps", *reports[-1]["recreate"])
    host.sync()
    assert (reports[-1], inside("db"), inside("web")) == ({}, "hunter2", "hunter2")


@pytest.mark.long
@pytest.mark.parametrize("is_docker_down", [False, True])
def test_a_managers_stack_is_reported_until_it_has_the_latest_value(host, reports, monkeypatch, is_docker_down):
    write_project(DB)
    *earlier, latest = (f"hunter{number}-of-some-length" for number in range(3))
    host.rotate(earlier[0])
    Path(".env").unlink()
    deploy_like_portainer(earlier[0])
    host.sync("add", "secret/nas/app")
    for password in (earlier[1], latest):
        host.rotate(password)
        with monkeypatch.context() as patch:
            if is_docker_down:
                patch.setenv("DOCKER_HOST", f"unix://{Path.cwd()}/missing")
            host.sync(code=2)
    for password in earlier:
        deploy_like_portainer(password, hostname="edited")
        host.sync(code=2)
        assert reports[-1] == {"failure": "restart", "cause": "elsewhere", "services": ["db"]}
    deploy_like_portainer(latest)
    host.sync()


@pytest.mark.long
def test_a_late_starter_is_recreated_by_a_user_who_may_only_run_compose(host, start):
    start(DB)
    Path("sudo").write_text('#!/bin/sh\ntest "$2" = compose && exec "$@"')
    Path("sudo").chmod(0o755)
    Path("caveau.toml").write_text(Path("caveau.toml").read_text().replace('["docker"', '["./sudo", "docker"'))
    docker("compose", "stop")
    host.rotate("hunter2")
    host.sync()
    docker("compose", "start")
    host.sync()
    assert inside("db") == "hunter2"


def test_a_pass_lists_the_containers_only_while_one_is_noted(host, start):
    start(DB)
    docker("compose", "stop")
    host.rotate("hunter2")
    host.sync()
    assert (docker_commands(host), running()) == (["ps"], {})
    assert "hunter" not in Record.all()[0].path.read_text()
    docker("compose", "start")
    host.sync()
    assert (inside("db"), docker_commands(host)) == ("hunter2", [])


@pytest.mark.long
def test_a_late_starter_that_was_edited_is_reported_and_so_is_its_copy(host, start):
    start(DB)
    docker("compose", "stop")
    edit("db", hostname="edited")
    host.rotate("hunter2")
    host.sync()
    docker("compose", "start")
    host.sync(code=2)
    update_like_watchtower("db", meanwhile=host.sync)
    follow_advice(host.sync(code=2))
    host.sync()
    assert inside("db") == "hunter2"


@pytest.mark.long
def test_an_edit_that_removes_the_variable_does_not_hide_the_old_value(host, start):
    start(DB)
    edit("db", environment={})
    host.rotate("hunter2")
    assert "old value: db." in host.sync(code=2)
    host.rotate("hunter1")
    host.sync()


@pytest.mark.long
def test_a_directory_above_the_project_counts_only_for_a_file_that_compose_does_not_read(host, start):
    before = start(DB | {"backup": service(volumes=["..:/source"])})
    host.rotate("hunter1", USER_NAME="bob")
    host.sync()
    assert running() == before
    host.rotate("hunter2")
    assert "Recreated backup, db." in host.sync()


@pytest.mark.long
def test_an_edited_network_is_not_replaced_for_a_rotation(host, start):
    before = start({"db": service(**USES_PASSWORD, network_mode=None), "dns": service(network_mode=None)})
    network = docker("network", "ls", "-q")
    project = json.loads(Path("compose.yaml").read_text())
    Path("compose.yaml").write_text(json.dumps(project | {"networks": {"default": {"internal": True}}}))
    host.rotate("hunter2")
    main(["sync"])  # Compose 2.26 ignores the edit.
    assert (docker("network", "ls", "-q"), running()["dns"]) == (network, before["dns"])
    assert (host.statuses(), inside("db")) in ((["restart"], "hunter1"), (["current"], "hunter2"))
    if inside("db") == "hunter1":
        follow_advice(host.sync(code=2))
    host.sync()
    assert inside("db") == "hunter2"
    assert "eth0" in inside("dns", "cat /proc/net/dev")


@pytest.mark.long
@pytest.mark.parametrize("use", [USES_PASSWORD, MOUNTS_PASSWORD])
def test_a_link_on_the_default_bridge_leads_to_the_new_container(host, start, use):
    start({"db": service(**use, network_mode="bridge"), "web": service(network_mode="bridge", links=["db:sql"])})
    host.rotate("hunter2")
    host.sync()
    assert (inside("db"), f"sql {inside('db', 'hostname')}" in inside("web", "cat /etc/hosts")) == ("hunter2", True)


def rotate_while_invalid(host):
    text = Path("compose.yaml").read_text()
    Path("compose.yaml").write_text("{")
    for password in ("hunter3", "hunter2"):
        host.rotate(password)
        host.sync(code=2)
    Path("compose.yaml").write_text(text)


def rotate_without_docker(host):
    host.rotate("hunter2")
    sync_without_docker(host)


@pytest.mark.parametrize("rotate", [rotate_while_invalid, pytest.param(rotate_without_docker, marks=pytest.mark.long)])
def test_a_change_with_an_unknown_effect_reaches_only_the_containers_with_copies(host, rotate):
    write_project(
        {
            "db": service(secrets=["variable"]),
            "web": service(configs=[{"source": "inline", "target": "/pw"}]),
            "dns": service(configs=["constant"]),
        },
        secrets={"variable": {"environment": "PW"}},
        configs={"inline": {"content": "${PW}"}, "constant": {"content": "listen 80 $$PW"}},
    )
    docker("compose", "up", "-d")
    host.sync("add", "secret/nas/app")
    before = running()
    rotate(host)
    host.sync()
    assert (inside("db"), inside("web"), running()["dns"]) == ("hunter2", "hunter2", before["dns"])


@pytest.mark.long
@pytest.mark.parametrize(
    "rotate", [lambda host: host.rotate("hunter2"), rotate_while_invalid], ids=["valid", "invalid"]
)
def test_a_change_reaches_the_copies_of_a_derived_variable(host, rotate):
    write_project(
        {"db": service(secrets=["variable"]), "web": service(configs=[{"source": "inline", "target": "/pw"}])},
        secrets={"variable": {"environment": "URL"}},
        configs={"inline": {"content": "${URL}"}},
    )
    host.sync("add", "secret/nas/app")
    with Path(".env").open("a") as file:
        file.write("URL=sql://${PW}\n")
    docker("compose", "up", "-d")
    rotate(host)
    host.sync()
    assert (inside("db"), inside("web")) == ("sql://hunter2", "sql://hunter2")


@pytest.mark.long
def test_only_the_variables_that_compose_derives_from_a_change_count(host):
    derived = {
        "text": 'TEXT="user ann\npassword ${PW}"',
        "colon": "COLON: sql://${PW}",
        "chain": "A=$PW\nexport CHAIN=${A}",
    }
    unrelated = {"literal": "LITERAL='a$PW'", "comment": "COMMENT=abc # unlike $PW", "inline": "INLINE=other"}
    lines = derived | unrelated
    services = {name: service(secrets=[name]) for name in lines} | {"web": service(configs=["ini"]), "dns": service()}
    secrets = {name: {"environment": name.upper()} for name in lines}
    write_project({})
    Path("compose.yaml").write_text(
        f"services: {json.dumps(services)}\nsecrets: {json.dumps(secrets)}\n"
        "configs:\n  ini:\n    content: |\n      INLINE=${PW}\n"
    )
    Path("extra.yaml").write_text(json.dumps({"services": {"dns": {"environment": {"MAX_TEXT": "1"}}}}))
    host.sync("add", "secret/nas/app")
    with Path(".env").open("a") as file:
        file.write("\n".join(lines.values()) + "\n")
    docker("compose", "-f", "compose.yaml", "-f", "extra.yaml", "up", "-d", "dns")
    docker("compose", "up", "-d", *lines, "web")
    before = running()
    host.rotate("hunter2")
    host.sync()
    assert {name for name, key in running().items() if key != before[name]} == {*derived, "web"}
    assert all("hunter2" in inside(name) for name in derived)


@pytest.mark.long
def test_a_change_while_the_compose_file_is_invalid_reaches_a_volume_that_binds_a_directory(host):
    volumes = {}
    for name in ("keys", "zones"):
        Path(name).mkdir()
        volumes[name] = {"driver_opts": {"type": "none", "o": "bind", "device": str(Path(name).resolve())}}
    Path("keys/pw").write_text("hunter1")
    reader = service(volumes=["keys:/keys"], command=["sh", "-c", "cat /keys/pw >/pw; sleep 9999"])
    write_project({"db": reader, "dns": service(volumes=["zones:/zones"])}, volumes=volumes)
    docker("compose", "up", "-d")
    host.sync("add", "-file=keys/pw", "-field=PW", "secret/nas/app")
    before = running()
    rotate_while_invalid(host)
    host.sync()
    assert (inside("db"), running()["dns"]) == ("hunter2", before["dns"])


@pytest.mark.long
def test_a_change_while_the_compose_file_is_invalid_reaches_stopped_containers_and_finished_jobs(host):
    shared, rule = {"volumes": ["./out:/out"]}, {"job": {"condition": "service_completed_successfully"}}
    job = service(secrets=["variable"], command=["sh", "-c", "sleep 1; cat /run/secrets/variable >/out/pw"], **shared)
    write_project(
        {
            "job": job,
            "web": service(depends_on=rule),
            "db": service(secrets=["variable"]),
            "dns": service(**USES_PASSWORD),
        },
        secrets={"variable": {"environment": "PW"}},
    )
    docker("compose", "up", "-d")
    host.sync("add", "secret/nas/app")
    stopped = running()["db"], running()["dns"]
    docker("stop", *stopped)
    rotate_while_invalid(host)
    host.sync()
    assert Path("out/pw").read_text() == "hunter2"
    docker("start", *stopped)
    host.sync()
    assert (inside("db"), inside("dns")) == ("hunter2", "hunter2")


@pytest.mark.long
def test_a_job_runs_again_although_its_container_was_removed(host, start):
    shared, rule = {"volumes": ["./out:/out"]}, {"job": {"condition": "service_completed_successfully"}}
    start({
        "job": service(command=["sh", "-c", "echo $$PW >/out/pw"], **USES_PASSWORD, **shared),
        "web": service(command=["sh", "-c", "cat /out/pw >/pw; sleep 9999"], depends_on=rule, **shared),
    })  # fmt: skip
    docker("rm", containers()["job"]["Id"])
    host.rotate("hunter2")
    host.sync()
    assert inside("web") == "hunter2"


@pytest.mark.long
@pytest.mark.parametrize("rotate", [rotate_while_invalid, rotate_without_docker])
def test_a_removed_job_runs_again_after_a_change_without_a_comparison(host, start, rotate):
    shared, condition = {"volumes": ["./out:/out"]}, {"condition": "service_completed_successfully"}
    before = start({
        "job": service(command=["sh", "-c", "echo $$PW >/out/pw"], **USES_PASSWORD, **shared),
        "web": service(command=["sh", "-c", "cat /out/pw >/pw; sleep 9999"], depends_on={"job": condition}, **shared),
        "other-job": service(command=["sh", "-c", "true"]),
        "dns": service(depends_on={"other-job": condition}),
    })  # fmt: skip
    docker("container", "prune", "--force")
    rotate(host)
    host.sync()
    assert (inside("web"), running()["dns"]) == ("hunter2", before["dns"])


@pytest.mark.long
def test_after_an_invalid_file_an_edit_matters_only_if_the_container_has_the_old_value(host, start):
    before = start({"db": service(**USES_PASSWORD), "dns": service()})
    docker("stop", *before.values())
    edit("dns", hostname="edited")
    edit("db", environment={})
    text = Path("compose.yaml").read_text()
    Path("compose.yaml").write_text("{")
    host.rotate("hunter2")
    main(["sync"])
    Path("compose.yaml").write_text(text)
    host.sync()
    docker("start", before["dns"])
    host.sync()
    docker("start", before["db"])
    host.sync(code=2)


@pytest.mark.long
def test_the_advice_keeps_the_network_of_another_project(host, start, reports):
    start({"vpn": service(**MOUNTS_PASSWORD, container_name="tunnel")})
    Path("../media").mkdir()
    with contextlib.chdir("../media"):
        write_project({"guest": service(network_mode="container:tunnel")})
        docker("compose", "up", "-d")
    edit("vpn", hostname="edited")
    host.rotate("hunter2")
    follow_advice(host.sync(code=2))
    assert reports[-1] == {"failure": "restart", "cause": "edit", "services": ["vpn"]}
    host.sync()
    assert (inside("vpn"), len({inside(name, "readlink /proc/self/ns/net") for name in running()})) == ("hunter2", 1)


@pytest.mark.long
def test_containers_of_another_version_of_compose_are_recreated(host):
    """The release check sets the variable. Without it, the same version has started the containers."""
    other = os.environ.get("CAVEAU_OTHER_COMPOSE") or find("docker-compose")
    write_project(DB | {"web": service(**USES_PASSWORD, depends_on=["db"])})
    subprocess.run([other, "up", "-d"], check=True)
    host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    host.sync()
    assert (inside("db"), inside("web")) == ("hunter2", "hunter2")


@pytest.mark.long
@pytest.mark.parametrize("step", ["written", "before up", "during up"])
def test_an_update_that_release_0_8_began_is_completed(host, start, step):
    before = start(DB_AND_WEB | {"dns": service()})
    host.rotate("hunter2")
    python = released.python(released.installed(released.V0_8))
    program = KILLED_SYNC.replace("caveau.delivery.", "caveau.agent.program.")
    assert subprocess.run([*python, "-P", "-c", program, step]).returncode < 0
    assert "notes" not in json.loads(Record.all()[0].path.read_text())
    host.sync()
    assert (inside("db"), inside("web"), running()["dns"]) == ("hunter2", "hunter2", before["dns"])


@pytest.mark.parametrize("was_applied", [False, True])
def test_an_undone_edit_is_reported_only_if_a_container_has_it(host, start, was_applied):
    before, delivered = start({"db": service(environment={"PW": "${PW}"})}), Path(".env").read_text()
    Path(".env").write_text(delivered.replace("hunter1", "typed"))
    if was_applied:
        docker("compose", "up", "-d")
    host.sync()
    Path(".env").write_text(delivered)
    output = host.sync(code=2 * was_applied)
    if was_applied:
        follow_advice(output)
        host.sync()
    assert (inside("db"), host.statuses(), running() != before) == ("hunter1", ["current"], was_applied)
