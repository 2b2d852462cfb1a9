"""An entity with two aliases on one mount, as older versions of Vault allow and ``operator adopt`` keeps."""

import json

import pytest
from caveau.tests.released import V0_3

from .comparison import compared_with


def stored_keys(api, folder):
    for name in api.require("LIST", f"sys/raw/{folder}").data["keys"]:
        yield from stored_keys(api, folder + name) if name.endswith("/") else [folder + name]


@pytest.fixture
def remaining_users(api):
    """The users that are left of ann, kim and bob after the entity of the first two is offboarded."""
    entity_id = api.log_in("ann")["entity_id"]
    api.log_in("bob")
    api.write("auth/userpass/users/kim", {"password": "secret"})
    # The API rejects a second alias, so it is added to the stored entity.
    (key,) = (key for key in stored_keys(api, "") if key.endswith(f"/entity/{entity_id}"))
    entity = json.loads(api.read(f"sys/raw/{key}")["value"])
    entity["aliases"].append(entity["aliases"][0] | {"id": "second", "name": "kim"})
    api.write(f"sys/raw/{key}", {"value": json.dumps(entity)})
    assert len(api.read(f"identity/entity/id/{entity_id}")["aliases"]) == 2
    api.write(f"identity/entity/id/{entity_id}/offboard")
    return api.require("LIST", "auth/userpass/users").data["keys"]


@compared_with(V0_3)
def test_offboarding_deletes_both_users(release, remaining_users):
    with release.fixed():
        assert remaining_users == ["bob"]


@compared_with(V0_3)
def test_offboarding_keeps_other_users(remaining_users):
    assert "bob" in remaining_users
    assert "kim" not in remaining_users
