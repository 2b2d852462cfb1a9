"""Runs the tests in several worker processes (``-n 4``), forked from the process that collected them.

pytest-xdist collects the tests again in every worker, which takes a tenth of the total run time.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from _pytest.runner import pytest_sessionfinish as end_fixtures
from caveau.tests.compiling import compile_in_reverse_order
from caveau.tests.forked import start_fork_server

_FORK_CONTEXT = get_context("fork")
_IDLE, _EXITED = "free", "ended"


@dataclass
class _Worker:
    """A worker process. ``group`` holds the indexes of the tests that it still has to run."""

    number: int
    process: BaseProcess
    group: deque[int] = field(default_factory=deque)


class ParallelRunner:
    """A pytest plugin for the controller process, which runs no tests itself.

    It hands each of ``count`` workers a group of tests, and another group when that is finished. ``grouped`` returns
    the groups in the order in which they start.
    """

    def __init__(self, count: int, grouped: Callable[[list[pytest.Item]], list[list[int]]]) -> None:
        self._count, self._grouped = count, grouped
        self._groups: deque[list[int]] = deque()
        self._workers: dict[Connection, _Worker] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self, session: pytest.Session) -> None:
        """Start the fork server and precompile the tests on other cores, since collection uses only one."""
        start_fork_server()
        _FORK_CONTEXT.Process(target=compile_in_reverse_order, args=(session.config, Path(__file__).parent)).start()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool | None:
        if session.testsfailed or session.config.option.collectonly:
            return None  # Fall back to the default behaviour.
        session.config._tmp_path_factory.getbasetemp()  # type: ignore[attr-defined]  # the same for all
        self._groups.extend(self._grouped(session.items))
        try:
            for number in range(min(self._count, len(self._groups))):
                self._start_worker(session, number)
            while self._workers:
                for pipe in wait(list(self._workers)):
                    assert isinstance(pipe, Connection)
                    self._receive(session, pipe)
        finally:
            for pipe in self._workers:
                pipe.close()  # The worker exits after its current test.
            for worker in self._workers.values():
                worker.process.join()
        return True

    def _start_worker(self, session: pytest.Session, number: int) -> None:
        ours, theirs = _FORK_CONTEXT.Pipe()
        inherited = [ours, *self._workers]
        process = _FORK_CONTEXT.Process(target=_run_worker, args=(session, theirs, inherited, number, self._count))
        process.start()
        theirs.close()
        self._workers[ours] = _Worker(number, process)

    def _receive(self, session: pytest.Session, pipe: Connection) -> None:
        """Handle a message from a worker: the reports of a test, a request for another group, or EOF."""
        worker, hook = self._workers[pipe], session.config.hook
        try:
            message = pipe.recv()
        except (EOFError, ConnectionResetError):
            message = _EXITED
        if message == _EXITED:
            self._handle_exit(session, pipe)
        elif message == _IDLE:
            worker.group.extend(self._groups.popleft() if self._groups else [])
            pipe.send(list(worker.group))
        else:
            worker.group.popleft()
            for data in message:
                self._log_report(session, hook.pytest_report_from_serializable(config=session.config, data=data))

    def _log_report(self, session: pytest.Session, report: pytest.TestReport) -> None:
        session.config.hook.pytest_runtest_logreport(report=report)
        if session.shouldfail:
            raise session.Failed(session.shouldfail)

    def _handle_exit(self, session: pytest.Session, pipe: Connection) -> None:
        """Clean up after a worker exits. If it crashed, fail its current test and start a new worker for the rest."""
        worker = self._workers.pop(pipe)
        pipe.close()
        worker.process.join()
        if not (worker.group or worker.process.exitcode):
            return
        problem = f"the process of the tests ended, with exit code {worker.process.exitcode}"
        nodeid, location = "the end of a process", ("", None, "")
        if worker.group:
            item = session.items[worker.group.popleft()]
            nodeid, location = item.nodeid, item.location
            if worker.group:
                self._groups.appendleft(list(worker.group))
            self._start_worker(session, worker.number)
        self._log_report(session, pytest.TestReport(nodeid, location, {}, "failed", problem, "call"))


def _run_worker(
    session: pytest.Session, pipe: Connection, inherited: list[Connection], number: int, count: int
) -> None:
    """Run groups of tests until the controller has none left. This runs in each worker process."""
    for other in inherited:
        other.close()  # Otherwise the other workers would never see EOF.
    os.environ |= {"TEST_PROCESS": str(number), "TEST_PROCESSES": str(count)}
    config: Any = session.config
    config._tmp_path_factory._basetemp = config._tmp_path_factory.mktemp("p")
    capture = config.pluginmanager.get_plugin("capturemanager")
    capture.stop_global_capturing()  # The capture file would be shared by all workers.
    capture.start_global_capturing()
    capture.suspend_global_capture()
    terminal = config.get_terminal_writer()
    config.pluginmanager.unregister(name="terminalreporter")
    config.pluginmanager.register(SimpleNamespace(_tw=terminal), "terminalreporter")  # for messages of other plugins
    config.pluginmanager.register(_Reporter(config, pipe))
    with suppress(EOFError, ConnectionError, KeyboardInterrupt):
        while group := _next_group(pipe):
            items = [session.items[index] for index in group]
            # Only session-scoped fixtures outlive the last test of a group.
            for item, next_item in zip(items, [*items[1:], session], strict=True):
                config.hook.pytest_runtest_protocol(item=item, nextitem=next_item)
    end_fixtures(session)


def _next_group(pipe: Connection) -> list[int]:
    pipe.send(_IDLE)
    group: list[int] = pipe.recv()
    return group


class _Reporter:
    """A pytest plugin that sends the reports of each finished test to the controller."""

    def __init__(self, config: pytest.Config, pipe: Connection) -> None:
        self._config, self._pipe = config, pipe
        self._reports: list[Any] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.append(self._config.hook.pytest_report_to_serializable(config=self._config, report=report))

    def pytest_runtest_logfinish(self) -> None:
        self._pipe.send(self._reports)
        self._reports = []
