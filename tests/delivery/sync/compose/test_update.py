"""Which containers a rotation recreates, and what follows when it fails or ``sync`` is killed."""

import contextlib
import itertools
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.tests.delivery.sync.compose.conftest import (
    MOUNTS_PASSWORD,
    USES_PASSWORD,
    containers,
    docker,
    inside,
    running,
    service,
    write_project,
)
from caveau.tests.support import released
from caveau.tests.support.docker import import_busybox

pytestmark = pytest.mark.peer

# Each rename and each "up" has a step before it and one after it. After "up" has started, Compose outlives sync.
KILLED_SYNC = """
import itertools, os, subprocess, sys
from caveau.delivery.sync.compose import update
from caveau.cli.main import main

steps, update.WATCH_SECONDS = itertools.count(), 0

def step(name):
    if sys.argv[1] in (name, str(next(steps))):
        os.kill(os.getpid(), 9)

def replace(source, target, replace=os.replace, **options):
    step(f"before {os.path.basename(target).rpartition('.')[2]}")
    replace(source, target, **options)
    if target == "pw":
        step("written")

def start(process, words, start=subprocess.Popen.__init__, **options):
    if is_update := "up" in words and "--dry-run" not in words:
        step("before up")
    start(process, words, **options)
    if is_update:
        step("during up")

os.replace, subprocess.Popen.__init__ = replace, start
sys.exit(main(["sync"]))
"""
DB = {"db": service(**USES_PASSWORD)}
DB_AND_WEB = DB | {"web": service(**MOUNTS_PASSWORD, depends_on=["db"])}
REJECTS_TYPO = {"command": ["sh", "-c", "test $$PW != typo && sleep 9999"], **USES_PASSWORD}


def is_killed(step):
    code = subprocess.run([sys.executable, "-c", KILLED_SYNC, str(step)]).returncode
    assert code in (0, -signal.SIGKILL)
    return bool(code)


def assert_delivers(host, password):
    host.sync()
    assert {name: inside(name) for name in containers()} == dict.fromkeys(containers(), password)


def test_a_rotation_and_the_next_one_complete_after_a_kill(host, start):
    start(DB_AND_WEB)
    for number, step in enumerate(["before json", "before pw", "written", "during up"], 2):
        host.rotate(f"hunter{number}")
        assert is_killed(step)
        assert_delivers(host, f"hunter{number}")
    host.rotate("hunter9")
    assert_delivers(host, "hunter9")


@pytest.mark.long
@pytest.mark.parametrize("resumes_first", [True, False])
def test_two_rotations_complete_after_a_kill_at_any_step(host, start, resumes_first):
    start(DB_AND_WEB)
    for step in itertools.count():
        host.rotate(f"hunter-{step}")
        if not is_killed(step):
            break
        if resumes_first:
            assert_delivers(host, f"hunter-{step}")
        host.rotate(f"hunter-{step}-again")
        assert_delivers(host, f"hunter-{step}-again")
    assert step > 10


@pytest.mark.long
@pytest.mark.parametrize("change", ["variable", "included variable", "image", "file"])
def test_a_check_from_before_a_kill_does_not_cover_a_later_change(host, start, monkeypatch, change):
    monkeypatch.setenv("DATA", "./tank")
    volume = "${DATA:-.}/db:/data"
    Path("base.yaml").write_text(f"services: {{db: {{volumes: ['{volume}']}}}}")
    extension = {"extends": {"file": "base.yaml", "service": "db"}} if "included" in change else {"volumes": [volume]}
    before = start({"db": service(**USES_PASSWORD, **extension)})
    host.rotate("hunter2")
    assert is_killed("written")
    if "variable" in change:
        monkeypatch.delenv("DATA")
    elif change == "image":
        import_busybox("box")
    else:
        Path("compose.override.yaml").write_text("services: {db: {user: '1'}}")
    host.sync(code=2)
    assert (running(), host.statuses()) == (before, ["restart"])


