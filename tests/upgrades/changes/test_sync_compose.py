"""Which containers ``caveau sync`` recreates on Docker's daemon. The client is under test."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import pytest
from caveau.tests.agent.sync import conftest
from caveau.tests.agent.sync.compose import conftest as owner
from caveau.tests.support.released import V0_7

from .comparison import compared_with

pytestmark = [pytest.mark.long, compared_with(V0_7)]
host, daemon, _containers = conftest.host, owner.daemon, owner._containers


@pytest.mark.parametrize("started_in", [".", "../other/app"])
def test_a_project_updates_its_containers_but_not_those_of_a_directory_with_its_name(release, host, started_in):
    services = {"db": owner.service(**owner.USES_PASSWORD)}
    owner.write_project(services)
    Path(started_in).mkdir(parents=True, exist_ok=True)
    with contextlib.chdir(started_in):
        owner.write_project(services)
        owner.docker("compose", "up", "-d")
    subprocess.run([*release.command, "sync", "add", "secret/nas/app"], check=True)
    host.rotate("hunter2")
    subprocess.run([*release.command, "sync"])
    password = owner.inside("db")
    if started_in == ".":
        assert password == "hunter2"
    else:
        with release.fixed():
            assert password == "hunter1"
