"""An entity with two aliases on one mount, as older versions of Vault allow."""

import json

import pytest
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.second_factors import (
    accept_with_passkey,
    accessor,
    add_passkey,
    enable_app,
    help_desk,
    passkey_login,
    start_login,
)

ALIAS_CHANGES = pytest.mark.parametrize(
    ("method", "body"), [("DELETE", None), ("POST", {"name": "eve"})], ids=["delete", "rename"]
)


def stored_keys(api, folder):
    for name in api.require("LIST", f"sys/raw/{folder}").data["keys"]:
        yield from stored_keys(api, folder + name) if name.endswith("/") else [folder + name]


def aliases(api, auth):
    """Return the path of each alias of a login's entity, by name."""
    entity = api.read(f"identity/entity/id/{auth['entity_id']}")
    return {alias["name"]: f"identity/entity-alias/id/{alias['id']}" for alias in entity["aliases"]}


def store_names(api, auth, names):
    """Rename the aliases of a login's entity in storage."""
    (path,) = (f"sys/raw/{key}" for key in stored_keys(api, "") if key.endswith(f"/entity/{auth['entity_id']}"))
    entity = json.loads(api.read(path)["value"])
    entity["aliases"] = [alias | {"name": name} for alias, name in zip(entity["aliases"], names, strict=True)]
    api.write(path, {"value": json.dumps(entity)})


def move_alias(api, auth, name, token):
    target = api.write("identity/entity", {"name": "empty"}).data["id"]
    return api.call("POST", aliases(api, auth)[name], {"canonical_id": target}, token)


@pytest.fixture
def device(api):
    api.write("identity/passkey/config", {"origins": [ORIGIN]})
    return Authenticator()


@pytest.fixture
def ann(api):
    """The login of ann, whose entity has kim as its second alias."""
    auth, other_id = api.log_in("ann"), api.log_in("kim")["entity_id"]
    # The API rejects a second alias, so kim's is moved in storage, with the index entries that a login reads.
    paths = [f"sys/raw/{key}" for key in stored_keys(api, "")]
    (path,) = (each for each in paths if each.endswith(f"/entity/{auth['entity_id']}"))
    entity = json.loads(api.read(path)["value"])
    entity["aliases"] += json.loads(api.read(path.replace(auth["entity_id"], other_id))["value"])["aliases"]
    index = [each for each in paths if "alias" in each and api.read(each)["value"] == other_id]
    assert len(index) == 2
    api.require("DELETE", f"identity/entity/id/{other_id}")
    api.write(path, {"value": json.dumps(entity)})
    for each in index:
        api.write(each, {"value": auth["entity_id"]})
    assert list(aliases(api, auth)) == ["ann", "kim"]
    return auth


@pytest.fixture
def remaining_users(api, ann):
    """The users that are left of ann, kim and bob after the entity of the first two is offboarded."""
    api.log_in("bob")
    api.write(f"identity/entity/id/{ann['entity_id']}/offboard")
    return api.require("LIST", "auth/userpass/users").data["keys"]


def test_offboarding_deletes_both_users(remaining_users):
    assert remaining_users == ["bob"]


def test_offboarding_keeps_other_users(remaining_users):
    assert "bob" in remaining_users
    assert "kim" not in remaining_users


@ALIAS_CHANGES
def test_a_help_desk_cannot_remove_2fa_by_changing_the_first_alias(api, ann, method, body):
    assert enable_app(api, ann["client_token"]).ok
    assert api.call(method, aliases(api, ann)["ann"], body, help_desk(api)).status == 403
    assert not start_login(api)["client_token"]


@ALIAS_CHANGES
def test_a_help_desk_changes_the_first_alias_of_a_user_without_2fa(api, ann, method, body):
    api.require(method, aliases(api, ann)["ann"], body, help_desk(api))
    assert list(aliases(api, ann)) == (["eve", "kim"] if body else ["kim"])


def test_the_second_alias_logs_in_as_the_same_entity(api, ann):
    assert start_login(api, "kim")["entity_id"] == ann["entity_id"]
    assert enable_app(api, ann["client_token"]).ok
    assert not start_login(api, "kim")["client_token"]
    api.write(f"identity/entity/id/{ann['entity_id']}", {"disabled": True})
    assert api.call("POST", "auth/userpass/login/kim", {"password": "secret"}, "").status == 403


def test_writing_the_second_alias_does_not_rename_the_first(api, ann):
    alias = {"name": "kim", "mount_accessor": accessor(api), "canonical_id": ann["entity_id"]}
    api.write("identity/entity-alias", alias)
    assert list(aliases(api, ann)) == ["ann", "kim"]


def test_writing_an_alias_does_not_rename_one_that_differs_only_in_case(api, ann):
    store_names(api, ann, ["Kim", "kim"])
    api.write("identity/entity-alias", {"name": "kim", "mount_accessor": accessor(api)})
    assert list(aliases(api, ann)) == ["Kim", "kim"]


@pytest.mark.parametrize("names", [["kim", "Kim"], ["Kim", "kim"]], ids=["first", "second"])
def test_moving_one_of_two_spellings_does_not_remove_2fa(api, ann, names):
    assert enable_app(api, ann["client_token"]).ok
    store_names(api, ann, names)
    move_alias(api, ann, "kim", help_desk(api))
    assert not start_login(api, "kim")["client_token"]


def test_an_alias_with_another_name_moves_to_its_own_entity(api, ann):
    moved = move_alias(api, ann, "ann", help_desk(api))
    assert start_login(api)["entity_id"] == moved.data["canonical_id"] != ann["entity_id"]
    assert start_login(api, "kim")["entity_id"] == ann["entity_id"]


def test_an_invitation_gives_no_passkey_for_the_other_user(api, ann, device):
    reset = api.write(f"identity/entity/id/{ann['entity_id']}/reset-password").data
    assert reset["username"] == "ann"
    user = accept_with_passkey(api, reset, device) and passkey_login(api, device).auth["metadata"]["username"]
    assert user != "kim"


def test_the_first_user_chooses_a_password_and_the_second_adds_a_passkey(api, ann, device):
    token = api.write(f"identity/entity/id/{ann['entity_id']}/reset-password").data["invitation"]["token"]
    api.write("identity/invitation/accept", {"token": token, "password": "a new password"}, "")
    assert start_login(api, password="a new password")["client_token"]
    add_passkey(api, start_login(api, "kim")["client_token"], device)
    assert passkey_login(api, device).auth["metadata"] == {"username": "kim"}
