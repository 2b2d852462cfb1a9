"""A route for one part of a user cannot change the other parts."""

import json

import pytest

pytestmark = pytest.mark.slow


def token_with(api, path, **constraints):
    policy = {"path": {path: {"capabilities": ["create", "read", "update"], **constraints}}}
    api.write("sys/policies/acl/test", {"policy": json.dumps(policy)})
    return api.token("test")


def test_narrow_routes(api):
    api.log_in("ann", token_ttl="1h")
    path = "auth/userpass/users/ann/policies"
    desk = token_with(api, path)
    api.write(path, {"token_policies": "web", "token_ttl": 3600, "token_bound_cidrs": []}, desk)
    assert not api.call("POST", path, {"token_ttl": 0}, desk).ok
    api.write(path, {"policies": "web", "token_ttl": 60}, token_with(api, "auth/userpass/users/*"))
    assert api.read("auth/userpass/users/ann")["token_ttl"] == 60

    desk = token_with(api, "identity/persona")
    api.write("identity/persona", {"name": "bob", "metadata": {"a": "b"}, "policies": [], "disabled": False}, desk)
    assert not api.call("POST", "identity/persona", {"name": "bob", "policies": "admin"}, desk).ok
    api.write("identity/persona", {"name": "bob", "policies": "web"}, token_with(api, "identity/*"))
