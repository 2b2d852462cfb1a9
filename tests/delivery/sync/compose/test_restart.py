"""The status ``restart`` names its cause and ends with it, and the repair of a file is a change."""

import json
from pathlib import Path

import pytest
from caveau.delivery.sync.state import Record
from caveau.tests.delivery.sync.compose.conftest import (
    MOUNTS_PASSWORD,
    USES_PASSWORD,
    docker,
    edit,
    inside,
    running,
    service,
    sync_without_docker,
)
from caveau.tests.delivery.sync.compose.test_notes import deploy_like_portainer
from caveau.tests.delivery.sync.compose.test_update import DB

pytestmark = pytest.mark.peer

USES_EVERYWHERE = {
    "env_file": ".env",
    "environment": {"URL": "db://${USER_NAME}:${PW}@db/$$x"},
    "labels": {"auth": "${PW}"},
    "command": ["sh", "-c", "sleep 9999", "--password=${PW}"],
    "healthcheck": {"test": ["CMD", "sh", "-c", "true", "${PW}"]},
}


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


def test_the_message_names_an_edit_and_undoing_it_recreates_the_containers(host, start):
    before = start(DB | {"web": service(**USES_EVERYWHERE)})
    original = Path("compose.yaml").read_text()
    edit("web", environment={"MODE": "hunter-mode"}, labels={"auth": "x"}, command=["sh", "-c", "sleep 9"])
    host.rotate("hunter$2'", USER_NAME="bob", ADDED="new")
    assert "in the variables MODE, URL and the label auth and the command." in host.sync(code=2)
    assert running() == before
    Path("compose.yaml").write_text(original)
    assert "Recreated db, web." in host.sync()
    assert inside("web", "echo $URL $ADDED") == "db://bob:hunter$2'@db/$x new"


@pytest.mark.long
def test_an_edit_that_takes_the_rotated_variable_from_a_service_is_not_applied(host, start):
    before = start({"db": service(environment={"MODE": "a", "PW": "${PW}"})})
    edit("db", environment={"MODE": "a"})
    host.rotate("hunter2")
    assert "in the variable PW." in host.sync(code=2)
    assert running() == before


@pytest.mark.long
@pytest.mark.parametrize("is_edited", [False, True])
def test_a_change_before_docker_is_up_arrives_unless_the_service_was_edited(host, start, is_edited):
    start({"db": service(**USES_EVERYWHERE)})
    if is_edited:
        edit("db", hostname="edited")
    host.rotate("hunter2")
    sync_without_docker(host)
    output = host.sync(code=2 * is_edited)
    assert (inside("db"), "in a setting such as" in output) == (("hunter1", True) if is_edited else ("hunter2", False))


@pytest.mark.long
def test_a_container_that_was_started_with_an_old_value_waits_for_the_next_change(host, start):
    start(DB)
    edit("db", hostname="edited")
    host.rotate("hunter2")
    host.sync(code=2)
    docker("compose", "up", "-d", PW="hunter1")
    before = running()
    for _ in range(2):
        assert "db: It was started with an old value after the last change" in host.sync(code=2)
    assert running() == before
    host.rotate("hunter3")
    host.sync()
    assert inside("db") == "hunter3"


@pytest.mark.parametrize(
    ("name", "is_deleted"), [long(".env", False), (".env", True), long("pw", False), long("pw", True)]
)
def test_the_repair_of_a_file_reaches_the_container_that_has_its_old_value(host, start, name, is_deleted):
    start({"db": service(env_file=".env") if name == ".env" else service(**MOUNTS_PASSWORD), "dns": service()})
    file = Path(name)
    host.rotate("hunter2")
    host.sync()
    repaired = file.read_text()
    file.write_text(repaired.replace("hunter2", "hunter1"))
    docker("compose", "up", "-d", "--force-recreate", "db")
    before = running()
    host.sync(code=2)
    assert (host.statuses(), running(), inside("db")) == (["edited"], before, "hunter1")
    if is_deleted:
        file.unlink()
    else:
        file.write_text(repaired)
    assert "Recreated db." in host.sync()
    assert (inside("db"), host.sync()) == ("hunter2", "")


@pytest.mark.parametrize("source", [{"file": "pw"}, long({"environment": "PW"})], ids=["mounted", "copied"])
def test_a_restart_is_enough_for_a_mounted_secret_but_not_for_a_copied_one(host, start, source):
    start({"db": service(secrets=["pw"])}, secrets={"pw": source})
    edit("db", hostname="edited")
    host.rotate("hunter2")
    host.sync(code=2)
    docker("compose", "restart")
    host.sync(code=0 if "file" in source else 2)
    assert inside("db") == ("hunter2" if "file" in source else "hunter1")


@pytest.mark.long
def test_a_restart_before_the_latest_change_does_not_count(host, start):
    start({"db": service(**MOUNTS_PASSWORD)})
    edit("db", hostname="edited")
    host.rotate("hunter2")
    host.sync(code=2)
    docker("compose", "restart")
    host.rotate("hunter3")
    host.sync(code=2)
    host.sync(code=2)
    docker("compose", "restart")
    host.sync()
    assert inside("db") == "hunter3"


@pytest.mark.long
def test_a_restart_is_not_enough_for_a_service_that_also_has_the_variable(host, start):
    start({"db": service(**MOUNTS_PASSWORD, **USES_PASSWORD)})
    edit("db", hostname="edited")
    host.rotate("hunter2")
    host.sync(code=2)
    docker("compose", "restart")
    host.sync(code=2)


@pytest.mark.long
def test_removing_and_adding_a_project_forgets_the_containers_of_other_directories(host):
    Path("compose.yaml").write_text(json.dumps({"services": DB}))
    deploy_like_portainer("hunter1")
    host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    assert "unrelated project" in host.sync(code=2)
    assert "do not have the last change" in host.sync("remove")
    host.sync("add")
    assert not list(Record.all()[0].path.parent.glob("*.removed"))
