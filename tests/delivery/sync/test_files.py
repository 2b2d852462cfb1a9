"""Edits, rollbacks, encodings and quoting in delivered files, and where they may be written."""

import ctypes
import itertools
import json
import os
import random
import shlex
import string
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from caveau.cli import dotenv
from caveau.delivery.sync.errors import Outage
from caveau.delivery.sync.source import Source
from caveau.delivery.sync.target import Target
from caveau.tests.cli import conftest
from caveau.tests.cli.machines import test_command as test_machine
from caveau.tests.delivery.sync.conftest import files_with, runs
from caveau.tests.support import released
from caveau.tests.support.tools import require, require_namespaces

site, certificate = test_machine.site, conftest.certificate
ENV = Path(".env")


def test_edits_stay_and_are_shown_until_the_secret_changes_the_same_variable(host):
    host.rotate("hunter1", TAG="1")
    host.add_project()
    ENV.write_text(edited := "PW=hunter1\nTAG=2\nURL=db://${PW}\n")
    host.sync()
    assert runs() == 1
    host.rotate("hunter2", TAG="1")
    host.sync()
    assert (ENV.read_text(), runs()) == (edited.replace("hunter1", "hunter2"), 2)
    assert "TAG, USER_NAME and 1 added variable." in host.sync("status")
    assert "current (with edits on the host)" in host.caveau("machine", "show", "nas")
    host.rotate("hunter3", TAG="3")
    assert "have changed TAG." in host.sync(code=2)
    assert (files_with("hunter2"), host.statuses()) == (3, ["edited"])
    host.rotate("hunter3", TAG="2")
    host.sync()
    assert ENV.read_text() == edited.replace("hunter1", "hunter3")
    host.sync("-force", ".")
    assert ENV.read_text() == "PW=hunter3\nTAG=2\nUSER_NAME=ann\n"
    assert "keeps edits" not in host.sync("status")


@pytest.mark.parametrize(("flags", "mode"), [
    ((), 0o640), (("-mode=0644",), 0o644), (("-field=PW", "-file=.env"), 0o644)
])  # fmt: skip
def test_only_an_env_file_without_a_mode_is_closed_to_other_users(host, flags, mode):
    ENV.write_text("hunter1" if "-field=PW" in flags else "PW=hunter1\nUSER_NAME=ann\n")
    ENV.chmod(0o644)
    host.sync("add", *flags, "secret/nas/app")
    assert ENV.stat().st_mode & 0o777 == mode
    ENV.chmod(0o644)
    host.rotate("hunter2")
    host.sync()
    assert ("hunter2" in ENV.read_text(), ENV.stat().st_mode & 0o777) == (True, mode)


def test_closing_an_env_file_restarts_no_service(host):
    host.add_project()
    ENV.chmod(0o644)
    assert "no longer read" in host.sync()
    assert (ENV.stat().st_mode & 0o777, runs()) == (0o640, 1)


def test_an_edit_that_the_previous_release_has_held_is_merged(host):
    subprocess.run([*released.command(released.V0_7), "sync", "add", "secret/nas/app"], check=True)
    ENV.write_text("PW=hunter1\nUSER_NAME=bob\n")
    host.sync()
    host.rotate("hunter2")
    host.sync()
    assert (ENV.read_text(), host.statuses()) == ("PW=hunter2\nUSER_NAME=bob\n", ["current"])
    assert " current " in host.caveau("machine", "show", "nas")


@pytest.mark.parametrize("mishap", ["echo MINE=1 >>.env", "rm .caveau-*"])
def test_an_old_value_is_not_taken_for_an_edit_after_an_interrupted_delivery(host, monkeypatch, mishap):
    host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    with monkeypatch.context() as patch:
        patch.setattr(Target, "commit", Mock(side_effect=OSError("interrupted")))
        host.sync(code=2)
    subprocess.run(["sh", "-c", mishap], check=True)
    host.sync()
    assert "PW=hunter2" in ENV.read_text()


@pytest.mark.parametrize("rest", ["", "# my notes\n"])
def test_an_emptied_env_file_is_held_until_it_is_forced(host, rest):
    host.sync("add", "secret/nas/app")
    ENV.write_text(rest)
    output = host.sync(code=2)
    assert ("-force" in output, "kv import" in output) == (True, False)
    assert (host.statuses(), ENV.read_text()) == (["edited"], rest)
    host.sync("-force", ".")
    assert ENV.read_text() == f"{rest}PW=hunter1\nUSER_NAME=ann\n"


