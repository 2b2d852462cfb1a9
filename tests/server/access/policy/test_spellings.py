"""A denied path stays denied however a client spells it."""

import pytest
from caveau.common.errors import PermissionDenied
from caveau.server.mounts.canonical import resolve_any

RULES = """
path "auth/userpass/users/*" { capabilities = ["create", "read", "update"] }
path "auth/userpass/users/ann" { capabilities = ["deny"] }
path "auth/userpass/users/ann/*" { capabilities = ["deny"] }
path "auth/userpass/users/Team-*" { capabilities = ["create", "update"] }
path "sys/policies/acl/*" { capabilities = ["create", "read", "update"] }
path "sys/policies/acl/Chiefs" { capabilities = ["read"] }
path "identity/+/name/*" { capabilities = ["create", "read", "update"] }
path "identity/+/name/boss" { capabilities = ["deny"] }
path "sys/mounts/*" { capabilities = ["read"] }
path "sys/mounts/kv-v2" { capabilities = ["deny"] }
path "sys/leases/revoke-prefix/*" { capabilities = ["update", "sudo"] }
path "sys/leases/revoke-prefix/auth" { capabilities = ["deny"] }
path "kv-v2/data/*" { capabilities = ["create", "read", "update"] }
path "kv-v2/data/app" { capabilities = ["deny"] }
"""


@pytest.fixture
async def token(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.policy("chiefs", 'path "x" { capabilities = ["read"] }')
    await server.policy("p", RULES)
    return await server.token(["p"])


@pytest.mark.parametrize(
    ("op", "path", "data"),
    [
        ("update", "auth/userpass/users/ANN", {"password": "x"}),
        ("update", "auth/userpass/users/Ann/password", {"password": "x"}),
        ("update", "sys/policies/acl/chiefs", {"policy": 'path "*" { policy = "sudo" }'}),
        ("update", "sys/policies/acl/CHIEFS", {"policy": 'path "*" { policy = "sudo" }'}),
        ("update", "identity/entity/name/Boss", {"policies": "chiefs"}),
        ("read", "identity/group/name/BOSS", None),
        ("read", "sys/mounts/kv-v2/", None),
        ("read", "sys/mounts//kv-v2", None),
        ("update", "sys/leases/revoke-prefix//auth", None),
    ],
)
async def test_a_rule_applies_to_other_spellings(server, token, op, path, data):
    with pytest.raises(PermissionDenied):
        await server.call(op, path, data, token)


async def test_a_rule_for_the_spelling_of_the_request_takes_precedence(server, token):
    await server.call("update", "auth/userpass/users/Team-1", {"password": "x"}, token)
    assert (await server.call("read", "sys/policies/acl/Chiefs", token=token)).data["name"] == "chiefs"


async def test_names_of_secrets_are_case_sensitive(server, token):
    await server.call("update", "kv-v2/data/App", {"data": {"a": "b"}}, token)
    assert (await server.call("read", "kv-v2/data/App", token=token)).data


@pytest.mark.parametrize(
    ("condition", "allowed"),
    [
        ('denied_parameters = { "token_policies" = [] }', False),
        ('allowed_parameters = { "token_policies" = ["web"], "*" = [] }', False),
        ('allowed_parameters = { "token_policies" = ["chiefs"], "*" = [] }', True),
        ('allowed_parameters = { "policies" = [], "password" = [] }', True),
        ('denied_parameters = { "token_policies" = ["web"] }', True),
        ('denied_parameters = { "token_policies" = ["chiefs"] }', False),
    ],
)
async def test_a_condition_applies_to_the_legacy_name_of_a_parameter(server, token, condition, allowed):
    await server.policy("p", f'path "auth/userpass/users/*" {{ capabilities = ["create", "update"] {condition} }}')
    request = "update", "auth/userpass/users/bob", {"password": "x", "policies": "chiefs"}, token
    if allowed:
        await server.call(*request)
        return
    with pytest.raises(PermissionDenied):
        await server.call(*request)


async def test_a_wildcard_does_not_allow_what_follows_a_comma(server, token):
    condition = 'allowed_parameters = { "token_policies" = ["web-*"], "*" = [] }'
    await server.policy("p", f'path "auth/userpass/users/*" {{ capabilities = ["create", "update"] {condition} }}')
    for name in ("token_policies", "policies"):
        await server.call("update", "auth/userpass/users/bob", {"password": "x", name: "web-a, web-b"}, token)
        with pytest.raises(PermissionDenied):
            await server.call("update", "auth/userpass/users/bob", {"password": "x", name: "web-a,chiefs"}, token)


@pytest.mark.parametrize(("path", "expected"), [("ldap/role/admin", False), ("ldap/role/team-1", True)])
async def test_a_rule_for_any_spelling_applies_to_events(server, path, expected):
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    subscribe = 'capabilities = ["list", "subscribe"] subscribe_event_types = ["*"]'
    rules = f'path "ldap/role/a*" {{ {subscribe} }} path "ldap/role/Team-*" {{ {subscribe} }}'
    await server.policy("p", rules + ' path "ldap/role/Admin" { capabilities = ["deny"] }')
    acl = await server.tenant.acl(await server.tenant.tokens.lookup(server.tenant.store, await server.token(["p"])))
    resolved = await resolve_any(server.tenant.router, server.tenant.store, path)
    assert acl.may_subscribe(path, "ldap/role-create", names=resolved.names) is expected
