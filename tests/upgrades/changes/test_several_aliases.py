"""An entity with two aliases on one mount, as older versions of Vault allow and ``operator adopt`` keeps."""

import json

import pytest
from caveau.tests.released import V0_3

from .comparison import compared_with
from .test_second_factors import enable_app, help_desk, start_login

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


@compared_with(V0_3)
def test_offboarding_deletes_both_users(release, remaining_users):
    with release.fixed():
        assert remaining_users == ["bob"]


@compared_with(V0_3)
def test_offboarding_keeps_other_users(remaining_users):
    assert "bob" in remaining_users
    assert "kim" not in remaining_users


@compared_with(V0_3)
@ALIAS_CHANGES
def test_a_help_desk_cannot_remove_2fa_by_changing_the_first_alias(api, ann, method, body):
    assert enable_app(api, ann["client_token"]).ok
    assert api.call(method, aliases(api, ann)["ann"], body, help_desk(api)).status == 403
    assert not start_login(api)["client_token"]


@compared_with(V0_3)
@ALIAS_CHANGES
def test_a_help_desk_changes_the_first_alias_of_a_user_without_2fa(api, ann, method, body):
    api.require(method, aliases(api, ann)["ann"], body, help_desk(api))
    assert list(aliases(api, ann)) == (["eve", "kim"] if body else ["kim"])


@compared_with(V0_3)
def test_the_second_alias_logs_in_as_the_same_entity(api, ann):
    assert start_login(api, "kim")["entity_id"] == ann["entity_id"]
    assert enable_app(api, ann["client_token"]).ok
    assert not start_login(api, "kim")["client_token"]
    api.write(f"identity/entity/id/{ann['entity_id']}", {"disabled": True})
    assert api.call("POST", "auth/userpass/login/kim", {"password": "secret"}, "").status == 403


@compared_with(V0_3)
def test_writing_the_second_alias_does_not_rename_the_first(release, api, ann):
    accessor = api.read("sys/auth")["userpass/"]["accessor"]
    api.write("identity/entity-alias", {"name": "kim", "mount_accessor": accessor, "canonical_id": ann["entity_id"]})
    names = list(aliases(api, ann))
    with release.fixed():
        assert names == ["ann", "kim"]


@compared_with(V0_3)
def test_writing_an_alias_does_not_rename_one_that_differs_only_in_case(release, api, ann):
    (path,) = (f"sys/raw/{key}" for key in stored_keys(api, "") if key.endswith(f"/entity/{ann['entity_id']}"))
    entity = json.loads(api.read(path)["value"])
    entity["aliases"][0]["name"] = "Kim"
    api.write(path, {"value": json.dumps(entity)})
    api.write("identity/entity-alias", {"name": "kim", "mount_accessor": entity["aliases"][0]["mount_accessor"]})
    names = list(aliases(api, ann))
    with release.fixed():
        assert names == ["Kim", "kim"]
