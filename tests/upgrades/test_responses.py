"""Every request of the differential scenarios that the previous release served still works, with all its fields."""

from __future__ import annotations

import pytest
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.differential.compare import Response
from caveau.tests.differential.script import load
from caveau.tests.differential.services import api_variables, needs_slow_service, postgresql_variables
from caveau.tests.differential.sweep import sweep
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import NEWEST, installed, python

from .accepted import RESPONSES, SecurityFix, unexplained
from .responses import regressions, replay, result

# As in the servers that other tests start, passwords are hashed at a low cost.
_MAIN = """
import runpy
from caveau.auth import userpass
userpass._BCRYPT_COST = 5
runpy.run_module("caveau", run_name="__main__")
"""


def _cases(previous):
    """Return the current scenarios, and those of the previous release that have since been changed or removed."""
    cases = {}
    for case in [*load(), *load(previous / "caveau/tests/differential/cases")]:
        if not needs_slow_service(case):
            cases.setdefault((case.needs, *case.requests), case)
    for case in sweep(8):  # other tests cover callers without permission on every route
        case.requests[:] = [
            request for request in case.requests if request.who == "root" and "?help" not in request.path
        ]
        cases[case.area, case.name] = case
    return list(cases.values())


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_requests_that_worked_with_the_previous_release_still_work(postgresql):
    cases = _cases(previous := installed(NEWEST))
    with kubernetes_api() as api:
        variables = postgresql_variables(postgresql) | api_variables(api)
        current = replay(cases, CAVEAU, variables)
        released = replay(cases, [*python(previous), "-c", _MAIN], variables)
    problems = unexplained(NEWEST, regressions(released, current), RESPONSES)
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ((204, b""), (400, b"no"), ["r => fails with 400 no"]),
        ((403, b""), (204, b""), ["r => is no longer denied"]),
        ((200, b'{"data": {"a": [{"b": 1}], "c": 1}}'), (200, b'{"data": {"c": 2}}'), ["r => lacks data.a"]),
        ((200, b'{"a": [{"b": 1}]}'), (200, b'{"a": [{"c": 1}]}'), ["r => lacks a[].b"]),
        ((200, b"text"), (204, b""), ["r => lacks <body>"]),
        ((200, b'{"a": 1}'), (200, b'{"a": 2, "b": 3}'), []),
        ((400, b""), (204, b""), []),
    ],
)
def test_the_comparison_finds_regressions(old, new, expected):
    released, current = ([result("r", Response(status, {}, body))] for status, body in (old, new))
    assert list(regressions(released, current)) == expected


def test_only_listed_regressions_are_accepted_and_every_entry_is_used():
    accepted = [SecurityFix("a hole", "lacks a", ("old",)), SecurityFix("stale", "lacks z", ("old",))]
    problems = unexplained("old", ["r => lacks a", "r => lacks b"], accepted)
    assert problems == ["since old: r => lacks b", f"unused for old: {accepted[1]}"]
