"""The GitHub workflows pass their linters, which also check their shell commands, permissions and pinned actions."""

import subprocess
from pathlib import Path

import pytest
import yaml
from caveau.tests.support.tools import require

WORKFLOWS = sorted(Path(__file__).parents[1].glob(".github/workflows/*.yml"))


def jobs(name):
    return next(yaml.safe_load(workflow.read_text())["jobs"] for workflow in WORKFLOWS if workflow.stem == name)


@pytest.mark.parametrize("command", ["actionlint", "zizmor --offline --strict-collection"])
def test_the_workflows_have_no_findings(command):
    require("shellcheck")  # actionlint silently omits its checks if it is missing
    assert WORKFLOWS
    run = subprocess.run([*command.split(), *WORKFLOWS], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_nothing_is_published_before_ci_has_passed():
    release, test = jobs("release"), jobs("test")
    publishing = [job for job in release.values() if "write" in job["permissions"].values()]
    assert len(publishing) == 4
    assert all("test" in job["needs"] for job in publishing)
    assert release["test"]["uses"].endswith("/test.yml")
    assert test["ci"]["steps"][-1]["run"].endswith("/.ci/bare_debian")


def test_every_lock_file_is_audited():
    locks = sorted(file.name for file in Path(__file__).parents[1].glob("*.lock"))
    assert sorted(jobs("audit")["audit"]["strategy"]["matrix"]["lock"]) == locks
