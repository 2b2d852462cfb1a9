"""Random sequences of operations never break the access rules.

The long test derives its seeds from ``CAVEAU_MODEL_SEED``.
"""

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


def _replay(*steps):
    """Return the summaries of the violations. ``steps`` must all be possible."""
    sequence = [{"by": "admin", "adversary": "desk", "adversary's tactic": "none"} | step for step in steps]

    def check(choices, requests):
        assert requests, f"impossible: {choices}"

    return list(replay([{"namespace": "", "duties": [], "audited": False}, *sequence], check))


@pytest.mark.slow
@pytest.mark.parametrize("detour", ["orphan", "job"])
def test_a_token_that_regains_its_entity_keeps_the_rules(detour):
    assert not _replay(
        {"do": "deny_by_account", "account": "reader"}, {"do": "regain_entity", "by": "reader", "detour": detour}
    )


_SSO_LOGIN = {"do": "log_in_with_sso", "groups": "staff"}
_RESTRICTION = {"do": "restrict_staff", "template": "none", "holder": "staff", "grantee": "reader"}
_SUSPENSION = {"do": "disable_auth", "mount": "sso"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule",
    [
        {"kind": "read", "access by": "policy"},
        {"kind": "constrained", "access by": "policy", "template": "name", "holder": "reader"},
        {"kind": "constrained", "access by": "grant", "template": "name"},
        {"kind": "deny", "access by": "grant"},
    ],
    ids=["narrower", "own template", "group's template", "deny"],
)
def test_a_move_while_a_group_is_suspended_keeps_the_rules(rule):
    assert not _replay(
        _SSO_LOGIN,
        _RESTRICTION | rule,
        {
            "do": "attach_policy",
            "holder": "staff",
            "path": "secret/work/",
            "kind": "limited",
            "pattern": "any endpoint",
        },
        _SUSPENSION,
        {"do": "move", "from": "secret/staff/", "into": "secret/work/", "as": "new", "dry run first": False},
        {"do": "restore_auth", "mount": "sso", "at": "same path"},
        _SSO_LOGIN,
    )


@pytest.mark.slow
def test_a_suspended_parameter_constraint_does_not_block_a_grant():
    assert not _replay(_SSO_LOGIN, _RESTRICTION | {"kind": "limited", "access by": "grant"}, _SUSPENSION)


_RENEWAL = {"do": "renew_issuer"}
_DELETION = {"do": "delete_issuer", "issuer": "first", "route": "one"}
_REVOCATION = {"do": "revoke_issuer", "issuer": "latest", "route": "parent"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("trusted", "steps"),
    [
        ("CA", [_REVOCATION, _RENEWAL, _DELETION]),
        ("leaf", [_REVOCATION, _DELETION]),
        ("leaf", [_RENEWAL, _DELETION, _REVOCATION]),
        ("leaf", [_REVOCATION, _RENEWAL]),
    ],
)
def test_a_certificate_below_a_revoked_intermediate_keeps_the_rules(trusted, steps):
    assert not _replay({"do": "issue_certificate", "trusted": trusted}, *steps)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("number", range(8))
def test_many_sequences_keep_the_rules(number):
    _explore(f"{os.environ.get('CAVEAU_MODEL_SEED', '1')}.{number}", range(3 * len(THEMES)))
