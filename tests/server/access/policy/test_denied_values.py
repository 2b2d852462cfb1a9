"""A denied value is denied in each of its spellings."""

import json

import pytest


def token_with(api, path, **constraints):
    policy = {"path": {path: {"capabilities": ["create", "read", "update"], **constraints}}}
    api.write("sys/policies/acl/test", {"policy": json.dumps(policy)})
    return api.token("test")


@pytest.mark.slow
def test_denied_values(api):
    def creates(body, **denied):
        return api.call(
            "POST", "auth/token/create", body, token_with(api, "auth/token/create", denied_parameters=denied)
        ).ok

    for text in ("role=admin", ["role=admin"], '{"role": "Admin"}'):
        assert not creates({"meta": text}, meta=[{"role": "admin"}])
    assert creates({"meta": "role=web"}, meta=[{"role": "admin"}])
    assert not creates({"renewable": None}, renewable=["false"])
    assert creates({"renewable": None}, renewable=["true"])
    assert creates({"meta": {"a": "," * 200_000}, "display_name": "a," * 20_000}, display_name=["admin"])
    assert creates({"ttl": "1h"}, ttl=["3*"])
    assert creates({"ttl": "0s"}, lease=[])
    assert not creates({"ttl": "1h"}, lease=[])


def test_a_denied_number_is_denied_in_any_spelling(api):
    rule = 'path "*" { capabilities = ["read", "create"], denied_parameters = { version = ["1"] } }'
    api.write("sys/policies/acl/new", {"policy": rule})
    api.write("sys/mounts/kv", {"type": "kv"})
    token = api.token("new")
    for value in "ab":
        api.write("secret/data/a", {"data": {"a": value}})
    assert api.read("secret/data/a?version=02", token)["data"] == {"a": "b"}
    api.write("kv/text", {"version": "1.0"}, token)
    for spelling in ("01", "1.0", "0x1", "%2B1"):
        assert api.call("GET", f"secret/data/a?version={spelling}", token=token).status == 403


def test_a_denied_duration_is_denied_in_any_spelling(api):
    rule = 'path "*" { capabilities = ["update"], denied_parameters = { ttl = ["1h"], max_lease_ttl = ["1h"] } }'
    api.write("sys/policies/acl/new", {"policy": rule})
    token = api.token("new")
    for path, name in (("auth/token/create", "ttl"), ("sys/mounts/secret/tune", "max_lease_ttl")):
        for harmless in ("61m", ""):
            api.write(path, {name: harmless}, token)
        assert api.call("POST", path, {name: "1h0m0s"}, token).status == 403
