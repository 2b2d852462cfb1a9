"""Policies judge the values that take effect, and not only those that the client has sent."""

import json

import pytest
from caveau.tests.support.csr import csr

pytestmark = pytest.mark.slow


@pytest.fixture
def status(api):
    """Send a request with a token whose only rule has these constraints."""

    def send(path, body, allowed=None, denied=None, rule=""):
        constraints = {"allowed_parameters": allowed or {}, "denied_parameters": denied or {}}
        policy = {"path": {rule or path: {"capabilities": ["create", "update"], **constraints}}}
        api.write("sys/policies/acl/test", {"policy": json.dumps(policy)})
        reply = api.call("POST", path, body, api.token("test", no_default_policy=True))
        return "allowed" if reply.ok else reply.status

    return send


@pytest.fixture
def assert_denied(status):
    def check(*arguments, **options):
        assert status(*arguments, **options) == 403

    return check


def test_certificate_names(api, status, assert_denied):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    role = {"allow_any_name": True, "ttl": "1h", "use_csr_sans": False, "allowed_user_ids": "*"}
    api.write("pki/roles/web", role | {"key_type": "ec"})
    api.write("pki/roles/any", role | {"key_type": "any"})
    own, other, limit = "192.0.2.5", "192.0.2.1", {"*": [], "ip_sans": ["192.0.2.5"]}
    for path, body in {
        "issue/web": {},
        "sign/any": csr("CN=web"),
        "sign-verbatim/any": csr("CN=web"),
        "root/sign-intermediate": csr("CN=web"),
        "root/generate/internal": {"key_type": "ec"},
        "intermediate/generate/internal": {"key_type": "ec"},
    }.items():
        assert_denied(f"pki/{path}", body | {"common_name": "web", "alt_names": f"www, {other}"}, limit)
        assert status(f"pki/{path}", body | {"common_name": "web", "alt_names": f"www, {own}"}, limit) == "allowed"
    by_name = "pki/issue/web", {"common_name": other}
    assert_denied(*by_name, denied={"ip_sans": []})
    for allowed in (
        {},
        {"common_name": []},
        {"common_name": [other]},
        {"common_name": ["192.0.2.*"]},
        {"*": [], "ttl": ["1h"]},
    ):
        assert status(*by_name, allowed) == "allowed"
    assert_denied("pki/sign/any", csr(f"CN={other}"), limit)
    assert_denied("pki/sign/any", csr("CN=web,UID=root"), {"csr": [], "user_ids": ["web"]})
    assert status("pki/sign/any", csr(f"CN={own},UID=web"), limit | {"user_ids": ["web"]}) == "allowed"
    assert status("pki/sign/any", csr("CN=web,UID=web"), {"csr": []}) == "allowed"
    api.write("pki/roles/csr", role | {"key_type": "any", "use_csr_sans": True})
    for path, body in {  # The parameter adds no address to what the CSR may choose.
        "sign/csr": csr(f"CN={own}"),
        "sign/any": csr("CN=web"),
        "sign-verbatim/any": csr("CN=web"),
        "root/sign-intermediate": csr("CN=web") | {"use_csr_values": True},
        "intermediate/generate/internal": {"key_type": "ec"},
    }.items():
        assert status(f"pki/{path}", body | {"common_name": own}, denied={"ip_sans": []}) == "allowed"
    assert_denied("pki/sign-verbatim/any", csr("") | {"common_name": other, "exclude_cn_from_sans": True}, limit)
    assert_denied("pki/issue/web", {"common_name": f"::ffff:{other}"}, denied={"ip_sans": [other]})
    for name in ("common_name", "alt_names"):
        body, denied = {"common_name": "web"}, {name: ["admin.example"]}
        assert_denied("pki/issue/web", body | {name: "\uff41dmin.example"}, denied=denied)
        assert status("pki/issue/web", body | {name: "bücher.example"}, {"*": [], name: ["bü*"]}, denied) == "allowed"
    assert_denied("pki/root/sign-intermediate", csr("CN=Other"), {"csr": [], "common_name": ["Team"]})
    assert status("pki/root/sign-intermediate", csr("CN=Team"), {"csr": []}) == "allowed"
    assert_denied("pki/issue/any", {"common_name": "web"}, denied={"key_type": ["rsa"]})
    assert status("pki/issue/any", {"common_name": "web"}, {"common_name": []}) == "allowed"


def test_other_names_of_a_parameter(api, status, assert_denied):
    api.write("sys/auth/approle", {"type": "approle"})
    role = "auth/approle/role/web"
    assert_denied(role, {"token_policies": "admin"}, denied={"policies": ["admin"]})
    assert_denied(role, {"policies": "admin"}, {"policies": []}, {"token_policies": ["admin"]})
    assert status(role, {"token_policies": "web"}, {"token_policies": ["web"]}, {"policies": []}) == "allowed"
    assert status(role, {"policies": "web,admin"}, {"policies": ["web*"], "token_policies": ["web,admin"]}) == 403
    assert status(role, {"policies": "web,db"}, {"*": [], "token_policies": ["web,db"]}) == "allowed"
    assert_denied("auth/token/create", {"lease": "9h"}, {"*": [], "ttl": ["1h"]})
    assert status("auth/token/create", {"ttl": "1h", "lease": ""}, {"*": [], "ttl": ["1h"]}) == "allowed"
    assert_denied("sys/leases/revoke", {"url_lease_id": "db/creds/a/1"}, denied={"lease_id": ["db/*"]})
    assert status("sys/leases/revoke", {"url_lease_id": "web/creds/a/1"}, denied={"lease_id": ["db/*"]}) == "allowed"


def test_several_redis_hosts(api, status, assert_denied):
    api.write("sys/mounts/database", {"type": "database"})
    path, limit = "database/config/cache", {"*": [], "host": ["*.example.com"]}
    body = {"plugin_name": "redis-database-plugin", "username": "a", "password": "b", "verify_connection": False}
    assert_denied(path, body | {"host": "other.example,a.example.com"}, limit)
    assert_denied(path, body | {"host": "a.example.com:22"}, denied={"port": ["22"]})
    assert_denied(path, body | {"host": "a.example.com:6379"}, denied={"host": ["a.example.com"]})
    assert status(f"{path}2", body | {"host": "a.example.com"}, {"*": [], "port": [6379]}) == "allowed"
    assert status(path, body | {"host": "a.example.com:6379"}, {"*": [], "host": ["*.com:6379"]}) == "allowed"
    assert status(path, body | {"host": "a.example.com,b.example.com"}, limit) == "allowed"


def test_a_rule_with_an_empty_variable(status, assert_denied):
    assert_denied("sys/mounts/one", {"type": "kv"}, rule="sys/mounts//*")
    assert_denied("sys/mounts/two", {"type": "kv"}, rule="sys/mounts//+")
    assert status("sys/mounts/three", {"type": "kv"}, rule="sys/mounts//three") == "allowed"
