"""``caveau user`` against a real server, including a complete household scenario that uses only the CLI."""

import json
import re
import time

import pytest
from caveau.cli import mfa_prompt, terminal
from caveau.framework.totp import Totp
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.peers import caveau_server

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running():
    with caveau_server() as server:
        yield server


@pytest.fixture
def run_as(caveau, running, monkeypatch):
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


def test_an_invitation_in_a_namespace(run_as):
    run_as("root", "namespace create team")
    run_as("root", "auth enable -namespace=team -path=people userpass")
    link = link_in(run_as("root", "user add -namespace=team -full-name=Ann -email=ann@example.com ann"))
    entity = json.loads(run_as("root", "read -namespace=team -format=json identity/entity/name/ann"))
    assert entity["data"]["metadata"] == {"name": "Ann", "email": "ann@example.com"}
    accepted = run_as("", "user accept -", f"{link}\nchosen\n")
    assert "caveau login -method=userpass -namespace=team/ -path=people/ username=ann" in accepted
    assert log_in(run_as, "ann", "chosen", "-namespace=team/ -path=people/")
    assert "not valid" in run_as("", f"user accept {link}", "again\n", code=2)


@pytest.mark.parametrize(("public", "api_addr", "base"), [
    ("", "https://nas.lan:8200/", "https://nas.lan:8200/ui/"),
    ("http://localhost:8200", "http://node1:8200", "http://localhost:8200/ui/"),
    ("https://a.example", "https://nas.lan", "https://a.example/ui/"),
    ("", "http://0.0.0.0:8200", "http://127.0.0.1:"),
])  # fmt: skip
def test_an_invitation_uses_the_public_address_or_else_avoids_loopback(caveau, public, api_addr, base):
    user = {"username": "mia", "namespace": "", "invitation": {"token": "t", "expire_time": "later"}}
    responses = [StubResponse(200, {"data": data}) for data in (user, {"address": public, "api_addr": api_addr})]
    with serving(*responses) as stub:
        result = caveau("user", "add", f"-address={stub.address}", "mia")
    assert link_in(result.out).startswith(base)
    assert ("only on this machine" in result.err) is base.startswith("http:")


def test_offboard_has_its_own_exit_code_if_something_remains(run_as):
    run_as("root", "auth enable ldap")
    accessor = run_as("root", "read -field=accessor sys/auth/ldap")
    entity = run_as("root", "write -field=id identity/entity name=bob")
    run_as("root", f"write identity/entity-alias name=bob mount_accessor={accessor} canonical_id={entity}")
    assert "login bob at auth/ldap/: remove the account" in run_as("root", "user offboard bob", code=3)
    assert 'The user "bob" does not exist' in run_as("root", "user offboard bob", code=2)


def test_a_user_whose_group_is_damaged_is_found_in_the_list(caveau):
    with serving(
        StubResponse(500, {"errors": ["a storage entry is damaged"]}),
        StubResponse(200, {"data": {"key_info": {"1": {"name": "ann"}, "2": {"name": "bob"}}}}),
        StubResponse(200, {"data": {"revoked_sessions": 7}}),
    ) as stub:
        result = caveau("user", "revoke-sessions", f"-address={stub.address}", "-all", "Bob")
    assert (result.code, stub.requests[-1].path) == (0, "/v1/identity/entity/id/2/sessions/revoke")


def test_the_sessions_of_a_user_include_their_webhooks(run_as, caveau):
    run_as("root", "auth enable -path=staff userpass")
    run_as("root", "policy write hooks -", 'path "sys/events/*" { capabilities = ["create", "read", "update"] }')
    run_as("root", "write auth/staff/users/eve password=secret token_policies=hooks")
    token = log_in(run_as, "eve", "secret", "-path=staff")
    entity = json.loads(run_as(token, "token lookup -format=json"))["data"]["entity_id"]
    run_as("root", f"write identity/entity/id/{entity} name=eve")
    assert "Webhooks" not in caveau("user", "sessions", "eve").err
    run_as(token, "write sys/events/webhooks/chat url=http://127.0.0.1:9/ event_types=kv-v2/*")
    run_as(token, "token revoke -self")
    assert run_as("root", "user sessions eve") == "No sessions\n"
    assert "without a session: sys/events/webhooks/chat" in caveau("user", "sessions", "eve").err
    run_as("root", "auth disable staff")  # The other tests expect only one userpass mount.


