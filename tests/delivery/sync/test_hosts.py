"""Projects next to stack managers, Quadlet and the files of containers."""

import json
from pathlib import Path

import pytest
from caveau import __version__

TABLE = '[[file]]\npath = ".env"\nsecret = "secret/nas/app"\n'


def test_the_server_says_that_a_project_without_a_command_only_has_current_files(host):
    host.sync("add", "secret/nas/app")
    assert "current (files only" in host.caveau("machine", "show", "nas")
    Path("caveau.toml").write_text(f'command = ["true"]\n{TABLE}')
    host.sync()
    assert "files only" not in host.caveau("machine", "show", "nas")


def test_an_old_value_that_returns_to_the_file_is_reported_and_holds_no_other_change(host):
    host.sync("add", "secret/nas/app")
    original = Path(".env").read_text()
    for password in ("hunter2", "hunter3"):
        host.rotate(password)
        host.sync()
    Path(".env").write_text(original)
    for _ in range(2):
        assert "old value of PW again" in host.sync(code=2)
    assert "failing: a file was edited" in host.caveau("machine", "show", "nas")
    host.rotate("hunter3", USER_NAME="bob")
    host.sync(code=2)
    assert Path(".env").read_text() == original.replace("ann", "bob")
    host.sync("-force", ".")
    assert (host.statuses(), "hunter3" in Path(".env").read_text()) == (["current"], True)


@pytest.mark.parametrize(("section", "code"), [("Container", 2), ("Service", 0)])
def test_podman_gets_no_quotes_from_a_quadlets_env_file(host, section, code):
    Path("db.container").write_text(f"[{section}]\nEnvironmentFile=.env\n")
    host.sync("add", "secret/nas/app")
    host.rotate("hunter 2")
    assert ("db.container" in host.sync(code=code)) == ("hunter1" in Path(".env").read_text()) == bool(code)
    if code:
        Path("caveau.toml").write_text(TABLE + "raw = true\n")
        host.sync()
        assert "PW=hunter 2\n" in Path(".env").read_text()


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (["sh", "-c", "touch data/wsgi.py"], 0),
        (["cp", ".env", "data/wsgi.py"], 0),
        (["sh", "-c", "cp .env data/wsgi.py && true"], 0),
        (["sh", "-c", "touch data/wsgi.py; python3 data/wsgi.py"], 2),
        (["sh", "-c", "touch log\npython3 data/wsgi.py"], 2),
        (["sh", "-c", "touch $(python3 data/wsgi.py)"], 2),
        (["python3", "data/wsgi.py"], 2),
        (["sh", "-c", "cp data/wsgi.py job.py && python3 job.py"], 2),
        (["install", "-Dt", "hooks", "data/wsgi.py"], 2),
        (["sh", "-c", "pip \\\n install data/wsgi.py"], 2),
    ],
)
def test_a_command_may_write_a_file_that_others_control_but_not_run_it(host, command, code):
    Path("data").mkdir()
    Path("data").chmod(0o777)
    Path("data/wsgi.py").touch()
    Path("caveau.toml").write_text(f"command = {json.dumps(command)}\n{TABLE}")
    assert ("chmod go-w" in host.sync("add", code=code)) == bool(code)


@pytest.mark.parametrize(
    ("volume", "is_private"),
    [("./keys:/keys:ro", False), ("{source: ./keys}", False), ("./keys/pw:/pw", True), ("/:/host", True)],
)
def test_a_new_directory_is_private_unless_a_container_must_enter_it(host, volume, is_private):
    Path("compose.yaml").write_text(f"services:\n  app:\n    build: .\n    volumes:\n      - {volume}\n")
    Path("caveau.toml").write_text('[[file]]\npath = "keys/pw"\nsecret = "secret/nas/app"\nfield = "PW"\nmode = "0644"')
    host.sync("add")
    assert (not Path("keys").stat().st_mode & 0o011) == is_private


def test_an_invisible_character_in_the_project_file_is_named(host):
    Path("caveau.toml").write_text(TABLE.replace('= ".env"', '=\u00a0".env"'))
    assert "line 2, column 7). Retype the character there, which is U+00A0 (no-break" in host.sync("add", code=2)


@pytest.mark.parametrize(("unit", "code"), [("db", 2), ("web", 0)])
def test_a_quadlet_can_name_its_env_file_after_itself(host, unit, code):
    Path(f"{unit}.container").write_text("[Container]\nEnvironmentFile=%N.env\n")
    host.sync("add", "-file=db.env", "secret/nas/app")
    host.rotate("hunter 2")
    assert ("db.container" in host.sync(code=code)) == bool(code)


def test_the_server_shows_the_version_of_the_client(host):
    assert " n/a " in host.caveau("machine", "list")
    host.sync("add", "secret/nas/app")
    assert f" {__version__}  " in host.caveau("machine", "list")
    assert f"Client version: {__version__}." in host.caveau("machine", "show", "nas")
