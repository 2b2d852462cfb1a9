"""Every security guarantee and every advisory has tests that verify it."""

from __future__ import annotations

from pathlib import Path

import pytest
from caveau.tests.docs.security_tests import AREAS, TESTS, THREATS, advisory_tests

pytestmark = pytest.mark.heavy

ROOT = Path(__file__).parents[2]


def test_every_promise_names_tests_that_exist():
    guarantees = [guarantee for threat in THREATS for guarantee in threat["guarantee"]]
    assert len(guarantees) > 10
    for guarantee in guarantees:
        assert guarantee["tests"], guarantee["text"]
        for name in guarantee["tests"]:
            file, _, test = name.partition("::")
            source = (TESTS / file).read_text()
            assert not test or f"def {test}(" in source, f"{file} has no {test}"


def test_the_list_of_advisories_agrees_with_the_markers():
    rows = [advisory["ids"] for area in AREAS for advisory in area["advisory"]]
    marked = advisory_tests()
    assert len(rows) > 40
    assert {name for ids in rows for name in ids} == marked.keys()
    assert [ids for ids in rows if not set.intersection(*(marked[name] for name in ids))] == []
