"""Starts ``caveau``, or one of its parts, as a copy of a process that has imported it already.

Importing takes three quarters of the processor time of a start, and the tests start hundreds of servers. A copy is a
process like any other: it has its own memory, directory and environment, and can be killed.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from multiprocessing import forkserver, get_context, resource_tracker
from multiprocessing.process import BaseProcess
from pathlib import Path
from subprocess import TimeoutExpired
from types import ModuleType
from unittest.mock import patch

_FORKING = get_context("forkserver")
_FORKING.set_forkserver_preload([
    __name__, "caveau.tests.quick_passwords", "uvloop", "idna", "encodings.idna", "encodings.utf_8_sig",
    "caveau.cli.help", "caveau.cli.main", "caveau.cli.server", "caveau.cli.token_store", "caveau.cli.tree",
    "caveau.engines.cubbyhole", "caveau.engines.kv",
    "caveau.server.cluster.cluster", "caveau.server.cluster.leadership", "caveau.server.cluster.request_forwarder",
    "caveau.server.cluster.store", "caveau.server.core", "caveau.server.edge.access_log", "caveau.server.edge.edge",
    "caveau.server.http.listeners", "caveau.server.process.migration", "caveau.server.process.process",
    "caveau.server.sys.usage", "caveau.server.unsealed", "caveau.server.workers.team", "caveau.server.workers.worker",
    "caveau.storage.inmem", "caveau.storage.sqlite", "caveau.storage.raft.repair", "caveau.storage.raft.store",
    "caveau.storage.raft.transport.tls",
])  # fmt: skip


def start_for_all() -> None:
    """Start the process that is copied, for this process and those that are forked from it."""
    server = forkserver._forkserver
    server.ensure_running()
    server.ensure_running = resource_tracker.ensure_running  # only the parent of a process can ask whether it runs


def forked(function: Callable[..., object], *arguments: object) -> BaseProcess:
    """Call a function in a new process. It must be in a module that can be imported."""
    process = _FORKING.Process(target=function, args=arguments)
    with patch.dict(sys.modules, __main__=ModuleType("__main__")):  # the copy would import this program again
        process.start()
    return process


class Forked:
    """Offers what tests need of ``subprocess.Popen``. ``out`` and ``log`` are files for its output and its errors."""

    def __init__(self, arguments: list[str], out: Path, log: Path, cwd: Path, environment: Mapping[str, str]) -> None:
        self.args = ["caveau", *arguments]
        self._process = forked(_run, self.args, out, log, cwd, dict(environment))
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
            with suppress(ProcessLookupError):  # its end is reported a moment later
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def _run(arguments: list[str], out: Path, log: Path, cwd: Path, environment: dict[str, str]) -> None:
    """What happens in the new process."""
    for number, file in ((1, out), (2, log)):
        opened = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        os.dup2(opened, number)
        os.close(opened)
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = arguments
    from caveau.cli.main import main

    sys.exit(main())
