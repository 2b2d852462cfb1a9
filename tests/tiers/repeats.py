"""A pytest plugin that runs a failed test once more, alone, if a peer or the machine's load could be the cause."""

import subprocess
import sys
from collections.abc import Generator
from fnmatch import fnmatch
from typing import Any

import pytest

from .selection import needs_peer_or_real_time

REPEATED_FILE = "dist/repeated-tests.txt"
_MAX_REPEATS = 5  # More failures than these have a common cause.
# These search for a violation of a model. Real processes take another course each time, so it might not show again.
_MODELS = (
    "tests/*_model/*", "tests/badinput/*", "tests/corruption/*", "tests/power_cuts/*", "*/test_generated_*",
    "*/test_kill.py*", "*/test_linearizable.py*", "tests/server/cluster/test_faults.py*", "*/test_rounds.py*",
)  # fmt: skip


def _may_repeat(test: pytest.Function) -> bool:
    is_simulated = (getattr(test, "funcargs", None) or {}).get("simulation") is not None
    is_generated = getattr(test.obj, "is_hypothesis_test", False)
    is_model = any(fnmatch(test.nodeid, pattern) for pattern in _MODELS)
    return needs_peer_or_real_time(test) and not (is_simulated or is_generated or is_model)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.when != "teardown":  # A teardown may belong to a fixture that checks the tests before this one.
        report.may_repeat = _may_repeat(item)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, Any, Any]:
    """Repeat the failed tests after all workers have exited, unless the run would fail anyway."""
    result = yield
    if hasattr(session.config, "workerinput"):
        return result
    terminal = session.config.pluginmanager.get_plugin("terminalreporter")
    failures = [*terminal.getreports("failed"), *terminal.getreports("error")]
    if (
        0 < session.testsfailed == len(failures) <= _MAX_REPEATS
        and all(getattr(report, "may_repeat", False) for report in failures)
        and all(_passes_alone(report.nodeid, terminal) for report in failures)
    ):
        terminal.stats["repeated"] = [*terminal.stats.pop("failed", []), *terminal.stats.pop("error", [])]
        session.testsfailed = 0
    return result


def _passes_alone(test_id: str, terminal: pytest.TerminalReporter) -> bool:
    terminal.write_line(f"Running {test_id} once more, alone.")
    command = [sys.executable, "-m", "pytest", "-q", "-m", "long or not long", test_id]
    repeat = subprocess.run(command, cwd=terminal.config.rootpath, capture_output=True, text=True, errors="replace")
    has_passed = repeat.returncode == 0 and "1 passed" in repeat.stdout  # A skipped test also has status 0.
    if not has_passed:
        terminal.write_line(repeat.stdout + repeat.stderr)
    return has_passed


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not (repeated := terminalreporter.stats.get("repeated")):
        return
    for report in repeated:
        terminalreporter.section(f"first attempt of {report.nodeid}")
        terminalreporter.write_line(report.longreprtext)
    terminalreporter.section("tests that passed only when repeated: fix them before the release", yellow=True)
    lines = "".join(f"{report.nodeid}\n" for report in repeated)
    terminalreporter.write(lines)
    (file := config.rootpath / REPEATED_FILE).parent.mkdir(exist_ok=True)
    with file.open("a") as names:
        names.write(lines)
