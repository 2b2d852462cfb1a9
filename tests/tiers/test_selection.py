"""The rules of tests/README.md for the tiers, and for the tests that belong to a change."""

import pytest

from .changes import files_for
from .costs import Cost
from .selection import Tier, all_test_files, tiers_by_cost

LIMITS = {"quick": {"max_seconds_per_function": 0.1}, "ci": {"max_seconds_per_function": 1}}


def test_the_cost_of_a_function_decides_and_a_new_file_is_in_ci():
    costs = {
        "a/many": Cost(9, 100, False),
        "a/peer": Cost(0.01, 1, True),
        "a/medium": Cost(2, 4, False),
        "a/expensive": Cost(2, 1, False),
        "a/only_long": Cost(0, 0, False),
    }
    assert tiers_by_cost([*costs, "a/new"], costs, LIMITS) == {
        "a/many": Tier.QUICK,
        **dict.fromkeys(("a/peer", "a/medium", "a/new"), Tier.CI),
        **dict.fromkeys(("a/expensive", "a/only_long"), Tier.RELEASE),
    }


def test_a_folder_without_a_quick_file_gets_its_cheapest_one_that_needs_no_peer():
    costs = {"a/peer": Cost(0.2, 1, True), "a/large": Cost(4, 20, False), "a/small": Cost(0.5, 1, False)}
    assert [file for file, tier in tiers_by_cost(costs, costs, LIMITS).items() if tier is Tier.QUICK] == ["a/small"]


@pytest.mark.parametrize(("changed", "included", "excluded"), [
    ("engines/kv/data.py", "engines/kv/test_data.py", "engines/pki/test_der.py"),
    ("auth/jwt/deleted.py", "auth/test_jwt.py", "engines/kv/test_data.py"),
    ("ui/src/main.tsx", "clients/every_page/test_forms.py", "test_packaging.py"),
    ("tests/installer/wheel.py", "delivery/sync/test_service.py", "engines/kv/test_data.py"),
    ("tests/engines/conftest.py", "engines/kv/test_data.py", "common/test_durations.py"),
    ("tests/clients/every_page/probe.js", "clients/every_page/test_forms.py", "clients/test_raft.py"),
    ("tests/common/test_durations.py", "common/test_durations.py", "common/test_clock.py"),
])  # fmt: skip
def test_a_change_selects_the_tests_that_it_can_affect(changed, included, excluded):
    selected = files_for({changed})
    assert f"tests/{included}" in selected
    assert f"tests/{excluded}" in set(all_test_files()) - selected
