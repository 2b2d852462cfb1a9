"""Runs the web UI's unit tests in ``ui/tests``, which cover file handling without a browser."""

import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.peer, pytest.mark.slow]


def test_ui_unit_tests_pass(page_sources: Path):
    result = subprocess.run(["npm", "test"], cwd=page_sources, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
