"""When ``caveau sync`` calls a project current, and which values it delivers."""

import json
import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.peers import CAVEAU


@pytest.fixture
def sync(host):
    return lambda *words, prefix=(): not subprocess.run([*prefix, *CAVEAU, "sync", *words]).returncode


def test_a_project_without_a_command_is_current(sync):
    assert sync("add", "secret/nas/app")
    (project,) = json.loads(subprocess.check_output([*CAVEAU, "sync", "status", "-format=json"]))["projects"]
    machine = json.loads(subprocess.check_output([*CAVEAU, "read", "-format=json", "identity/machine/nas"]))
    assert (project["status"], machine["data"]["status"]) == ("current", "current")


def test_a_backtick_is_delivered_unless_a_shell_would_read_another_value(host, sync):
    read = "sh", "-c", '. ./.env; printf %s "$PW"'
    assert sync("add", "secret/nas/app")
    host.rotate("a`b")
    assert sync()
    assert subprocess.check_output(read) == b"a`b"
    host.rotate("it's`b")
    is_delivered = sync()
    assert (is_delivered, subprocess.check_output(read)) == (False, b"a`b")


def test_line_breaks_that_need_an_escape_are_delivered_for_dotenv_libraries(host, sync, capfd):
    host.rotate("a\r\nb", SETTINGS="[peer]\nx=y")
    assert sync("add", "secret/nas/app")
    assert {r'PW="a\r\nb"', r'SETTINGS="[peer]\nx=y"'} <= set(Path(".env").read_text().splitlines())
    assert "PW, SETTINGS, which systemd, shells and Podman do not decode" in capfd.readouterr().err


def test_an_edit_may_set_a_new_value_but_not_an_old_one(host, sync):
    assert sync("add", "secret/nas/app")
    original = Path(".env").read_text()
    host.rotate("hunter2")
    assert sync()
    Path(".env").write_text(original.replace("hunter1", "local"))
    assert sync()
    Path(".env").write_text(original)
    assert not sync()


def test_a_quadlet_gets_a_plain_value_but_no_quoted_one(host, sync):
    Path("db.container").write_text("[Container]\nEnvironmentFile=.env\n")
    assert sync("add", "secret/nas/app")
    host.rotate("hunter 2")
    sync()
    assert "PW=hunter1\n" in Path(".env").read_text()
