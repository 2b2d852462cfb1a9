"""Passwords that are also written out in a Compose file."""

from __future__ import annotations

from pathlib import Path

import pytest
from caveau.agent.program.sync.state import Record
from caveau.tests.agent.sync.compose.conftest import docker_commands, edit, service, write_project

pytestmark = [pytest.mark.heavy, pytest.mark.peer]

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
    assert output.count("The Compose file has") == sum(place in output for place in PLACES)
    return tuple(place for place in PLACES if place in output)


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
