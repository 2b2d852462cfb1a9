"""A parallel test run reports the same results as a serial one, plus any worker crashes."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest

CONFTEST = """
import pytest
from caveau.tests.processes import ParallelRunner as Processes

def pytest_configure(config):
    config.pluginmanager.register(Processes(2, lambda items: [[0, 1, 2, 3], [4, 5]]))

@pytest.fixture(scope="session")
def lasting():
    yield
    raise RuntimeError("cannot end")
"""
TESTS = """
import os, time, pytest

def test_passes(tmp_path): pass
def test_crashes(): os._exit(3)
def test_comes_after_it(): pass
def test_fails(): print("shown"); assert 1 == 2
@pytest.mark.timeout(0.5)
def test_hangs(): time.sleep(99)
def test_shares(lasting): pass
"""


@pytest.mark.slow
def test_failures_timeouts_and_crashes_are_reported(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_all.py").write_text(TESTS)
    without = [argument for name in ("xdist", "schemathesis") for argument in ("-p", f"no:{name}")]
    command = [sys.executable, "-m", "pytest", "-q", "--rootdir", tmp_path, *without, tmp_path]
    wide = os.environ | {"COLUMNS": "200"}
    result = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, env=wide)
    assert result.returncode == 1
    assert set(re.findall(r"^FAILED (.*)", result.stdout, re.M)) == {
        "test_all.py::test_crashes - the process of the tests ended, with exit code 3",
        "test_all.py::test_fails - assert 1 == 2",
        "test_all.py::test_hangs - Failed: Timeout (>0.5s) from pytest-timeout.",
        "the end of a process - the process of the tests ended, with exit code 1",
    }
    assert "4 failed, 3 passed" in result.stdout
    assert "shown" in result.stdout
    assert "cannot end" in result.stderr
