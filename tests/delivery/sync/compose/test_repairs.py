"""Repairing a file, and removing and adding a project, hide no old value."""

import subprocess
from pathlib import Path

import pytest
from caveau.tests.delivery.sync import conftest
from caveau.tests.delivery.sync.compose import conftest as owner
from caveau.tests.support.peers import CAVEAU

pytestmark = pytest.mark.peer


@pytest.fixture
def sync(host):
    return lambda *words: not subprocess.run([*CAVEAU, "sync", *words]).returncode


@pytest.mark.parametrize(("name", "value"), [(".env", "hunter1"), ("keys/pw", "hunter1")])
def test_the_command_runs_after_a_repair(host, sync, name, value):
    host.add_project()
    host.rotate("hunter2")
    assert sync()
    delivered, before = Path(name).read_text(), conftest.runs()
    Path(name).write_text(delivered.replace("hunter2", value))
    sync()
    Path(name).write_text(delivered)
    assert sync()
    assert sync()
    assert conftest.runs() == before + 1


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_project_that_is_added_again_is_current_only_with_the_new_value(host, sync, is_recreated):
    owner.write_project({"db": owner.service(**owner.USES_PASSWORD)})
    owner.docker("compose", "up", "-d")
    assert sync("add", "secret/nas/app")
    owner.edit("db", hostname="edited")
    host.rotate("hunter2")
    assert not sync()
    assert sync("remove")
    if is_recreated:
        owner.docker("compose", "up", "-d")
        assert sync("add")
    else:
        sync("add")
        assert host.statuses() == ["restart"]
