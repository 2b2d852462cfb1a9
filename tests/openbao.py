"""Runs the client tests against OpenBao and Vault too, to verify that they expect the right behaviour.

The responses of a release never change, so one passing run is enough. ``openbao.json`` and ``vault.json`` record the
release and the files whose tests passed with it. Those tests run again when the release, their file, or a sibling
module that it imports has changed. To record a passing run:

    OPENBAO_RECORD=1 scripts/test -m openbao
    VAULT_RECORD=1 scripts/test -m vault tests/clients

Tests in which Caveau's own commands are clients of OpenBao always run. Unless their parameters show this, they are
marked ``own_client``. Tests of features that Vault lacks, or has only in its Enterprise edition, are marked
``not_vault``.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from functools import cache
from pathlib import Path

import pytest

TESTS_DIR = Path(__file__).parent
PRODUCTS = ("caveau", pytest.param("bao", marks=(pytest.mark.peer, pytest.mark.openbao)))
AND_VAULT = (*PRODUCTS, pytest.param("vault", marks=(pytest.mark.peer, pytest.mark.vault)))


class PassedTestCache:
    """A pytest plugin that deselects tests that already passed with this release, and records new passes.

    ``marker`` is "openbao" or "vault".
    """

    def __init__(self, marker: str, release: str) -> None:
        self.marker, self.release = marker, release
        self.record = TESTS_DIR / f"{marker}.json"
        self.recording = f"{marker.upper()}_RECORD" in os.environ
        self.proven: dict[str, dict[str, str]] = json.loads(self.record.read_text())
        self.tests: dict[Path, set[str]] = {}
        self.passed: set[str] = set()

    @pytest.hookimpl(tryfirst=True)  # before other plugins deselect tests
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        names = set()
        for item in items:
            if item.get_closest_marker(self.marker) and not (self.marker == "openbao" and _has_own_client(item)):
                if item.get_closest_marker(f"not_{self.marker}"):
                    names.add(item.nodeid)
                else:
                    self.tests.setdefault(item.path, set()).add(item.nodeid)
        digests = {} if self.recording else self.proven.get(self.release, {})
        proven = {path for path in self.tests if digests.get(_relative_name(path)) == digest(path)}
        names |= {name for path in proven for name in self.tests[path]}
        if deselected := [item for item in items if item.nodeid in names]:
            config.hook.pytest_deselected(items=deselected)
            items[:] = [item for item in items if item.nodeid not in names]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and report.passed:
            self.passed.add(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if not self.recording or any("::" in argument for argument in session.config.args):
            return
        files = self.proven.get(self.release, {})
        files |= {_relative_name(path): digest(path) for path, tests in self.tests.items() if tests <= self.passed}
        existing = {name: file_digest for name, file_digest in sorted(files.items()) if (TESTS_DIR / name).exists()}
        self.record.write_text(json.dumps({self.release: existing}, indent=2) + "\n")


def _has_own_client(item: pytest.Item) -> bool:
    parameters = item.callspec.params.values() if isinstance(item, pytest.Function) else ()
    return bool(item.get_closest_marker("own_client")) or "caveau" in parameters


def _relative_name(path: Path) -> str:
    return path.relative_to(TESTS_DIR).as_posix()


@cache
def digest(path: Path) -> str:
    """Return a hash of a test file and of the sibling modules that it imports."""
    text = path.read_text()
    names = re.findall(r"^from \.(\w+) import", text, re.M) + re.findall(r"^from \. import (\w+)$", text, re.M)
    texts = [text, *((path.parent / f"{name}.py").read_text() for name in sorted(names))]
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()[:16]
