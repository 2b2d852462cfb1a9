"""Checks that no test fails on a machine that has only some of the tools. Needs root.

As a pytest plugin (``-p caveau.tests.tool_combinations``), this module records the tools that each test requires. As a
program, it runs those tests again:

- The tests that need several tools run with each of them hidden in turn.
- Each test runs with only its own tools. This finds a tool that a script or a server starts without ``require``.
"""

from __future__ import annotations

import json
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest
from caveau.tests.hiding import all_but, run_without
from caveau.tests.tools import TOOLS, requested

RECORD = Path(__file__).parents[1] / "dist" / "required-tools.jsonl"

_by_fixture: dict[pytest.FixtureDef, list[str]] = {}


def pytest_sessionstart() -> None:
    RECORD.parent.mkdir(exist_ok=True)
    RECORD.write_text("")


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef) -> Iterator[object]:
    """Remember the tools of a fixture, because a shared one requires them only during the first test that uses it."""
    start = len(requested)
    try:
        return (yield)
    finally:
        _by_fixture[fixturedef] = requested[start:]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Iterator[None]:
    start = len(requested)
    yield
    fixtures = item._request._fixture_defs.values()
    names = {*requested[start:], *(name for fixture in fixtures for name in _by_fixture.get(fixture, ()))}
    if declared := sorted(names & TOOLS.keys()):
        with RECORD.open("a") as file:  # Each worker process appends whole lines.
            file.write(json.dumps([item.nodeid, declared]) + "\n")


def plan(needs: dict[str, list[str]]) -> dict[tuple[str, tuple[str, ...]], list[str]]:
    """Given the tools of each test, return the tests to run for each title and set of hidden tools."""
    runs = defaultdict(list)
    for test, names in sorted(needs.items()):
        runs[f"with only {', '.join(names)}", tuple(all_but(names))].append(test)
        for name in names if len(names) > 1 else ():
            runs[f"without {name}", (name,)].append(test)
    return runs


def main() -> int:
    failed = []
    for (title, hidden), tests in sorted(plan(dict(map(json.loads, RECORD.read_text().splitlines()))).items()):
        print(f"Running {len(tests)} tests {title}.", flush=True)
        with tempfile.NamedTemporaryFile("w") as arguments:
            print(*tests, sep="\n", file=arguments, flush=True)
            if run_without(hidden, [sys.executable, "-m", "pytest", "-q", "-n", "2", "-m", "", f"@{arguments.name}"]):
                failed.append(title)
    for title in failed:
        print(f"TESTS FAIL {title}.")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
