"""A malformed name does not evade the domains of a role."""

import json

import pytest
from caveau.tests.support.csr import csr

pytestmark = pytest.mark.slow


def token_with(api, path, **constraints):
    policy = {"path": {path: {"capabilities": ["create", "read", "update"], **constraints}}}
    api.write("sys/policies/acl/test", {"policy": json.dumps(policy)})
    return api.token("test")


def test_certificate_names(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    role = {"key_type": "ec", "ttl": "1h", "allowed_domains": "example.com", "allow_subdomains": True}
    api.write("pki/roles/strict", role)
    api.write("pki/roles/lax", role | {"enforce_hostnames": False})
    api.write("pki/roles/any", role | {"enforce_hostnames": False, "allow_any_name": True, "key_type": "any"})

    def issues(role, name):
        return api.call("POST", f"pki/issue/{role}", {"common_name": name, "key_type": "ec"}).ok

    malformed = "a@b.net@a.example.com", "a.*.example.com", "**.example.com", "a@*.example.com"
    assert not issues("strict", "-*.example.com")
    assert not any(issues("lax", name) for name in malformed)
    assert issues("strict", "web-*.example.com")
    assert all(issues("lax", name) for name in ("a_b.example.com", "*.example.com", "Ann Lee@a.example.com"))
    assert issues("any", ".NET client")
    api.write(
        "pki/roles/teams", role | {"enforce_hostnames": False, "allow_glob_domains": True, "allowed_domains": "Team *"}
    )
    assert issues("teams", "Team A..Z")
    assert issues("lax", ".example.com")

    body = csr("CN=web") | {"common_name": "web", "alt_names": "localhost,127.0.0.1"}
    token = token_with(api, "pki/sign/any", allowed_parameters=dict.fromkeys(body, ()))
    assert api.call("POST", "pki/sign/any", body, token).ok
