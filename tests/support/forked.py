"""Starts ``caveau``, or one of its parts, from a fork server that has already imported it.

Imports take three quarters of the CPU time at startup, and the tests start hundreds of servers. A fork is an ordinary
process: it has its own memory, working directory and environment, and can be killed.
"""

import os
import signal
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import import_module
from multiprocessing import get_context
from multiprocessing.process import BaseProcess
from pathlib import Path
from subprocess import TimeoutExpired
from types import ModuleType, SimpleNamespace
from unittest.mock import patch

_STARTING_HELPERS = "caveau.storage.snapshots.verification", "caveau.server.notifications.delivery"
_FORK_CONTEXT = get_context("forkserver")
_FORK_CONTEXT.set_forkserver_preload([__name__, "caveau.tests.support.preloaded"])

_helper_python = ""


def start_helpers_with(python: str) -> None:
    """Replace the interpreter of the snapshot verifier and the notification sender, here and in each later ``Forked``.

    An empty string restores the real one.
    """
    global _helper_python
    if python != _helper_python:
        _helper_python = python
        for name in _STARTING_HELPERS:
            import_module(name).sys = SimpleNamespace(executable=python, path=sys.path) if python else sys


def forked(function: Callable[..., object], *arguments: object) -> BaseProcess:
    """Call ``function`` in a new process. The function must be defined in an importable module."""
    process = _FORK_CONTEXT.Process(target=function, args=arguments)
    with patch.dict(sys.modules, __main__=ModuleType("__main__")):  # Otherwise the child imports __main__ again.
        process.start()
    return process


class Forked:
    """A forked ``caveau`` process with a subset of the ``subprocess.Popen`` interface.

    ``out`` and ``log`` are the files for its standard output and standard error. The process first runs the
    Python statements in ``prepare``, for example to change a constant.
    """

    def __init__(
        self, arguments: list[str], out: Path, log: Path, cwd: Path, environment: Mapping[str, str], prepare: str = ""
    ) -> None:
        self.args = ["caveau", *arguments]
        self._process = forked(_run, self.args, out, log, cwd, dict(environment), _helper_python, prepare)
        assert self._process.pid is not None
        self.pid = self._process.pid

    @property
    def returncode(self) -> int | None:
        return self._process.exitcode

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        self._process.join(timeout)
        if self._process.exitcode is None:
            raise TimeoutExpired(self.args, timeout or 0)
        return self._process.exitcode

    def send_signal(self, number: int) -> None:
        if self._process.exitcode is None:
            with suppress(ProcessLookupError):  # It has exited, but that is not reported yet.
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def _run(
    arguments: list[str], out: Path, log: Path, cwd: Path, environment: dict[str, str], python: str, prepare: str
) -> None:
    """Redirect the output, set up the environment and run the CLI. This runs in the child process."""
    for target_fd, file in ((1, out), (2, log)):
        fd = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        os.dup2(fd, target_fd)
        os.close(fd)
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = arguments
    start_helpers_with(python)
    exec(prepare, {})
    from caveau.cli.main import main

    sys.exit(main())
