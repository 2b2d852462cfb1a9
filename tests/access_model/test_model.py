"""Random sequences of operations never break the access rules.

The long test derives its seeds from ``CAVEAU_MODEL_SEED``.
"""

from __future__ import annotations

import os

import pytest
from caveau.tests.access_model.adversary import TACTICS
from caveau.tests.access_model.run import describe, replay
from caveau.tests.access_model.search import Search
from caveau.tests.access_model.themes import THEMES


def _explore(seed, numbers):
    search = Search()
    for number in numbers:
        search.explore(seed, number)
    assert search.counts["steps"]
    assert not search.violations, "\n".join(
        [
            "Save a sequence in a file, and run: python -m caveau.tests.access_model --replay FILE",
            *(describe(*finding) for finding in search.violations.values()),
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(THEMES)), ids=THEMES)
def test_a_sequence_of_each_theme_keeps_the_rules(number):
    _explore("0", [number])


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


@pytest.mark.slow
@pytest.mark.parametrize("event", ["disable_auth", "delete_account", "revoke_sessions"])
def test_what_a_batch_token_has_authorized_ends_with_it(event):
    step = {"by": "admin", "mount": "other", "account": "stateless", "user": "stateless"}
    sequence = [
        {"namespace": "", "duties": [], "audited": False},
        {"do": "authorize", "by": "stateless"},
        {"do": "log_in_to_application", "by": "stateless"},
        step | {"do": event, "adversary": "desk", "adversary's tactic": "none"},
    ]
    assert not replay(sequence)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("number", range(8))
def test_many_sequences_keep_the_rules(number):
    _explore(f"{os.environ.get('CAVEAU_MODEL_SEED', '1')}.{number}", range(3 * len(THEMES)))