def test_only_a_service_that_uses_a_change_is_recreated(host, start, monkeypatch):
    before = start(DB | {"dns": service(build=".")})
    host.rotate("hunter1", USER_NAME="bob")
    host.sync()
    Path("pw").unlink()
    host.sync()
    assert running() == before
    monkeypatch.setenv("PW", "an old value from the user's shell")
    host.rotate("hunter2")
    assert "Recreated db." in host.sync()
    assert (inside("db"), running()["dns"]) == ("hunter2", before["dns"])


def test_a_service_that_an_update_has_stopped_is_failing_until_it_runs(host, start, monkeypatch):
    start({"db": service(**REJECTS_TYPO), "dns": service()})
    monkeypatch.setattr("caveau.delivery.sync.compose.update.WATCH_SECONDS", 2)
    host.rotate("typo")
    assert "have not run since the update: db." in host.sync(code=2)
    docker("compose", "stop", "dns")
    host.sync(code=2)
    assert host.statuses() == ["command"]
    host.rotate("hunter1")
    host.sync()
    assert (list(running()), inside("db")) == (["db"], "hunter1")


@pytest.mark.long
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_correction_ends_a_crash_loop_unless_the_owner_has(host, start, monkeypatch, is_stopped):
    start({"db": service(**REJECTS_TYPO, restart="unless-stopped")})
    monkeypatch.setattr("caveau.delivery.sync.compose.update.WATCH_SECONDS", 5)
    host.rotate("typo")
    host.sync(code=2)
    if is_stopped:
        docker("compose", "stop")
    host.rotate("hunter2")
    host.sync()
    assert [inside(name) for name in running()] == ([] if is_stopped else ["hunter2"])


@pytest.mark.long
def test_a_pulled_image_waits_for_the_owner_or_for_apply_edits(host, start):
    before = start(DB)
    import_busybox("box")
    host.rotate("hunter2")
    assert "db: A newer image" in host.sync(code=2)
    shown = host.caveau("machine", "show", "nas")
    assert "restart: its containers need a restart" in shown
    assert "(db): The service has a newer image" in shown
    assert f"cd {Path.cwd()} && docker compose up -d --force-recreate --no-deps db" in shown
    assert running() == before
    Path("caveau.toml").write_text("apply_edits = true\n" + Path("caveau.toml").read_text())
    assert_delivers(host, "hunter2")


@pytest.mark.long
def test_the_owners_usual_command_ends_the_wait(host, start, monkeypatch):
    with monkeypatch.context() as shell:
        shell.setenv("DATA", "./tank")
        start({"db": service(**USES_PASSWORD, volumes=["${DATA:-.}/files:/data"])})
    host.rotate("hunter2")
    host.sync(code=2)
    docker("compose", "up", "-d", DATA="./tank")
    host.sync()
    assert host.statuses() == ["current"]


@pytest.mark.long
@pytest.mark.parametrize("words", ["up -d --scale db=1", "up -d --scale db=3", "up -d --force-recreate"])
def test_another_scale_or_volume_name_is_kept(host, start, words):
    services = {"db": service(**USES_PASSWORD, volumes=["data:/data"], deploy={"replicas": 2})}
    start(services, volumes={"data": {"name": "${VOLUME:-plain}"}})
    docker("compose", *words.split(), VOLUME="" if "scale" in words else "tank")
    before = docker("ps", "-q")
    host.rotate("hunter2")
    host.sync(code=2)
    assert (docker("ps", "-q"), host.statuses()) == (before, ["restart"])


@pytest.mark.long
def test_the_services_behind_a_vpn_keep_their_network(host, start):
    start({
        "vpn": service(**MOUNTS_PASSWORD, network_mode=None, container_name="tunnel"),
        "by-service": service(network_mode="service:vpn"),
        "by-name": service(network_mode="container:tunnel", depends_on=["vpn"]),
    })  # fmt: skip
    for password in ("hunter2", "hunter3"):
        host.rotate(password)
        host.sync()
        assert len({inside(name, "readlink /proc/self/ns/net") for name in containers()}) == 1
        assert inside("vpn") == password


