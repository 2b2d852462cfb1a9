"""``sync`` as a process that is killed or stopped."""

import errno
import itertools
import os
import signal
import subprocess
import sys
from pathlib import Path

from caveau.tests.agent.conftest import run_process
from caveau.tests.delivery.sync.conftest import PROJECT, files_with, runs
from caveau.tests.support.waiting import until

KILLED_SYNC = """
import itertools, os, subprocess, sys
from caveau.cli.main import main

steps = itertools.count()

def counted(function):
    def call(*arguments, **options):
        if next(steps) == int(sys.argv[1]):
            os.kill(os.getpid(), 9)
        return function(*arguments, **options)
    return call

os.fsync, os.replace, subprocess.Popen.__init__ = map(counted, (os.fsync, os.replace, subprocess.Popen.__init__))
sys.exit(main(["sync"]))
"""


def test_a_kill_at_any_step_is_repaired_even_without_the_server(host):
    host.add_project()
    old, replaced = "hunter1", set()
    for step in itertools.count():
        host.rotate(new := f"hunter-{step}-")
        if not (code := subprocess.run([sys.executable, "-c", KILLED_SYNC, str(step)]).returncode):
            break
        assert (code, files_with(old) + files_with(new)) == (-signal.SIGKILL, 3)
        replaced.add(files_with(new))
        with host.server.failing():
            host.sync(code=2)
        assert Path("seen").read_text().count(new) == files_with(new) in (0, 3)
        assert not list(Path().rglob(".caveau*"))
        host.sync()
        assert Path("seen").read_text().count(new) == 3
        old = new
    assert replaced == {0, 1, 2, 3}


def test_the_command_waits_until_every_file_is_renamed(host, monkeypatch):
    def replace(source, destination, replace=os.replace, **options):
        if destination == "app.conf":
            raise OSError(errno.EIO, "Input/output error")
        replace(source, destination, **options)

    host.add_project()
    before = runs()
    host.rotate("hunter2")
    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", replace)
        host.sync(code=2)
    assert (files_with("hunter2") < 3, runs()) == (True, before)
    host.sync()
    assert Path("seen").read_text().count("hunter2") == 3


def test_a_slow_command_delays_no_other_project_and_stays_due_when_the_service_stops(host, monkeypatch):
    host.add_project()
    Path("../other").mkdir()
    with monkeypatch.context() as patch:
        patch.chdir("../other")
        host.sync("add", "secret/nas/app")
    Path("caveau.toml").write_text(PROJECT.replace("test !", "trap 'exit 0' TERM; touch started; sleep 999; test !"))
    with run_process([sys.executable, "-m", "caveau", "sync", "-watch", "-interval=100ms"]) as service:
        host.rotate("hunter2")
        until(Path("started").exists)
        assert "already running" in host.sync("-watch", code=1)
        host.rotate("hunter3")
        until(lambda: "hunter3" in Path("../other/.env").read_text())
    assert (service.returncode, host.statuses()[0]) == (0, "command")
    Path("caveau.toml").write_text(PROJECT)
    host.rotate("hunter2")
    host.sync()
    assert runs() == 2
