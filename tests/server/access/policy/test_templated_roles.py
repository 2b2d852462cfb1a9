"""Entity metadata that fills an identity template does not become a wildcard or a list in a policy or a role."""

import pytest
from caveau.common.errors import PermissionDenied
from caveau.tests.engines.ssh.conftest import ED25519
from caveau.tests.server.identity.conftest import IdentityServer

TEAM = "{{identity.entity.metadata.team}}"


@pytest.fixture
async def server():
    server = await IdentityServer().prepare()
    await server.policy("user", 'path "engine/*" { capabilities = ["update"] }')
    yield server
    await server.core.stop()


async def member_of(server, team):
    return await server.token_of(await server.entity(team.encode().hex(), metadata={"team": team}), "user")


@pytest.mark.advisory("GHSA-59w7-v8rr-pr4p")
@pytest.mark.parametrize("names", [{"common_name": "bank.example.com"}, {"uri_sans": "spiffe://example/bank"}])
async def test_a_wildcard_in_metadata_does_not_widen_a_pki_role(server, names):
    await server.call("update", "sys/mounts/engine", {"type": "pki"})
    await server.call("update", "engine/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "9h"})
    domains = {"allowed_domains": f"{TEAM}.example.com", "allowed_domains_template": True}
    domains |= {"allow_bare_domains": True, "allow_glob_domains": True}
    uris = {"allowed_uri_sans": f"spiffe://example/{TEAM}", "allowed_uri_sans_template": True, "require_cn": False}
    await server.call(
        "update", "engine/roles/r", {"key_type": "ec", "ttl": "1h"} | (uris if "uri_sans" in names else domains)
    )
    await server.call("update", "engine/issue/r", names, await member_of(server, "bank"))
    attacker = await member_of(server, "*")
    with pytest.raises(PermissionDenied, match="forbidden value"):
        await server.call("update", "engine/issue/r", names, attacker)


@pytest.mark.advisory("GHSA-59w7-v8rr-pr4p", "GHSA-h76r-48x5-36hg")
@pytest.mark.parametrize("team", ["*", "web,bank"])
async def test_a_wildcard_or_a_comma_in_metadata_does_not_widen_an_ssh_role(server, team):
    await server.call("update", "sys/mounts/engine", {"type": "ssh"})
    await server.call("update", "engine/config/ca", {"key_type": "ed25519"})
    role = {"key_type": "ca", "allow_user_certificates": True, "allowed_users": TEAM, "allowed_users_template": True}
    await server.call("update", "engine/roles/r", role)
    request = {"public_key": ED25519, "valid_principals": "bank"}
    await server.call("update", "engine/sign/r", request, await member_of(server, "bank"))
    attacker = await member_of(server, team)
    with pytest.raises(PermissionDenied, match="forbidden value"):
        await server.call("update", "engine/sign/r", request, attacker)


@pytest.mark.advisory("HCSEC-2026-32", "CVE-2026-5006", "GHSA-59w7-v8rr-pr4p")
async def test_a_slash_in_metadata_is_allowed_unless_the_policy_forbids_it(server):
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    policy = {"policy": f'path "kv/{TEAM}/*" {{ capabilities = ["create", "update"] }}'}
    await server.call("update", "sys/policies/acl/user", policy)
    token = await member_of(server, "z/deep/er")
    await server.call("update", "kv/z/deep/er/a", {"x": "y"}, token)
    await server.call("update", "sys/policies/acl/user", policy | {"allow_slashes_in_identity_templates": False})
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv/z/deep/er/a", {"x": "y"}, token)


@pytest.mark.advisory("GHSA-hr5j-3j78-4vh2")
@pytest.mark.parametrize("team", ["*", "+"])
async def test_a_deny_rule_is_not_dropped_if_its_template_has_a_forbidden_value(server, team):
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    rules = f'path "kv/*" {{ capabilities = ["create"] }}\npath "kv/{TEAM}/*" {{ capabilities = ["deny"] }}'
    await server.policy("user", rules)
    await server.call("update", "kv/shop/a", {"x": "y"}, await member_of(server, "bank"))
    with pytest.raises(PermissionDenied):
        await server.call("update", f"kv/{team}/a", {"x": "y"}, await member_of(server, team))
