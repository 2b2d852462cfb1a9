"""What other users of a host can get from ``caveau sync``. The server is current, and the client is under test."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from caveau.tests.agent.sync import conftest
from caveau.tests.support.released import V0_7, command
from caveau.tests.support.tools import require_namespaces

from .comparison import compared_with

pytestmark = [pytest.mark.heavy, compared_with(V0_7)]
host = conftest.host
OTHER_USER = 4242
KEY, FIELD = Path("keys/pw"), ("-field=PW", "secret/nas/app")


@pytest.fixture
def sync(release, host):
    return lambda *words, prefix=(): not subprocess.run([*prefix, *release.command, "sync", *words]).returncode


@pytest.mark.parametrize(("script", "file"), [("./reload now", "reload"), ("true podman-compose up", "compose.yaml")])
def test_others_may_write_a_commands_log_but_not_its_script(release, host, sync, script, file):
    for name, mode in ((file, 0o755), ("log", 0o666)):
        Path(name).touch()
        Path(name).chmod(mode)
    table = '[[file]]\npath = ".env"\nsecret = "secret/nas/app"'
    Path("caveau.toml").write_text(f'command = ["sh", "-c", "{script}; cat .env >log"]\n{table}')
    assert sync("add")
    Path(file).chmod(0o757)
    host.rotate("hunter2")
    sync()
    with release.fixed():
        assert "hunter1" in Path("log").read_text()


def test_a_new_directory_is_private_if_its_file_is_not(release, sync):
    assert sync("add", "-file=open/pw", *FIELD)
    assert sync("add", f"-file={KEY}", "-mode=0644", *FIELD)
    Path("usual").mkdir(0o755)
    assert Path("open").stat().st_mode == Path("usual").stat().st_mode
    with release.fixed():
        assert not KEY.parent.stat().st_mode & 0o077


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_file_can_be_given_to_a_user_but_not_planted_by_one(release, host, sync, is_planted):
    require_namespaces()  # implies root
    assert sync("add", f"-file={KEY}", *FIELD)
    if is_planted:
        KEY.unlink()
        KEY.write_text("hunter1")
    for path in (KEY, KEY.parent):
        os.chown(path, OTHER_USER, OTHER_USER)
    host.rotate("hunter2")
    sync()
    if is_planted:
        with release.fixed():
            assert KEY.read_text() == "hunter1"
    else:
        assert (KEY.read_text(), KEY.stat().st_uid) == ("hunter2", OTHER_USER)


def test_only_a_file_that_can_be_replaced_is_taken_over(release, sync):
    require_namespaces()
    as_user = "setpriv", "--bounding-set=-chown", "--inh-caps=-chown"
    for name in ("own", "foreign"):
        Path(name).write_text("hunter1")
    os.chown("foreign", OTHER_USER, OTHER_USER)
    assert sync("add", "-file=own", *FIELD, prefix=as_user)
    is_added = sync("add", "-file=foreign", *FIELD, prefix=as_user)
    with release.fixed():
        assert not is_added


def test_root_follows_its_own_link_to_its_state_but_not_a_users(release, sync, tmp_path):
    require_namespaces()
    state, victim = tmp_path / "state", tmp_path / "file-of-root"
    state.mkdir()
    (tmp_path / "machines/.sync").symlink_to(state)
    assert sync("add", "secret/nas/app")
    victim.write_text("precious")
    lock = next(state.glob("*.json")).with_suffix(".lock")
    lock.unlink()
    lock.symlink_to(victim)
    for path in (state, lock):
        os.lchown(path, OTHER_USER, OTHER_USER)
    sync()
    with release.fixed():
        assert victim.read_text() == "precious"


def test_root_can_use_the_home_of_a_user_and_see_that_users_status(sync, tmp_path):
    require_namespaces()
    machines = (tmp_path / "machines").rename(tmp_path / "dotfiles")
    (tmp_path / "machines").symlink_to(machines)
    os.lchown(tmp_path / "machines", OTHER_USER, OTHER_USER)
    assert sync("add", "secret/nas/app")
    for path in (machines, *machines.rglob("*")):
        os.chown(path, OTHER_USER, OTHER_USER)
    assert sync("status")
    assert {path.stat().st_uid for path in machines.rglob("*")} == {OTHER_USER}


def test_a_denied_login_deletes_the_offline_copies_and_an_outage_does_not(release, host, sync, tmp_path):
    assert sync("add", "secret/nas/app")
    subprocess.run([*release.command, "exec", "-machine=nas", "-secret=secret/nas/app", "--", "true"], check=True)
    copies = list(tmp_path.glob("machines/nas/offline/*"))
    with host.server.failing():
        sync()
    assert copies
    assert all(copy.exists() for copy in copies)
    host.caveau("machine", "remove", "nas")
    sync()
    with release.fixed():
        assert not any(copy.exists() for copy in copies)


def test_a_file_returns_to_an_emptied_tmpfs_but_not_to_an_empty_mount_point(release, sync):
    require_namespaces()
    Path("run").mkdir()
    script = """
        mount -t tmpfs tmpfs run && "$@" add -file=run/app/env secret/nas/app &&
        umount run && mount -t tmpfs tmpfs run && "$@" && grep -q hunter1 run/app/env &&
        umount run && { "$@"; true; }
    """
    assert sync(prefix=("unshare", "--mount", "sh", "-c", script, "sh"))
    with release.fixed():
        assert not Path("run/app").exists()


def test_a_directory_that_a_release_has_created_returns_with_its_mode(sync):
    subprocess.run([*command(V0_7), "sync", "add", f"-file={KEY}", "-mode=0644", *FIELD], check=True)
    mode = KEY.parent.stat().st_mode
    shutil.rmtree(KEY.parent)
    assert sync()
    assert (KEY.read_text(), KEY.parent.stat().st_mode) == ("hunter1", mode)


def test_a_project_without_a_command_is_current(release, sync):
    assert sync("add", "secret/nas/app")
    (project,) = json.loads(subprocess.check_output([*release.command, "sync", "status", "-format=json"]))["projects"]
    machine = json.loads(subprocess.check_output([*release.command, "read", "-format=json", "identity/machine/nas"]))
    assert (project["status"], machine["data"]["status"]) == ("current", "current")


def test_a_command_may_use_the_files_of_a_container(host, sync):
    for name, mode in (("log", 0o777), ("pid", 0o666), ("compose.yaml", 0o644)):
        Path(name).touch()
        Path(name).chmod(mode)
    table = '[[file]]\npath = ".env"\nsecret = "secret/nas/app"'
    Path("caveau.toml").write_text(f'command = ["sh", "-c", "rm -f pid; true docker compose up >>log"]\n{table}')
    assert sync("add")
    Path("compose.yaml").chmod(0o666)
    Path("caveau.toml").write_text(f'command = ["true", "restart", "app-compose"]\n{table}')
    host.rotate("hunter2")
    assert sync()


def test_a_line_break_keeps_its_escape_and_is_otherwise_readable_for_a_shell(release, host, sync, capfd):
    host.rotate("a\nb")
    subprocess.run([*command(V0_7), "sync", "add", "secret/nas/app"], check=True)
    host.rotate("c\nd", KEY="e\nf")
    assert sync()
    assert r'PW="c\nd"' in Path(".env").read_text().splitlines()  # make and Podman need a single line
    assert 'KEY="e' in Path(".env").read_text()  # PHP's dotenv needs double quotes
    key, warnings = subprocess.check_output(["sh", "-c", '. ./.env; printf %s "$KEY"']), capfd.readouterr().err
    with release.fixed():
        assert (key, "in PW, which systemd" in warnings) == (b"e\nf", True)


def test_a_backtick_is_delivered_unless_a_shell_would_read_another_value(release, host, sync):
    read = "sh", "-c", '. ./.env; printf %s "$PW"'
    assert sync("add", "secret/nas/app")
    host.rotate("a`b")
    assert sync()
    assert subprocess.check_output(read) == b"a`b"
    host.rotate("it's`b")
    is_delivered = sync()
    with release.fixed():
        assert (is_delivered, subprocess.check_output(read)) == (False, b"a`b")


def test_line_breaks_that_need_an_escape_are_delivered_for_dotenv_libraries(release, host, sync, capfd):
    host.rotate("a\r\nb", SETTINGS="[peer]\nx=y")
    assert sync("add", "secret/nas/app")
    assert {r'PW="a\r\nb"', r'SETTINGS="[peer]\nx=y"'} <= set(Path(".env").read_text().splitlines())
    with release.fixed():
        assert "PW, SETTINGS, which systemd, shells and Podman do not decode" in capfd.readouterr().err
