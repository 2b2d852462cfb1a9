"""``caveau user`` against a real server, including a complete household scenario that uses only the CLI."""

from __future__ import annotations

import json
import re
import time

import pytest
from caveau.cli import second_factor, terminal
from caveau.framework.totp import Totp
from caveau.tests.peers import caveau_server

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running():
    with caveau_server() as server:
        yield server


@pytest.fixture
def as_(caveau, running, monkeypatch):
    """A function that runs a command line with a token, checks its exit code, and returns its output."""
    monkeypatch.setenv("VAULT_ADDR", running.address)

    def run(token, line, stdin="", code=0, typed=None):
        monkeypatch.setenv("VAULT_TOKEN", token)
        result = caveau(*line.split(), stdin=stdin, typed=typed)
        assert result.code == code, result
        return result.out + result.err * bool(code)

    return run


def link_in(output):
    return re.search(r"http\S+/ui/#/invitation/\S+", output)[0]


def log_in(as_, name, password, options="", code=0):
    line = f"login -no-store -token-only -method=userpass {options} username={name} password=-"
    return as_("", line, password, code).strip()


def test_an_invitation_in_a_namespace(as_):
    as_("root", "namespace create team")
    as_("root", "auth enable -namespace=team -path=people userpass")
    link = link_in(as_("root", "user add -namespace=team ann"))
    accepted = as_("", "user accept -", f"{link}\nchosen\n")
    assert "caveau login -method=userpass -namespace=team/ -path=people/ username=ann" in accepted
    assert log_in(as_, "ann", "chosen", "-namespace=team/ -path=people/")
    assert "not valid" in as_("", f"user accept {link}", "again\n", code=2)


def test_offboard_has_its_own_exit_code_if_something_remains(as_):
    as_("root", "auth enable ldap")
    accessor = as_("root", "read -field=accessor sys/auth/ldap")
    entity = as_("root", "write -field=id identity/entity name=bob")
    as_("root", f"write identity/entity-alias name=bob mount_accessor={accessor} canonical_id={entity}")
    assert "login bob at auth/ldap/: remove the account" in as_("root", "user offboard bob", code=3)
    assert 'There is no entity called "bob"' in as_("root", "user offboard bob", code=2)


def test_a_household_comes_and_goes(as_, monkeypatch):
    """An administrator, a user with an authenticator app, and a user who is offboarded. No one writes a policy."""
    as_("root", "auth enable userpass")
    as_("root", "secrets enable -path=family kv-v2")
    as_("root", "kv put family/kids/wifi username=guests")
    as_("root", "kv put family/bank username=ann")
    as_("root", "write identity/group name=adults")
    link = link_in(as_("root", "user add Mia"))
    assert "already a user called mia" in as_("root", "user add mia", code=2)
    as_("root", "user add -ask-password -group=adults tom", "from the administrator\n")
    as_("root", "grant add -user=mia family/kids/")
    as_("root", "grant add -group=adults -level=editor family/")

    assert "Set the password of mia" in as_("", f"user accept {link}", "only Mia knows\n")
    mia, old_phone = log_in(as_, "mia", "only Mia knows"), log_in(as_, "MIA", "only Mia knows")
    assert [session["current"] for session in json.loads(as_(mia, "user sessions -format=json"))] == [False, True]
    as_(mia, "user change-password", "only Mia knows\nonly Mia knew\n")
    as_(old_phone, "token lookup", code=2)
    laptop = log_in(as_, "mia", "only Mia knew")
    assert "Revoked sessions: 1" in as_(mia, "user revoke-sessions -all")
    as_(laptop, "token lookup", code=2)

    assert as_(mia, "kv get -field=username family/kids/wifi") == "guests"
    assert "bank" not in as_(mia, "kv list family")
    as_(mia, "kv get family/bank", code=2)
    as_(mia, "kv put family/kids/wifi username=all", code=2)
    as_("root", "grant add -user=mia -level=editor family/kids/")
    as_(mia, "kv put family/kids/wifi username=all")
    as_("root", "grant remove -user=mia family/kids/")
    as_(mia, "kv get family/kids/wifi", code=2)

    apps, periods = [], iter(range(2))  # each code is valid once, so the login uses that of the next period
    monkeypatch.setattr(second_factor, "show_key", lambda key: apps.append(Totp(key["key"])))
    monkeypatch.setattr(terminal, "ask_hidden", lambda _: apps[0].code(apps[0].counter(time.time()) + next(periods)))
    assert "Two-factor authentication is on" in as_(mia, "mfa enable", typed="")
    login = "login -no-store -token-only -method=userpass username=mia password=-"
    phone = as_("", login, typed="only Mia knew").strip()
    assert next(periods, None) is None  # the login prompted for a code
    as_(phone, "token lookup")
    as_("root", "user lost-phone mia")
    as_(phone, "token lookup", code=2)
    assert "is off" in as_(log_in(as_, "mia", "only Mia knew"), "mfa status")

    tom = log_in(as_, "tom", "from the administrator")
    link = link_in(as_("root", "user reset-password tom"))
    as_(tom, "token lookup", code=2)
    as_("", f"user accept {link}", "only tom knows\n")
    tom = log_in(as_, "tom", "only tom knows")
    assert "userpass-tom" in as_("root", "user sessions tom")
    report = as_("root", "user offboard tom")
    assert "Revoked sessions: 1" in report
    assert "which they could read:\n  family/bank\n  family/kids/wifi\n" in report
    as_(tom, "token lookup", code=2)
    log_in(as_, "tom", "only tom knows", code=2)
    as_("root", "user add tom")
