"""``group``, and the commands of ``user`` that show and disable accounts."""

import json
import re

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, vault_server


@pytest.fixture(scope="module")
def api():
    with caveau_server() as server:
        api = Api(server)
        for type_ in ("userpass", "approle"):
            api.write(f"sys/auth/{type_}", {"type": type_})
        for name in ("ann", "bob", "cy"):
            api.write("identity/user", {"name": name, "email": f"{name}@example.com"})
        api.write("identity/machine", {"name": "nas", "grants": {"secret/nas/": "reader"}})
        yield api


@pytest.fixture
def run(caveau, api, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", api.server.address)
    monkeypatch.setenv("VAULT_TOKEN", api.server.token)

    def run(line, code=0):
        result = caveau(*line.split())
        assert result.code == code, result
        return json.loads(result.out) if "-format=json" in line else result.err if code else result.out

    return run


def members(run, group):
    return run(f"group show -format=json {group}")["members"]


def test_a_group_is_managed_by_names(run):
    run("group add -user=ann -policy=media family")
    run("group add-member Family bob cy")
    assert run("group show -format=json family")["name"] == "family"
    run("group remove-member family ann")
    run("grant add -group=family secret/family/")
    shown = run("group show family")
    assert re.search(r"Members +bob, cy\n.*Policies +media\nGrants +secret/family/ \(reader\)", shown, re.DOTALL)
    assert re.search(r"^family +2$", run("group list"), re.MULTILINE)
    assert "family" in run("user show -format=json bob")["groups"]
    assert re.search(r"^cy +enabled +cy@example.com +.*family", run("user list"), re.MULTILINE)
    run("group remove family")
    assert "family" not in [group["name"] for group in run("group list -format=json")]


def test_a_mistake_changes_nothing(run, api):
    run("group add -user=ann team")
    api.write("identity/group", {"name": "ldap", "type": "external"})
    for line, message in (
        ("add team", "already exists"),
        ("add-member taem bob", 'group "taem" does not exist'),
        ("add-member team bob typo", 'user "typo" does not exist'),
        ("add-member ldap bob", "external group"),
        ("remove-member team ann bob", "not direct members of team: bob"),
        ("remove taem", "does not exist"),
        ("remove old/../team", "does not exist"),
    ):
        assert message in run(f"group {line}", code=2)
    assert members(run, "team") == ["ann"]


def test_additions_that_wait_for_an_approval_do_not_overwrite_each_other(run, api, monkeypatch):
    """Both commands have read the group before either change is made."""
    run("group add -user=ann club")
    keeper = api.log_in("keeper", token_policies="approve")
    api.policy("approve", {"sys/control-group/authorize": ["update"]})
    api.write("identity/group/name/keepers", {"member_entity_ids": [keeper["entity_id"]]})
    factor = 'factor "a" { controlled_capabilities = ["update"]\nidentity { group_names = ["keepers"] } }'
    rule = f'path "identity/*" {{ capabilities = ["read", "update"]\ncontrol_group {{ {factor} }} }}'
    api.write("sys/policies/acl/held", {"policy": rule})
    monkeypatch.setenv("VAULT_TOKEN", api.log_in("lead", token_policies="held")["client_token"])
    for held in [run(f"group add-member -format=json club {name}")["wrap_info"] for name in ("bob", "cy")]:
        api.write("sys/control-group/authorize", {"accessor": held["accessor"]}, keeper["client_token"])
        api.write("sys/wrapping/unwrap", token=held["token"])
    monkeypatch.setenv("VAULT_TOKEN", api.server.token)
    assert members(run, "club") == ["ann", "bob", "cy"]


def test_a_disabled_user_is_denied_until_enabled(run, api):
    token = api.log_in("bob")["client_token"]
    run("user disable bob")
    users = {user["name"]: user["disabled"] for user in run("user list -format=json")}
    assert (api.accepts(token), users["bob"], users["ann"]) == (False, True, False)
    assert not any("nas" in name for name in users)
    assert re.search(r"Status +disabled\n.*Logins +bob \(auth/userpass/\)", run("user show bob"), re.DOTALL)
    run("user enable bob")
    assert api.accepts(token)
    assert "does not exist" in run("user disable bbo", code=2)


@pytest.mark.peer
def test_a_server_that_ignores_the_change_is_no_success(run, monkeypatch):
    with vault_server() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", server.token)
        run("write identity/entity name=ann")
        run("write identity/entity name=bob")
        run("group add -user=ann family")
        assert "cannot add or remove" in run("group add-member family bob", code=2)
        assert members(run, "family") == ["ann"]
        assert [user["groups"] for user in run("user list -format=json")] == [["family"], []]


def test_who_can_omits_a_disabled_users_account(run, api):
    api.write("identity/user", {"name": "dee", "password": "correct horse", "grants": {"secret/dee/": "reader"}})
    assert "dee" in run("who-can secret/dee/a").replace("dee/", "")
    run("user disable dee")
    assert "dee" not in run("who-can secret/dee/a").replace("dee/", "")
    api.require("DELETE", "identity/entity/name/dee")
