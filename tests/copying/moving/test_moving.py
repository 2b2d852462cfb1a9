"""An export or a copy gives everybody the same access and data as the source, or the command lists the difference."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment, vault_server
from caveau.tests.support.released import V0_8, command

from .trial import Trial

pytestmark = pytest.mark.slow

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 8))]


@pytest.fixture
def raw_storage_flag(tmp_path):
    (tmp_path / "raw.hcl").write_text("raw_storage_endpoint = true\n")
    return f"-config={tmp_path}/raw.hcl"


@pytest.fixture
def run(caveau, monkeypatch):
    def run(variables, *arguments):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        result = caveau(*arguments)
        return result.code, result.out + result.err

    return run


def assert_no_findings(trial):
    findings = trial.run()
    assert not findings, "\n".join(f"{kind}: {detail}" for kind, details in findings.items() for detail in details[:8])
    assert trial.reads > 50, "hardly anybody could read anything, so the comparison proves little"


@pytest.mark.parametrize("seed", SEEDS)
def test_from_caveau(seed, run, raw_storage_flag, tmp_path):
    with caveau_server(raw_storage_flag) as source:
        assert_no_findings(Trial(seed, source, run, CAVEAU, tmp_path, is_caveau=True))


@pytest.mark.long
@pytest.mark.peer
@pytest.mark.parametrize("seed", range(4))
def test_from_vault(seed, run, raw_storage_flag, tmp_path):
    with vault_server(raw_storage_flag) as source:
        assert_no_findings(Trial(seed, source, run, CAVEAU, tmp_path, is_caveau=False))


@pytest.mark.long
def test_the_trial_finds_the_bugs_of_0_8(raw_storage_flag, tmp_path):
    program = command(V0_8)

    def run(variables, *arguments):
        result = subprocess.run(
            [*program, *arguments], env=clean_environment(tmp_path) | variables, cwd=tmp_path, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
        )  # fmt: skip
        return result.returncode, result.stdout

    with caveau_server(raw_storage_flag, program=program) as source:
        findings = Trial(0, source, run, program, tmp_path, is_caveau=True).run()
    print("\n".join(f"{kind}: {len(details)}, such as {details[0][:200]!r}" for kind, details in findings.items()))
    assert findings.keys() >= {
        "export reveals a secret",
        "export has a role ID",
        "export changes the access of a machine",
        "export changes the access of a user",
        "apply keeps a removed user in silence",
        "a policy test contradicts a login",
        "apply undoes a reset",
        "a name escapes pruning",
        "a copy differs in data",
        "a copy differs in deny rules",
        "a copy makes a key exportable in silence",
        "a partial copy drops a restriction",
    }
