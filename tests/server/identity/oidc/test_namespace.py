"""Each namespace has its own OIDC keys, clients and providers."""

import pytest
from caveau.common.errors import NotFound, PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.oidc.conftest import CALLBACK, unverified_claims

CLIENT = {"redirect_uris": CALLBACK, "assignments": "allow_all", "key": "k"}
PROVIDER = "ns1/identity/oidc/provider/default"


@pytest.fixture
async def server():
    instance = await Server().start()
    await instance.call("update", "sys/namespaces/ns1")
    await instance.call("update", "ns1/identity/oidc/key/k", {"algorithm": "EdDSA", "allowed_client_ids": "*"})
    await instance.call("update", "ns1/identity/oidc/client/app", CLIENT)
    yield instance
    await instance.core.stop()


async def kids(server):
    return [key["kid"] for key in (await server.call("read", f"{PROVIDER}/.well-known/keys", token="")).data["keys"]]


async def test_a_login_within_a_namespace(server):
    await server.call("update", "ns1/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "ns1/auth/userpass/users/ada", {"password": "pw"})
    login = await server.call("update", "ns1/auth/userpass/login/ada", {"password": "pw"}, "")
    client = (await server.call("read", "ns1/identity/oidc/client/app")).data
    with pytest.raises(NotFound):
        await server.call("read", "identity/oidc/client/app")
    authorize_params = {
        "client_id": client["client_id"],
        "redirect_uri": CALLBACK,
        "scope": "openid",
        "response_type": "code",
    }
    code = (await server.call("update", f"{PROVIDER}/authorize", authorize_params, login.auth["client_token"])).data[
        "code"
    ]
    token_params = {"grant_type": "authorization_code", "code": code, "client_secret": client["client_secret"]}
    root_provider = PROVIDER.removeprefix("ns1/")
    assert (await server.call("update", f"{root_provider}/token", authorize_params | token_params, "")).data[
        "error"
    ] == "invalid_client"
    tokens = (await server.call("update", f"{PROVIDER}/token", authorize_params | token_params, "")).data
    claims = unverified_claims(tokens["id_token"])
    assert claims["iss"] == f"{server.core.config.api_addr}/v1/{PROVIDER}"
    assert claims["namespace"] == server.core.unsealed().namespaces.tree.find("", "ns1/x")[0].id
    access, headers = tokens["access_token"], {"Authorization": f"Bearer {tokens['access_token']}"}
    info = await server.call("read", f"{PROVIDER}/userinfo", token=access, headers=headers)
    assert info.data == {"sub": login.auth["entity_id"]}
    denied = await server.call("read", f"{root_provider}/userinfo", token=access, headers=headers)
    assert (denied.status, denied.data["error"]) == (401, "invalid_token")
    # Older versions issued the access token in the root namespace.
    entry = await server.tenant.tokens.lookup(server.tenant.store, access)
    _, old = await server.tenant.tokens.create(server.tenant.store, entry._replace(namespace=""))
    again = await server.call("read", f"{PROVIDER}/userinfo", token=old, headers={"Authorization": f"Bearer {old}"})
    assert again.data == info.data
    # The access token belongs to the namespace and becomes invalid when the namespace is deleted.
    assert (await server.lookup(access))["namespace_path"] == "ns1/"
    with pytest.raises(PermissionDenied):
        await server.call("help", "identity/entity", token=access)
    await server.call("delete", "sys/namespaces/ns1")
    assert not await server.alive(access)


async def test_keys_rotate_in_a_namespace_that_was_not_accessed_since_unseal(server):
    first, next_key = await kids(server)
    await server.seal()
    server.clock.advance(86400)
    await server.unseal()
    await server.core.unsealed().namespaces.reaper.reap()
    signing, _, retired = await kids(server)
    assert (signing, retired) == (next_key, first)


@pytest.mark.parametrize("revocation", ["log out", "delete alias"])
async def test_refresh_tokens_are_revoked_within_a_namespace(server, revocation):
    await server.call("update", "ns1/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "ns1/auth/userpass/users/ada", {"password": "pw"})
    ada = (await server.call("update", "ns1/auth/userpass/login/ada", {"password": "pw"}, "")).auth["client_token"]
    await server.call("update", "ns1/identity/oidc/client/app", {"refresh_token_ttl": "1h"})
    client = (await server.call("read", "ns1/identity/oidc/client/app")).data
    request = {"client_id": client["client_id"], "redirect_uri": CALLBACK, "scope": "openid", "response_type": "code"}

    async def exchange(grant_type, **params):
        params |= {"grant_type": grant_type, "client_secret": client["client_secret"]}
        return (await server.call("update", f"{PROVIDER}/token", request | params, "")).data

    code = (await server.call("update", f"{PROVIDER}/authorize", request, ada)).data["code"]
    tokens = await exchange("authorization_code", code=code)
    tokens = await exchange("refresh_token", refresh_token=tokens["refresh_token"])
    if revocation == "log out":
        await server.call("update", "ns1/auth/token/revoke-self", token=ada)
    else:
        (alias,) = (await server.call("list", "ns1/identity/entity-alias/id/")).data["keys"]
        await server.call("delete", f"ns1/identity/entity-alias/id/{alias}")
    assert (await exchange("refresh_token", refresh_token=tokens["refresh_token"]))["error"] == "invalid_grant"
