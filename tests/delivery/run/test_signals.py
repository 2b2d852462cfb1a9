"""A program behaves under ``caveau exec`` and ``caveau run`` as it does without them, except for restarts."""

import contextlib
import os
import resource
import signal
import subprocess
import sys

import psutil
import pytest
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.waiting import until

both_commands = pytest.mark.parametrize("command", ["exec", "run"])

REPORTS_SIGNALS = """
import signal, sys
numbers = signal.SIGINT, signal.SIGUSR1, signal.SIGTERM
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print("started", flush=True)
while (number := signal.sigwait(numbers)) != signal.SIGTERM:
    print(number.name, flush=True)
sys.exit(143)
"""


@pytest.fixture
def start(caveau, tmp_path):
    caveau.seed({"secret/app": {"PW": "first"}})

    def start(command, *arguments, prefix=(), variables=None, stdin=subprocess.DEVNULL):
        words = [*prefix, sys.executable, "-m", "caveau", command, "-secret=secret/app", *arguments]
        process = subprocess.Popen(
            ["env", "--default-signal", *words], cwd=tmp_path, stdin=stdin, stdout=subprocess.PIPE, text=True,
            stderr=subprocess.PIPE, env=clean_environment(tmp_path) | caveau.environment | (variables or {}),
        )  # fmt: skip
        stack.callback(stack.enter_context(process).terminate)
        return process

    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def terminal():
    """The keyboard, and the options that start a process in its terminal."""
    controller, device = os.openpty()
    with open(controller, "wb", buffering=0) as keyboard, open(device) as stdin:
        yield keyboard, {"stdin": stdin, "prefix": ["setsid", "--ctty"]}


@both_commands
def test_each_signal_arrives_once_and_an_interrupted_job_fails(start, terminal, command):
    keyboard, options = terminal
    process = start(command, sys.executable, "-c", REPORTS_SIGNALS, **options)
    assert process.stdout.readline() == "started\n"
    keyboard.write(b"\x03")
    assert process.stdout.readline() == "SIGINT\n"
    for number in (signal.SIGUSR1, signal.SIGINT):
        process.send_signal(number)
        assert process.stdout.readline() == f"{number.name}\n"
    process.terminate()
    assert (process.stdout.read(), process.wait()) == ("", 143)


def test_a_script_stops_its_background_job_with_sigint(start):
    process = start("run", sys.executable, "-c", REPORTS_SIGNALS, prefix=["env", "--ignore-signal=INT"])
    assert process.stdout.readline() == "started\n"
    process.send_signal(signal.SIGINT)
    assert process.stdout.readline() == ""
    assert process.wait() == 143


def test_a_shell_reads_the_terminal_and_dies_from_ctrl_c(start, terminal, tmp_path):
    keyboard, options = terminal
    process = start("run", "-env-file=.env", "/bin/sh", "-c", "exec cat", **options)
    keyboard.write(b"yes\n")
    assert process.stdout.readline() == "yes\n"
    keyboard.write(b"\x03")
    assert (process.wait(), (tmp_path / ".env").exists()) == (-signal.SIGINT, False)


@both_commands
def test_descriptors_and_ignored_signals_are_inherited(start, command):
    shell = ["bash", "-c", 'grep ^SigIgn /proc/self/status >direct; exec "$@" <(cat direct)', "bash"]
    process = start(command, "grep", "-hE", "^Sig(Blk|Ign)", "/proc/self/status", prefix=["nohup", *shell])
    blocked, ignored, ignored_without_caveau = (int(line.split()[1], 16) % 2**31 for line in process.stdout)
    assert (blocked, ignored) == (0, ignored_without_caveau)


def test_a_script_under_nohup_can_trap_its_configured_signal(start):
    process = start(
        "run", "-signal=HUP", "sh", "-c", "trap 'echo reloaded' HUP; kill -HUP $$; echo end", prefix=["nohup"]
    )
    assert process.stdout.readline() == "reloaded\n"


@pytest.mark.parametrize("flag", ["-watch", "-signal=HUP"])
def test_a_printed_unit_stops_cleanly_and_fails_if_its_daemon_is_killed(start, tmp_path, flag):
    variables = {"NOTIFY_SOCKET": str(tmp_path / "notify")}
    process = start("run", flag, sys.executable, "-c", REPORTS_SIGNALS, variables=variables)
    process.stdout.readline()
    process.terminate()
    assert process.wait() == 0
    assert start("run", flag, "sh", "-c", "kill $$", variables=variables).wait() == 143


def test_exec_becomes_the_program_or_exits_like_a_shell(start):
    process = start("exec", "sh", "-c", 'echo "$$ $PW$LC_CTYPE"', variables={"LANG": "C", "LC_ALL": ""})
    assert process.stdout.read() == f"{process.pid} first\n"
    assert (start("exec", "./missing").wait(), start("exec", "/").wait()) == (127, 126)


@pytest.mark.parametrize("has_input", [True, False])
def test_a_restart_stops_the_whole_tree_and_fails_a_job_with_piped_input(caveau, start, has_input):
    script = """[ $PW = second ] || sh -c 'echo $$; exec sleep 600'; true"""
    reader, writer = os.pipe()
    os.write(writer, b"dump" if has_input else b"")
    os.close(writer)
    process = start("run", "-interval=100ms", "sh", "-c", script, stdin=reader)
    os.close(reader)
    grandchild = psutil.Process(int(process.stdout.readline()))
    caveau.seed({"secret/app": {"PW": "second"}})
    assert "caveau exec" in process.stderr.readline()
    assert process.wait() == int(has_input)
    with contextlib.suppress(psutil.NoSuchProcess):
        assert grandchild.status() == psutil.STATUS_ZOMBIE


def test_a_daemon_keeps_running_until_its_new_values_can_be_delivered(caveau, start, tmp_path):
    process = start("run", "-interval=100ms", "-env-file=.env", "sh", "-c", "echo $$; exec sleep 600")
    daemon = psutil.Process(int(process.stdout.readline()))
    for value, reason in (("a\0b", "null byte"), ("a" * 32 * resource.getpagesize(), "too long")):
        caveau.seed({"secret/app": {"PW": value}})
        assert reason in process.stderr.readline()
    limit = resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
    caveau.seed({"secret/app": {"PW": "second", "API key": "added"}})
    assert "'API key' (not usable in an env file)" in process.stderr.readline()
    assert "keeps its previous values" in process.stderr.readline()
    assert daemon.is_running()
    resource.prlimit(process.pid, resource.RLIMIT_FSIZE, limit)
    assert psutil.Process(int(process.stdout.readline())).is_running()
    until(lambda: not daemon.is_running())
    assert (tmp_path / ".env").read_text().endswith("\nPW=second\n")


@pytest.mark.parametrize("status", [429, 503])
def test_the_first_lookup_is_retried(caveau, start, status):
    with caveau.failing(status, "auth/token/lookup-self", times=1):
        assert start("run", "printenv", "PW", variables={"VAULT_MAX_RETRIES": "0"}).stdout.read() == "first\n"
