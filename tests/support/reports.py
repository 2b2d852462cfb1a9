"""Writes what tests pass to ``record_property("report", text)``, such as the comparison with Vault, to a file."""

import pytest

REPORTS_FILE = "dist/test-reports.txt"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Save the reports. Also print those of failed tests, because they explain the failure."""
    sections = []
    for result in (*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")):
        for text in (str(text) for name, text in result.user_properties if name == "report"):
            sections.append(f"== {result.nodeid}\n{text}\n")
            if result.failed:
                terminalreporter.section(f"report of {result.nodeid}")
                terminalreporter.write_line(text)
    if sections:
        file = config.rootpath / REPORTS_FILE
        file.parent.mkdir(exist_ok=True)
        file.write_text("\n".join(sorted(sections)))
        terminalreporter.write_line(f"Reports are in {REPORTS_FILE}.")
