"""Chosen client IDs, and the built-in scopes."""

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.tests.server.identity.accounts import allow
from caveau.tests.server.identity.oidc.conftest import unverified_claims

ALL_SCOPES = "openid profile email groups"


async def userinfo(app, **params):
    tokens = await app.tokens(**params)
    claims = (await app.userinfo(tokens["access_token"])).data
    assert claims.items() <= unverified_claims(tokens["id_token"]).items()
    return {name: value for name, value in claims.items() if name != "sub"}


async def test_a_chosen_id_is_unique_and_permanent(provider):
    client = await provider.register("wiki", client_id="my-wiki.home", key="fast")
    encoded = "my%2Dwiki%2Ehome:" + client["client_secret"].replace("_", "%5F")
    tokens = (await provider.exchange(await provider.code(), basic=encoded, client_id=None, client_secret=None)).data
    assert unverified_claims(tokens["id_token"])["aud"] == "my-wiki.home"
    for unchanged in ("my-wiki.home", ""):
        assert await provider.register("wiki", client_id=unchanged) == client
    with pytest.raises(InvalidRequest, match="client_id modification"):
        await provider.register("wiki", client_id="other")
    with pytest.raises(InvalidRequest, match="already used"):
        await provider.register("chat", client_id="my-wiki.home")


async def test_invalid_settings_are_rejected(provider):
    for client_id in ("*", "a/b", "a b", "a:b", "..", "é", "a\n", "a" * 129, provider.id, provider.id.upper()):
        with pytest.raises(InvalidRequest, match="client_id must"):
            await provider.register("wiki", client_id=client_id)
    with pytest.raises(InvalidRequest, match="refresh_token_reuse_interval"):
        await provider.register("wiki", refresh_token_reuse_interval=61)


@pytest.mark.parametrize("kind", ["key", "provider", "role"])
async def test_choosing_an_id_does_not_bypass_an_allowlist(provider, kind):
    server, client = provider.server, {"client_id": "payroll", "key": "fast"}
    settings = client if kind == "role" else {"allowed_client_ids": "payroll", "algorithm": "ES256"}
    await server.write(f"oidc/{kind}/restricted", **settings)
    await server.policy("clients", allow("identity/oidc/client/*"))
    token = await server.token(["clients"])
    await server.call("update", "identity/oidc/client/a", client | {"client_id": "unlisted"}, token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "identity/oidc/client/b", client, token)
    await server.call("update", "identity/oidc/client/b", client)


async def test_each_standard_scope_has_its_claims(provider):
    await provider.register(standard_scopes=True)
    await provider.server.write(f"entity/id/{provider.id}", metadata={"email": "ada@example.com", "name": "Ada L."})
    await provider.server.group("staff", member_group_ids=[provider.group])
    assert await userinfo(provider) == {}
    assert await userinfo(provider, scope="openid profile") == {"name": "Ada L.", "preferred_username": "ada"}
    assert await userinfo(provider, scope="openid email") == {"email": "ada@example.com", "email_verified": True}
    assert await userinfo(provider, scope="openid groups") == {"groups": ["dev", "staff"]}
    discovery = await provider.server.read("oidc/provider/default/.well-known/openid-configuration")
    assert sorted(discovery["scopes_supported"]) == sorted(ALL_SCOPES.split())


async def test_users_cannot_choose_their_claims(provider):
    server, claimed = provider.server, {"email": "boss@example.com", "groups": "dev", "name": "boss"}
    await provider.register(standard_scopes=True)
    entity_id = await server.login("boss@example.com", alias_meta=claimed, group_aliases=["dev"])
    provider.ada = await server.token_of(entity_id)
    with pytest.raises(PermissionDenied):
        await server.call("update", f"identity/entity/id/{entity_id}", {"metadata": claimed}, provider.ada)
    name = (await server.read(f"entity/id/{entity_id}"))["name"]
    claims = await userinfo(provider, scope=ALL_SCOPES, **claimed)
    assert claims == {"name": name, "preferred_username": name, "groups": []}


async def test_a_scope_of_the_provider_replaces_the_built_in_one(provider):
    await provider.register(standard_scopes=True)
    await provider.server.write("oidc/scope/profile", template='{"nickname": "A", "groups": ["all"]}')
    await provider.server.write("oidc/provider/default", scopes_supported="profile")
    assert await userinfo(provider, scope=ALL_SCOPES) == {"nickname": "A", "groups": ["all"]}
