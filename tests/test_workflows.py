"""The GitHub workflows pass their linters, which also check their shell commands, permissions and pinned actions."""

import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.tools import require

WORKFLOWS = sorted(Path(__file__).parents[1].glob(".github/workflows/*.yml"))


@pytest.mark.parametrize("command", ["actionlint", "zizmor --offline --strict-collection"])
def test_the_workflows_have_no_findings(command):
    require("shellcheck")  # actionlint silently omits its checks if it is missing
    assert WORKFLOWS
    run = subprocess.run([*command.split(), *WORKFLOWS], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr
