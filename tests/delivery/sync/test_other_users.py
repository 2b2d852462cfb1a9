"""What other users of a host can get from ``caveau sync``."""

import os
import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.tools import require_namespaces

OTHER_USER = 4242
KEY, FIELD = Path("keys/pw"), ("-field=PW", "secret/nas/app")


@pytest.fixture
def sync(host):
    return lambda *words, prefix=(): not subprocess.run([*prefix, *CAVEAU, "sync", *words]).returncode


@pytest.mark.parametrize(("script", "file"), [("./reload now", "reload"), ("true podman-compose up", "compose.yaml")])
def test_others_may_write_a_commands_log_but_not_its_script(host, sync, script, file):
    for name, mode in ((file, 0o755), ("log", 0o666)):
        Path(name).touch()
        Path(name).chmod(mode)
    table = '[[file]]\npath = ".env"\nsecret = "secret/nas/app"'
    Path("caveau.toml").write_text(f'command = ["sh", "-c", "{script}; cat .env >log"]\n{table}')
    assert sync("add")
    Path(file).chmod(0o757)
    host.rotate("hunter2")
    sync()
    assert "hunter1" in Path("log").read_text()


def test_a_new_directory_is_private_if_its_file_is_not(sync):
    assert sync("add", "-file=open/pw", *FIELD)
    assert sync("add", f"-file={KEY}", "-mode=0644", *FIELD)
    Path("usual").mkdir(0o755)
    assert Path("open").stat().st_mode == Path("usual").stat().st_mode
    assert not KEY.parent.stat().st_mode & 0o077


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_file_can_be_given_to_a_user_but_not_planted_by_one(host, sync, is_planted):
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
        assert KEY.read_text() == "hunter1"
    else:
        assert (KEY.read_text(), KEY.stat().st_uid) == ("hunter2", OTHER_USER)


def test_only_a_file_that_can_be_replaced_is_taken_over(sync):
    require_namespaces()
    as_user = "setpriv", "--bounding-set=-chown", "--inh-caps=-chown"
    for name in ("own", "foreign"):
        Path(name).write_text("hunter1")
    os.chown("foreign", OTHER_USER, OTHER_USER)
    assert sync("add", "-file=own", *FIELD, prefix=as_user)
    assert not sync("add", "-file=foreign", *FIELD, prefix=as_user)


def test_root_follows_its_own_link_to_its_state_but_not_a_users(sync, tmp_path):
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


def test_a_denied_login_retires_the_offline_copies_and_an_outage_does_not(host, sync, tmp_path):
    assert sync("add", "secret/nas/app")
    subprocess.run([*CAVEAU, "exec", "-machine=nas", "-secret=secret/nas/app", "--", "true"], check=True)
    copies = list(tmp_path.glob("machines/nas/offline/" + "?" * 64))
    with host.server.failing():
        sync()
    assert copies
    assert all(copy.exists() for copy in copies)
    host.caveau("machine", "remove", "nas")
    sync()
    assert not any(copy.exists() for copy in copies)


def test_a_file_returns_to_an_emptied_tmpfs_but_not_to_an_empty_mount_point(sync):
    require_namespaces()
    Path("run").mkdir()
    script = """
        mount -t tmpfs tmpfs run && "$@" add -file=run/app/env secret/nas/app &&
        umount run && mount -t tmpfs tmpfs run && "$@" && grep -q hunter1 run/app/env &&
        umount run && { "$@"; true; }
    """
    assert sync(prefix=("unshare", "--mount", "sh", "-c", script, "sh"))
    assert not Path("run/app").exists()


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
