"""Prints the differential tests' reports at the end of the run."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from caveau.tests.auth.kubernetes_api import Api, kubernetes_api

SECTION = "differential"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for outcome in ("passed", "failed"):
        for report in terminalreporter.getreports(outcome):
            for name, text in report.user_properties:
                if name == SECTION:
                    terminalreporter.section(report.nodeid)
                    terminalreporter.write_line(str(text))


@pytest.fixture(scope="session")
def api() -> Iterator[Api]:
    """A Kubernetes API server that handles token reviews."""
    with kubernetes_api() as api_server:
        yield api_server
