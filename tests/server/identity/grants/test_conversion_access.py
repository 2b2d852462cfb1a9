"""Converting a policy to grants does not change its holder's access."""

import pytest

pytestmark = pytest.mark.heavy

WIFI, DIARY = "secret/data/home/wifi", "secret/data/home/diary"
EVERYTHING = ["create", "read", "update", "delete", "list"]


def put(api, *paths):
    for path in paths:
        api.write(path, {"data": {"key": "value"}})


def user(api, name, grants=None, policies=(), **metadata):
    """Create a user whose entity has these grants and policies, and return a token."""
    auth = api.log_in(name)
    api.write(f"identity/entity/id/{auth['entity_id']}", {"name": name, "policies": policies, "metadata": metadata})
    if grants:
        api.write(f"sys/grants/entity/name/{name}", {"grants": grants})
    return auth["client_token"]


def writes(api, token, path):
    return api.call("POST", path, {"data": {"key": "new"}}, token).ok


def generated_writer(api, folder):
    """Write the policy with which the UI of release 0.1.0 shared a folder for writing."""
    text = f'path "secret/data/{folder}/*" {{\n  capabilities = ["create", "update"]\n}}\n'
    api.write("sys/policies/acl/shared-writer", {"policy": text})
    return "shared-writer"


def convert(api, name):
    return api.write(f"sys/grants/convert/entity/name/{name}").data["converted"]


def test_a_conversion_does_not_make_a_read_only_secret_writable(api):
    put(api, DIARY)
    api.policy("read-only", {DIARY: ["read"]})
    kid = user(api, "kid", policies=[generated_writer(api, "home"), "read-only"])
    convert(api, "kid")
    assert not writes(api, kid, DIARY)


def test_a_policy_is_converted_despite_rules_that_do_not_apply_to_its_holder(api):
    api.policy("read-only", {DIARY: ["read"]})
    api.policy("own", {"secret/data/{{identity.entity.name}}/*": EVERYTHING})
    kid = user(api, "kid", policies=[generated_writer(api, "home"), "own"])
    assert convert(api, "kid") == ["shared-writer"]
    assert writes(api, kid, DIARY)


def convert_with_grant(api, level):
    kid = user(api, "kid", {"secret/home/tax/": level}, [generated_writer(api, "home")])
    return convert(api, "kid"), writes(api, kid, "secret/data/home/tax/2024")


def test_a_conversion_does_not_take_access_away_where_a_grant_overlaps_the_policy(api):
    assert convert_with_grant(api, "reader") == ([], True)


def test_a_policy_is_converted_if_an_overlapping_grant_allows_at_least_as_much(api):
    assert convert_with_grant(api, "editor") == (["shared-writer"], True)