@pytest.mark.long
def test_the_correction_of_a_value_that_compose_rejects_arrives(host, start):
    start({"db": service(environment={"PW": "${PW:?}"})})
    host.rotate("")
    host.sync(code=2)
    assert inside("db") == "hunter1"
    host.rotate("hunter2")
    assert_delivers(host, "hunter2")


@pytest.mark.long
def test_a_shared_file_reaches_each_project(host):
    write_project({})
    for name in ("db", "web"):
        Path(name).mkdir()
        with contextlib.chdir(name):
            write_project({name: service(env_file="../.env")})
            docker("compose", "up", "-d")
            host.sync("add", "-file=../.env", "secret/nas/app")
    host.rotate("hunter2")
    assert_delivers(host, "hunter2")


@pytest.mark.long
def test_a_project_leaves_the_containers_of_a_directory_with_the_same_name_alone(host):
    Path("../other/app").mkdir(parents=True)
    with contextlib.chdir("../other/app"):
        write_project(DB)
        docker("compose", "up", "-d")
    before = running()
    write_project(DB)
    assert "its own name" in host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    host.sync(code=2)
    assert running() == before


@pytest.mark.long
@pytest.mark.parametrize("is_guess_right", [True, False])
def test_a_project_of_release_0_7_is_checked_too(host, is_guess_right):
    write_project(DB)
    Path("prod.yaml").write_text("services: {db: {volumes: ['./data:/data']}}")
    options = [] if is_guess_right else ["-f", "compose.yaml", "-f", "prod.yaml"]
    docker("compose", *options, "up", "-d")
    subprocess.run([*released.command(released.V0_7), "sync", "add", "secret/nas/app"], check=True)
    host.rotate("hunter2")
    output = host.sync(code=0 if is_guess_right else 2)
    assert (inside("db"), '"-f", "prod.yaml"]' in output) == (
        ("hunter2", False) if is_guess_right else ("hunter1", True)
    )


@pytest.mark.long
def test_a_dry_run_that_fails_for_one_selection_does_not_hold_the_update(host, start):
    """Compose 2.26 would recreate ``web`` in a selection with ``db``, and cannot simulate that with this secret."""
    start(DB | {"web": service(secrets=["pw"], depends_on=["db"])}, secrets={"pw": {"environment": "PW"}})
    docker("compose", "up", "-d", "--force-recreate", "--no-deps", "web")
    host.rotate("hunter2")
    host.sync()
    assert (inside("db"), inside("web")) == ("hunter2", "hunter2")


@pytest.mark.long
def test_apply_edits_needs_no_successful_dry_run(host, start):
    start({"web": service(secrets=["pw"])}, secrets={"pw": {"environment": "PW"}})
    Path("caveau.toml").write_text("apply_edits = true\n" + Path("caveau.toml").read_text())
    import_busybox("box")
    host.rotate("hunter2")
    host.sync()
    assert inside("web") == "hunter2"


@pytest.mark.long
def test_output_that_is_not_understood_touches_nothing(host, start):
    before = start(DB)
    Path("localized").write_text('docker compose "$@" 2>&1 | sed "/Container /s/Running/Actif/"')
    Path("caveau.toml").write_text(Path("caveau.toml").read_text().replace('"docker", "compose"', '"sh", "localized"'))
    host.rotate("hunter2")
    host.sync(code=2)
    assert (running(), host.statuses()) == (before, ["restart"])


@pytest.mark.long
def test_a_compose_that_cannot_describe_its_containers_still_updates_them(host):
    """Compose 2.20 rejects the option. Neither Debian nor conda-forge has such a version."""
    write_project(DB)
    Path(".env").unlink()
    Path("docker-compose").write_text('#!/bin/sh\ncase "$*" in *--no-trunc*) exit 16; esac\nexec docker compose "$@"')
    Path("docker-compose").chmod(0o755)
    Path("caveau.toml").write_text('compose = ["./docker-compose"]\n[[file]]\npath = ".env"\nsecret = "secret/nas/app"')
    host.sync("add")
    docker("compose", "up", "-d")
    host.rotate("hunter2")
    assert_delivers(host, "hunter2")
