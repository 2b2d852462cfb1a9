"""Passwords that are also written out where no delivery reaches them."""

import re
from pathlib import Path

import pytest
from caveau.delivery.sync.state import Record
from caveau.tests.delivery.sync.compose.conftest import docker, docker_commands, edit, service, write_project

pytestmark = pytest.mark.peer

LONG, ZONE = "hunter-of-some-length", "America/Los_Angeles"
SERVICES = {
    "app": service(env_file=".env", environment={"URL": "db://${DB_PASSWORD}@db"}),
    "db": service(environment={"MYSQL_PASSWORD": LONG, "TZ": ZONE, "OTHER_PW": "hunter1"}),
    "cache": service(environment=["PW=hunter1"], command=f"serve --password={LONG}"),
}
PLACES = (
    "DB_PASSWORD in the command of the service cache",
    "DB_PASSWORD in the variable MYSQL_PASSWORD of the service db",
    "PW in the variable PW of the service cache",
)


def places_in(output):
    found = [f"{name} in {place}" for name, place in re.findall(r"value of (\w+) is (?:also )?in (.*?)[,.] ", output)]
    return tuple(sorted(found))


@pytest.fixture
def added(host):
    write_project(SERVICES)
    Path(".env").unlink()
    host.rotate("hunter1", DB_PASSWORD=LONG, TZ=ZONE)
    return host.sync("add", "secret/nas/app")


def test_a_copy_is_named_until_it_is_gone_and_the_project_stays_current(host, added):
    assert places_in(added) == PLACES
    host.rotate("hunter2", DB_PASSWORD="hunter-of-another-length", TZ="UTC")
    assert places_in(host.sync()) == places_in(host.sync("status")) == PLACES
    assert "hunter" not in Record.all()[0].path.read_text()
    assert (docker_commands(host), host.sync(), host.statuses()) == ([], "", ["current"])
    edit("cache", environment=["PW=${PW}"], command=None)
    assert (host.sync(), places_in(host.sync("status"))) == ("", PLACES[1:2])


def test_a_rollback_ends_the_warning(host, added):
    host.rotate("hunter2", DB_PASSWORD=LONG, TZ=ZONE)
    assert places_in(host.sync()) == PLACES[2:]
    host.rotate("hunter1", DB_PASSWORD=LONG, TZ=ZONE)
    assert places_in(host.sync() + host.sync("status")) == ()


@pytest.mark.parametrize(
    ("use", "file", "text", "place"),
    [
        ({"env_file": "db.vars"}, "db.vars", "PW='hunter1'\n", "PW in the variable PW of the file db.vars"),
        ({"secrets": ["own"]}, "own", f"{LONG}\n", "DB_PASSWORD in the file own"),
        ({"env_file": ".env"}, ".env", f"ROOT={LONG}\n", "DB_PASSWORD in the variable ROOT of the file .env"),
        ({"env_file": ".env"}, ".env", "ROOT=${DB_PASSWORD}\n", ""),
        ({"env_file": "db.vars"}, "db.vars", "PW=${PW}\nUSER=hunter1\n", ""),
    ],
)
def test_a_copy_is_found_in_each_file_that_compose_reads(host, use, file, text, place):
    write_project({"db": service(**use)}, secrets={"own": {"file": "own"}})
    Path(".env").unlink()
    Path("db.vars").touch()
    host.rotate("hunter1", DB_PASSWORD=LONG)
    host.sync("add", "secret/nas/app")
    with Path(file).open("a") as output:
        output.write(text)
    expected = (place,) if place else ()
    assert places_in(host.sync("add")) == expected
    host.rotate("hunter2", DB_PASSWORD="hunter-of-another-length")
    assert places_in(host.sync()) == places_in(host.sync("status")) == expected
    Path(file).write_text(Path(file).read_text().replace(text, ""))
    assert places_in(host.sync() + host.sync("status")) == ()


def test_the_warning_lasts_until_the_container_with_the_copy_is_recreated(host, start):
    start({"db": service(environment={"PW": "hunter1"})})
    host.rotate("hunter2")
    assert places_in(host.sync()) == ("PW in the variable PW of the service db",)
    edit("db", environment={"PW": "${PW}"})
    host.sync()
    assert places_in(host.sync("status")) == ("PW in the container of the service db",)
    docker("compose", "up", "-d")
    assert (places_in(host.sync() + host.sync("status")), docker_commands(host)) == ((), [])
