"""A pytest plugin that measures the CPU time of each test file, and updates the record. It needs Linux."""

import ast
import ctypes
import inspect
import os
import platform
import struct
import time
from collections import Counter, defaultdict
from collections.abc import Generator
from statistics import fmean
from typing import Any

import pytest

from . import costs
from .selection import file_of, needs_peer_or_real_time

_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}  # system call numbers
_TYPE_SOFTWARE, _TASK_CLOCK, _ATTRIBUTES_BYTES, _CLOSE_ON_EXEC = 1, 1, 64, 8
_INHERIT, _EXCLUDE_KERNEL = 1 << 1, 1 << 5  # Users need the second, and the task clock includes system time anyway.
_REFERENCE_SECONDS = 0.012  # A sample of `_Speed` takes this long on the reference machine, an Intel Xeon at 2.0 GHz.
_MIN_SAMPLES, _SAMPLE_INTERVAL_SECONDS = 20, 2


class _CpuClock:
    """The CPU time of this thread and of everything that it starts from now on.

    ``getrusage`` would omit servers that are still running, and processes that another parent reaps.
    """

    def __init__(self) -> None:
        attributes = struct.pack(
            "IIQ24xQ16x", _TYPE_SOFTWARE, _ATTRIBUTES_BYTES, _TASK_CLOCK, _INHERIT | _EXCLUDE_KERNEL
        )
        system_call = ctypes.CDLL(None, use_errno=True).syscall
        self._counter = system_call(_PERF_EVENT_OPEN[platform.machine()], attributes, 0, -1, -1, _CLOSE_ON_EXEC)
        if self._counter < 0:
            raise pytest.UsageError(f"perf_event_open failed ({os.strerror(ctypes.get_errno())}). Record as root.")
        self._nanoseconds = 0

    def lap(self) -> float:
        """Return the seconds since the previous call."""
        before, (self._nanoseconds,) = self._nanoseconds, struct.unpack("Q", os.read(self._counter, 8))
        return (self._nanoseconds - before) / 1e9


class _Speed:
    """Times a fixed piece of work, by which the records of different machines become comparable.

    The speed of a core changes with the load on the others, so the samples are spread over the run.
    """

    def __init__(self) -> None:
        self._tree, self._timings, self._next_at = ast.parse(inspect.getsource(ast)), [], 0.0

    def sample(self) -> None:
        if len(self._timings) < _MIN_SAMPLES or time.monotonic() > self._next_at:
            started = time.thread_time()
            ast.unparse(self._tree)
            self._timings.append(time.thread_time() - started)
            self._next_at = time.monotonic() + _SAMPLE_INTERVAL_SECONDS

    def relative_to_reference(self) -> float:
        while len(self._timings) < _MIN_SAMPLES:
            self.sample()
        return _REFERENCE_SECONDS / fmean(self._timings)


class Meter:
    """Adds the cost of each test to its last report. This runs where the tests do."""

    def __init__(self) -> None:
        self._clock, self._seconds = _CpuClock(), 0.0

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self) -> None:
        self._clock.lap()
        self._seconds = 0.0

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None, Any, Any]:
        """Omit what the whole run shares, because any file can be the first to need it."""
        if fixturedef.scope != "session":
            return (yield)
        self._seconds += self._clock.lap()
        try:
            return (yield)
        finally:
            self._clock.lap()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> Generator[None]:
        self._seconds += self._clock.lap()
        try:
            return (yield)
        finally:
            if nextitem:  # The last test's teardown also stops what the whole run shares.
                self._seconds += self._clock.lap()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        report.cost = self._seconds, item.originalname, needs_peer_or_real_time(item)
        return report


class Recorder:
    """Collects the reports, and writes the record. ``files`` are those that the run covers."""

    def __init__(self, files: set[str]) -> None:
        self._files, self._speed = files, _Speed()
        self._seconds: Counter[str] = Counter()
        self._functions: defaultdict[str, set[str]] = defaultdict(set)
        self._with_peer_or_real_time: set[str] = set()
        self._incomplete: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._speed.sample()
        file = file_of(report.nodeid)
        if not report.passed:
            self._incomplete.add(file)
        elif report.when == "teardown":
            seconds, function, has_peer_or_real_time = report.cost
            self._seconds[file] += seconds
            self._functions[file].add(function)
            if has_peer_or_real_time:
                self._with_peer_or_real_time.add(file)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._incomplete.add(report.nodeid)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter, exitstatus: int) -> None:
        if exitstatus not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
            return
        root, speed = terminalreporter.config.rootpath, self._speed.relative_to_reference()
        measured = {
            file: costs.Cost(
                self._seconds[file] * speed, len(self._functions[file]), file in self._with_peer_or_real_time
            )
            for file in self._files - self._incomplete
        }
        costs.save({file: cost for file, cost in (costs.load() | measured).items() if (root / file).exists()})
        terminalreporter.write_line(f"Recorded {len(measured)} files in {costs.RECORD.relative_to(root)}.")
        for file in sorted(self._incomplete):
            terminalreporter.write_line(f"Not recorded, because a test failed or was skipped: {file}")
