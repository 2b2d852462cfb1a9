"""``caveau run`` skips the variables that make evaluates, and no longer hides the failure of a stopped job."""

from __future__ import annotations

import subprocess

import pytest
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_6

from .comparison import compared_with

pytestmark = compared_with(V0_6)


@pytest.fixture
def run(api, release, tmp_path):
    def run(fields, *arguments):
        api.write("secret/data/run", {"data": fields})
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
        command = [*release.command, "run", "-secret=secret/run", *arguments]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=120)

    return run


def test_a_secret_cannot_set_what_make_evaluates(run, release):
    evaluated, harmless = {"VPATH", "GPATH", "MAKEOVERRIDES"}, {"MAKE_WEBHOOK", "MAKEMKV_KEY", "CSVPATH"}
    output = run(dict.fromkeys(evaluated | harmless, "$(shell true)"), "env").stdout
    names = {line.partition("=")[0] for line in output.splitlines()}
    assert harmless <= names
    with release.fixed():
        assert not evaluated & names


def test_a_stopped_job_fails_and_a_stopped_service_does_not(run, release):
    program = "sh", "-c", "trap 'exit 3' TERM; kill $PPID; while :; do sleep 0.1; done"
    assert run({"PW": "x"}, "-watch", *program).returncode == 0
    result = run({"PW": "x"}, *program)
    with release.fixed():
        assert result.returncode == 3
