"""Whenever ``fully_wrapped`` is true, each seal alone unseals the server, and the recovery key works."""

import inspect
import subprocess

import pytest
from caveau.tests.support import released

from . import seal_faults


@pytest.mark.parametrize("fault", seal_faults.FAULTS)
@pytest.mark.parametrize("victim", ["old", "new"])
async def test_a_seal_can_fail_at_any_call(victim, fault):
    runs, violations = await seal_faults.search(victim, fault)
    assert not violations
    assert runs > 20


@pytest.mark.long
def test_the_search_finds_the_bugs_of_an_earlier_release(tmp_path):
    python = released.python(released.installed(released.V0_8))
    program = inspect.getsource(seal_faults).replace("caveau.common.", "caveau.framework.")
    findings = subprocess.check_output([*python, "-P", "-c", program], text=True, cwd=tmp_path)
    print(findings)
    for text in ("before a seal has unwrapped", "cannot unwrap the root key", "cannot unwrap the recovery key"):
        assert text in findings
