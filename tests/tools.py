"""Skips tests that need a missing program or library, and ends the run with what to install for them.

The summary recognizes the reasons "NAME is not installed" and "needs NAME" for each name in ``tools.txt``.
"""

from __future__ import annotations

import ctypes
import re
import shutil
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

_ROWS = [line.split(maxsplit=3) for line in Path(__file__).with_suffix(".txt").read_text().splitlines()]
_PACKAGES = {row[0]: (row[2], row[3]) for row in _ROWS if row and not row[0].startswith("#")}
_COMMANDS = {"apt": "apt-get install", "conda-forge": "micromamba install -c conda-forge"}
_NAMED_IN_REASON = re.compile(r"\S+(?= is not installed)|(?<=needs )[\w-]+")
_IN_SCRIPTS = ("age-keygen", "curl", "jq", "ldapadd", "openssl", "psql", "sops", "sqlite3", "ssh-keygen")


def require(*names: str) -> None:
    """Skip the test unless these programs and shared libraries are installed."""
    if missing := [name for name in names if not _is_installed(name)]:
        pytest.skip(", ".join(f"{Path(name).name} is not installed" for name in missing))


def require_for_script(script: str) -> None:
    """Skip the test unless the programs that a shell script uses are installed."""
    require(*(name for name in _IN_SCRIPTS if f"{name} " in script))


def _is_installed(name: str) -> bool:
    if ".so" not in name:
        return shutil.which(name) is not None
    try:
        ctypes.CDLL(name)
    except OSError:
        return False
    return True


def summary(reasons: Iterable[str]) -> Iterator[str]:
    """Yield a line for each missing tool and each other reason, then the commands that install all missing tools."""
    counts: Counter[str] = Counter()
    for reason in reasons:
        names = [name for name in _NAMED_IN_REASON.findall(reason) if name in _PACKAGES]
        counts.update(names or [reason])
    packages: dict[str, set[str]] = {}
    for cause, count in sorted(counts.items(), key=lambda entry: (entry[0] not in _PACKAGES, -entry[1], entry[0])):
        if cause in _PACKAGES:
            source, package = _PACKAGES[cause]
            packages.setdefault(source, set()).add(package)
            yield f"{count:5}  {cause} is missing: {_COMMANDS[source]} {package}"
        else:
            yield f"{count:5}  {cause}"
    if packages:
        yield "To install all of these:"
    for source, names_of_source in sorted(packages.items()):
        yield f"    {_COMMANDS[source]} {' '.join(sorted(names_of_source))}"


class SkipSummary:
    """A plugin that prints the summary last, directly above the line with the totals."""

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> Iterator[None]:
        yield
        if skipped := terminalreporter.getreports("skipped"):
            terminalreporter.section("skipped tests, by what they need")
            for line in summary(report.longrepr[2].removeprefix("Skipped: ") for report in skipped):
                terminalreporter.write_line(line)