@pytest.mark.parametrize("case", ["pruned", "never delivered", "corrected immediately"])
def test_a_rollback_removes_a_mistyped_variable(host, case):
    if case == "pruned":
        host.caveau("kv", "metadata", "put", "-max-versions=2", "secret/nas/app")
        host.sync("add", "secret/nas/app")
    host.caveau("kv", "patch", "secret/nas/app", "PASWORD=x")
    host.sync("add", "secret/nas/app")
    assert "PASWORD" in ENV.read_text()
    host.caveau("kv", "rollback", "-version=1", "secret/nas/app")
    if case == "corrected immediately":
        host.caveau("kv", "patch", "secret/nas/app", "PASSWORD=x")
    host.sync()
    assert "PASWORD" not in ENV.read_text()
    host.caveau("kv", "put", "secret/nas/app", "PW=hunter2")
    assert "would lose" in host.sync(code=2)


def test_the_advised_import_verifies_the_servers_own_ca(host, site, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", site[0].address)
    monkeypatch.setenv("VAULT_TOKEN", "root")
    host.join("tls", "secret/apps/")
    monkeypatch.delenv("VAULT_ADDR")
    ENV.write_text("password=hunter9\n")
    output = host.sync("add", "-machine=tls", "secret/apps/immich", code=2)
    assert "-address=https://127.0.0.1:" in output
    host.caveau(*shlex.split(output[output.index("kv import") :].splitlines()[0]))
    host.sync("add", "-machine=tls", "secret/apps/immich")


@pytest.mark.parametrize(("encoding", "newline"), [("utf-16-le", "\r\n"), ("utf-16-be", "\n"), ("utf-8", "\r")])
def test_files_from_other_systems_keep_their_text(host, encoding, newline):
    ENV.write_text("\ufeff# café\nPW=hunter1\nUSER_NAME=ann\n", encoding, newline=newline)
    Path("tpl").write_text("\ufeffcafé {{ .PW }}", "utf-8")
    host.sync("add", "secret/nas/app")
    host.sync("add", "-file=conf", "-template=tpl", "secret/nas/app")
    host.rotate("hunter2")
    host.sync()
    assert ENV.read_text("utf-8") == "# café\nPW=hunter2\nUSER_NAME=ann\n"
    assert Path("conf").read_text("utf-8") == "\ufeffcafé hunter2"


def test_a_template_in_utf_16_is_rejected_instead_of_delivered_without_values(host):
    Path("tpl").write_text("{{ .PW }}", "utf-16")
    output = host.sync("add", "-file=conf", "-template=tpl", "secret/nas/app", code=2)
    assert "save it as UTF-8" in output
    assert not Path("conf").exists()


def test_an_env_file_in_another_encoding_is_left_alone(host):
    content = "# café\nPW=hunter1\nUSER_NAME=ann\n".encode("cp1252")
    ENV.write_bytes(content)
    assert "save it as UTF-8" in host.sync("add", "secret/nas/app", code=2)
    assert ENV.read_bytes() == content


def test_systemd_a_shell_and_compose_read_each_delivered_value_exactly(host):
    require("systemctl", "docker-compose")
    generator, alphabet = random.Random(1), string.punctuation + "an0 \t\n"
    values = {f"V{number}": "".join(generator.choices(alphabet, k=16)) for number in range(400)}
    host.server.seed({"secret/nas/app": values})
    assert "only Compose would read" in host.sync("add", "secret/nas/app", code=2)
    for name in dotenv.escaped_names(values):
        del values[name]
    assert len(values) > 300
    values["KEY"] = "-----BEGIN KEY-----\nYQ==\n-----END KEY-----\n"
    host.server.seed({"secret/nas/app": values})
    host.sync("add", "secret/nas/app")

    expected, entries = (
        {f"{name}={value}".encode() for name, value in values.items()},
        ctypes.POINTER(ctypes.c_char_p)(),
    )
    assert expected <= set(subprocess.check_output(["sh", "-ac", ". ./.env; env -0"]).split(b"\0"))
    library, *_ = (
        *Path("/usr").glob("lib*/systemd/libsystemd-shared*"),
        *Path("/usr/lib").glob("*/systemd/libsystemd-shared*"),
    )
    ctypes.cdll.LoadLibrary(str(library)).load_env_file(None, b".env", ctypes.byref(entries))  # for EnvironmentFile=
    assert set(itertools.takewhile(bool, entries)) == expected
    Path("compose.yaml").write_text("services: {a: {image: a, env_file: .env}}")
    config = subprocess.check_output(["docker-compose", "config", "--format", "json"]).replace(b"$$", b"$")
    assert json.loads(config)["services"]["a"]["environment"] == values


@pytest.mark.parametrize("is_private", [False, True])
def test_a_vanished_directory_returns_as_private_as_it_was(host, is_private):
    host.add_project()
    if not is_private:
        Path("keys").chmod(0o755)
        host.sync()
    Path("keys").rename("away")
    host.sync()
    assert (files_with("hunter1"), runs(), Path("keys").stat().st_mode) == (3, 1, Path("away").stat().st_mode)


@pytest.mark.parametrize(("before", "after"), [(0o2777, 0o755), (0o550, 0o750)])
def test_only_its_owner_can_write_to_a_directory_that_has_returned(host, before, after):
    host.add_project()
    Path("keys").chmod(before)
    host.sync()
    Path("keys").chmod(0o700)
    Path("keys").rename("away")
    host.sync()
    assert Path("keys").stat().st_mode & 0o7777 == after


def declare(*files):
    table = '[[file]]\npath = "{}"\nmode = "{}"\nsecret = "secret/nas/app"\nfield = "PW"\n'
    Path("caveau.toml").write_text("".join(table.format(*file) for file in files))


def test_a_new_directory_is_private_if_any_of_its_files_needs_that(host):
    declare(("keys/own", "0600"), ("keys/mounted", "0644"))
    host.sync("add")
    assert Path("keys").stat().st_mode & 0o777 == 0o700


def test_all_vanished_directories_return_with_their_modes_and_owners(host):
    def permissions():
        return [(each.st_mode, each.st_uid, each.st_gid) for each in map(os.stat, ("keys", "keys/db"))]

    Path("keys/db").mkdir(parents=True)
    declare(("keys/db/pw", "0644"))
    host.sync("add")
    Path("keys").chmod(0o750)
    if not os.geteuid():
        os.chown("keys", 1234, 1235)
    host.sync()
    before = permissions()
    Path("keys").rename("away")
    host.sync()
    assert permissions() == before


@pytest.mark.parametrize(
    "script",
    [
        "mount -t tmpfs tmpfs disk && add",
        'add && mv disk/env . && mount -t tmpfs tmpfs disk && cp -p env disk && "$0" -m caveau sync',
    ],
)
def test_nothing_is_written_to_an_empty_mount_point(host, script):
    require_namespaces()
    Path("disk").mkdir()
    script = f'add() {{ "$0" -m caveau sync add -file=disk/env secret/nas/app; }}; {script}'
    subprocess.run(["unshare", "--mount", "sh", "-c", script, sys.executable], check=True)
    assert "no disk is mounted" in host.sync(code=2)
    assert not os.listdir("disk")


@pytest.mark.parametrize(
    ("script", "file"),
    [
        ("rm -f pid\ntrue docker compose up", "compose.yaml"),
        ("(rm -f pid); true docker compose up", "compose.yaml"),
        ("echo $#; true docker compose up", "compose.yaml"),
        ("true docker compose rm -f web", "compose.yaml"),
        ("true docker compose --compatibility up -d\nrm -f pid", "compose.yaml"),
        ("true docker compose $ACTION -d\nrm -f rendered.yaml", "compose.yaml"),
        ("true podman-compose --no-cleanup up -d\nrm -f pid", "compose.yaml"),
        ("true docker compose -f 'prod#1.yaml' up", "prod#1.yaml"),
        ("true python3 -m podman_compose up", "compose.yaml"),
        ("DC=docker-compose; true $DC up", "compose.yaml"),
        ("true docker compose -p shop $FLAGS \\\n-f prod.yaml up", "prod.yaml"),
    ],
)
def test_a_compose_file_that_others_can_write_is_found_among_other_commands(host, script, file):
    Path(file).touch()
    Path(file).chmod(0o666)
    table = '[[file]]\npath = ".env"\nsecret = "secret/nas/app"'
    Path("caveau.toml").write_text(f"command = {json.dumps(['sh', '-c', script])}\n{table}")
    assert f"chmod go-w {shlex.quote(str(Path(file).absolute()))}" in host.sync("add", code=2)


@pytest.mark.parametrize("options", ["-f stack.json", "--ansi never -f stack.json"])
def test_an_unused_compose_file_may_be_writable_for_others(host, options):
    Path("stack.json").touch()
    Path("compose.yaml").touch()
    Path("compose.yaml").chmod(0o666)
    command = json.dumps(["sh", "-c", f"true docker compose {options} up"])
    Path("caveau.toml").write_text(f'command = {command}\n[[file]]\npath = ".env"\nsecret = "secret/nas/app"')
    host.sync("add")
    assert "hunter1" in Path(".env").read_text()


@pytest.mark.parametrize("is_offline", [False, True])
@pytest.mark.parametrize("way", ["delete", "retype"])
def test_undoing_an_edit_of_the_secrets_variable_runs_the_command(host, monkeypatch, way, is_offline):
    host.add_project()
    delivered = ENV.read_text()
    for text, expected_runs in ((delivered + "OWN=1\n", 1), (delivered.replace("hunter1", "typed"), 2)):
        ENV.write_text(text)
        with monkeypatch.context() as patch:
            if is_offline:
                patch.setattr(Source, "read", Mock(side_effect=Outage("The server is sealed.")))
            host.sync(code=2 * is_offline)
        if way == "delete":
            ENV.unlink()
        else:
            ENV.write_text(delivered)
        host.sync()
        host.sync()
        assert (runs(), host.statuses()) == (expected_runs, ["current"])
