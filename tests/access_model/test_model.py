"""Random sequences of operations never break the four access rules.

The long test derives its seeds from ``CAVEAU_MODEL_SEED``.
"""

from __future__ import annotations

import os

import pytest
from caveau.tests.access_model.adversary import TACTICS
from caveau.tests.access_model.machine import Search
from caveau.tests.access_model.run import describe, replay


def _assert_no_violations(search):
    assert search.counts["steps"]
    assert not search.violations, "\n".join(
        [
            "Save a sequence in a file, and run: python -m caveau.tests.access_model --replay FILE",
            *(describe(*finding) for finding in search.violations.values()),
        ]
    )


@pytest.mark.slow
def test_a_few_sequences_keep_the_rules():
    search = Search()
    search.explore("0", runs=6)
    _assert_no_violations(search)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["move", "delete", "recreate", "rename"])
def test_a_revocation_after_a_change_of_the_alias_keeps_the_rules(change):
    sequence = [
        {"namespace": "", "duties": [], "audited": False},
        {"do": "change_alias", "by": "admin", "account": "editor", "change": change, "adversary's tactic": "none"},
        {"do": "lost_phone", "by": "admin", "user": "editor", "adversary's tactic": "none"},
    ]
    assert not replay(sequence)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["delete", "rename"])
def test_offboarding_after_a_move_and_another_change_of_the_alias_keeps_the_rules(change):
    step = {"by": "admin", "adversary's tactic": "none"}
    sequence = [
        {"namespace": "", "duties": [], "audited": False},
        step | {"do": "change_alias", "account": "short", "change": "link", "user": "editor"},
        step | {"do": "delete_account", "account": "short"},  # Another login would create a new alias.
        step | {"do": "change_alias", "account": "short", "change": change},
        step | {"do": "offboard", "user": "editor"},
    ]
    assert not replay(sequence)


@pytest.mark.slow
@pytest.mark.parametrize("tactic", ["none", *TACTICS])
def test_replacing_and_removing_a_machine_keeps_the_rules(tactic):
    step = {"by": "admin", "adversary": "editor", "adversary's tactic": tactic}
    step |= {"names": "both", "name": "nas.home.arpa"}
    operations = (
        "add_machine", "set_certificate_names", "remove_certificate_name", "give_certificate_name",
        "replace_machine_credential", "remove_machine", "add_machine",
    )  # fmt: skip
    assert not replay([{"namespace": "", "duties": [], "audited": True}, *(step | {"do": name} for name in operations)])


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("number", range(8))
def test_many_sequences_keep_the_rules(number):
    search = Search()
    search.explore(f"{os.environ.get('CAVEAU_MODEL_SEED', '1')}.{number}", runs=25)
    print(dict(search.counts))
    _assert_no_violations(search)