def test_user_lifecycle_in_a_household(run_as, monkeypatch):
    """An administrator, a user with an authenticator app, and a user who is offboarded. No one writes a policy."""
    run_as("root", "auth enable userpass")
    run_as("root", "secrets enable -path=family kv-v2")
    run_as("root", "kv put family/kids/wifi username=guests")
    run_as("root", "kv put family/bank username=ann")
    run_as("root", "write identity/group name=adults")
    link = link_in(run_as("root", "user add Mia"))
    assert "a user named mia already exists" in run_as("root", "user add mia", code=2)
    run_as("root", "user add -ask-password -group=adults tom", "from the administrator\n")
    run_as("root", "grant add -user=mia family/kids/")
    run_as("root", "grant add -group=adults -level=editor family/")

    assert "Set the password of mia" in run_as("", f"user accept {link}", "only Mia knows\n")
    mia, old_phone = log_in(run_as, "mia", "only Mia knows"), log_in(run_as, "MIA", "only Mia knows")
    assert [session["current"] for session in json.loads(run_as(mia, "user sessions -format=json"))] == [False, True]
    run_as(mia, "user change-password", "only Mia knows\nonly Mia knew\n")
    run_as(old_phone, "token lookup", code=2)
    laptop = log_in(run_as, "mia", "only Mia knew")
    assert "Revoked sessions: 1" in run_as(mia, "user revoke-sessions -all")
    run_as(laptop, "token lookup", code=2)

    assert run_as(mia, "kv get -field=username family/kids/wifi") == "guests"
    assert "bank" not in run_as(mia, "kv list family")
    run_as(mia, "kv get family/bank", code=2)
    run_as(mia, "kv put family/kids/wifi username=all", code=2)
    run_as("root", "grant add -user=mia -level=editor family/kids/")
    run_as(mia, "kv put family/kids/wifi username=all")
    run_as("root", "grant remove -user=mia family/kids/")
    run_as(mia, "kv get family/kids/wifi", code=2)

    apps, periods = [], iter(range(2))  # each code is valid once, so the login uses that of the next period
    monkeypatch.setattr(mfa_prompt, "print_totp_key", lambda key: apps.append(Totp(key["key"])))
    monkeypatch.setattr(terminal, "prompt_hidden", lambda _: apps[0].code(apps[0].counter(time.time()) + next(periods)))
    assert "Two-factor authentication is on" in run_as(mia, "mfa enable", typed="")
    login = "login -no-store -token-only -method=userpass username=mia password=-"
    phone = run_as("", login, typed="only Mia knew").strip()
    assert next(periods, None) is None  # the login prompted for a code
    run_as(phone, "token lookup")
    run_as("root", "user lost-phone mia")
    run_as(phone, "token lookup", code=2)
    assert "is off" in run_as(log_in(run_as, "mia", "only Mia knew"), "mfa status")

    tom = log_in(run_as, "tom", "from the administrator")
    link = link_in(run_as("root", "user reset-password tom"))
    run_as(tom, "token lookup", code=2)
    run_as("", f"user accept {link}", "only tom knows\n")
    tom = log_in(run_as, "tom", "only tom knows")
    assert "userpass-tom" in run_as("root", "user sessions tom")
    report = run_as("root", "user offboard tom")
    assert "Revoked sessions: 1" in report
    assert "which they could read:\n  family/bank\n  family/kids/wifi\n" in report
    run_as(tom, "token lookup", code=2)
    log_in(run_as, "tom", "only tom knows", code=2)
    run_as("root", "user add tom")


def test_an_invitation_links_to_the_public_address(run_as, monkeypatch):
    with caveau_server() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        run_as(server.token, "auth enable userpass")
        run_as(server.token, "write sys/config/address address=https://home.example/caveau")
        assert link_in(run_as(server.token, "user add ada")).startswith("https://home.example/caveau/ui/#/")


@pytest.mark.parametrize("line", ["setup -notify", "setup -new-password", "user add -ask-password"])
def test_a_secret_that_is_passed_to_a_switch_is_not_repeated(caveau, line):
    result = caveau(*f"{line}=ntfys://ntfy.test/s3cret".split())
    assert (result.code, "without a value" in result.err, "s3cret" in result.out + result.err) == (1, True, False)
