"""Starts the slowest test files first, so that no worker is still busy with one when the others have finished.

pytest-xdist would start with the files that have the most tests, but some of the slowest have only one. The recorded
durations affect only the order, so an outdated record costs time and skips nothing.
"""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path

import pytest

RECORD = Path(__file__).parents[1] / "durations.txt"
_HEADER = "# Elapsed seconds for each slow test file. To update them: CAVEAU_RECORD_DURATIONS=1 scripts/test all\n"
_MIN_SECONDS = 5


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if hasattr(config, "workerinput"):
        seconds = _load()
        items.sort(key=lambda item: -seconds.get(_file_of(item.nodeid), 0))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not os.environ.get("CAVEAU_RECORD_DURATIONS") or hasattr(config, "workerinput"):
        return
    measured: Counter[str] = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                measured[_file_of(report.nodeid)] += report.duration
    lines = [
        f"{seconds:.0f} {file}\n"
        for file, seconds in sorted((_load() | measured).items())
        if seconds >= _MIN_SECONDS and (config.rootpath / file).exists()
    ]
    RECORD.write_text(_HEADER + "".join(lines))


def _load() -> dict[str, float]:
    return {file: float(seconds) for seconds, file in map(str.split, RECORD.read_text().splitlines()[1:])}


def _file_of(test_id: str) -> str:
    return test_id.partition("::")[0]
