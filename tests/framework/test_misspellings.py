"""A misspelled field is rejected only if ignoring it would allow more than the client intends."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server

APPROLE, PKI = "auth/approle/role/web", "pki/roles/web"


@pytest.fixture
async def server():
    server = await Server().start(("pki", "kv"))
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    yield server
    await server.core.stop()


@pytest.mark.parametrize(
    ("path", "body", "meant"),
    [
        (APPROLE, {"secret_id_bound_cidr": "10.0.0.0/8"}, "secret_id_bound_cidrs"),
        (APPROLE, {"secretIdNumUses": 1}, "secret_id_num_uses"),
        (APPROLE, {"token_max_tll": "soon"}, "token_max_ttl"),
        (PKI, {"allow_local_host": False}, "allow_localhost"),
        ("pki/config/acme", {"allowed_role": "web"}, "allowed_roles"),
        ("auth/token/roles/web", {"disallowed_policy": "admin"}, "disallowed_policies"),
        ("auth/token/create", {"num_use": 1}, "num_uses"),
        ("auth/token/create", {"policy": "web"}, "policies"),
        ("auth/token/create", {"policy": "web", "policies": []}, "policies"),
        ("auth/token/create", {"policy": "web", "policies": None}, "policies"),
        ("auth/token/create", {"num_use": 1, "num_uses": 0}, "num_uses"),
        ("auth/token/create", {"polices": ["web"]}, "policies"),
        ("auth/token/create-orphan", {"token_policies": ["web"]}, "policies"),
        (APPROLE, {"bound_cidr": "10.0.0.0/8"}, "secret_id_bound_cidrs"),
        ("sys/mounts/new", {"type": "kv", "config": {"max_lease_tll": "1h"}}, "max_lease_ttl"),
    ],
)
async def test_a_misspelled_restriction_is_rejected(server, path, body, meant):
    with pytest.raises(InvalidRequest, match=f'did you mean "{meant}"'):
        await server.call("update", path, body)


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (APPROLE, {"secret_id_bound_cidr": ""}),
        (APPROLE, {"secret_id_num_use": "0"}),
        (APPROLE, {"secret_id_bound_cidr": "10.0.0.0/8", "secret_id_bound_cidrs": "10.0.0.0/8"}),
        (APPROLE, {"token_policy": "web", "comment": "for the shop"}),
        (APPROLE, {"bound_issuer": "https://ci.example.com", "ttl": "1h"}),
        ("auth/token/create", {"policy": "default", "policies": ["default"]}),
        ("auth/token/create", {"policy": "", "policies": []}),
        (PKI, {"allow_local_host": False, "allow_localhost": False}),
        (PKI, {"allow_uri_sans": True}),
        (PKI, {"allow_uri_sans": False}),
        (PKI, {"allow_local_host": True}),
        (PKI, {"allowed_domain": "example.com"}),
    ],
)
async def test_a_harmless_unknown_field_only_causes_a_warning(server, path, body):
    assert "unrecognized parameters" in str((await server.call("update", path, body)).warnings)


async def test_a_secret_can_have_any_field(server):
    assert not (await server.call("update", "kv/app", {"ttls": "1h"})).warnings
