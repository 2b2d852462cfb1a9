"""The OIDC token and userinfo endpoints."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.identity.oidc.signing import half_hash
from caveau.tests.server.identity.oidc.conftest import CALLBACK, CHALLENGE, VERIFIER, unverified_claims
from caveau.tests.server.offline.adoption.old_tokens import batch
from caveau.tests.support.adopting import adopt

SCOPE = '{"mail": {{identity.entity.metadata.mail}}, "in": {{identity.entity.groups.names}}}'


async def token_error(awaitable, status=400):
    response = await awaitable
    assert response.status == status
    assert response.headers["Cache-Control"] == "no-store"
    return response.data["error"]


async def test_a_code_is_exchanged_for_an_id_token_and_an_access_token(provider):
    server = provider.server
    await server.write("oidc/scope/profile", template=SCOPE)
    await server.write("oidc/provider/default", scopes_supported="profile")
    await server.write("oidc/client/app", id_token_ttl="30m", access_token_ttl="1h")
    server.clock.advance(10)
    code = await provider.code(scope="openid profile unknown", nonce="n", max_age=100)
    response = await provider.exchange(code)
    tokens = response.data
    assert (tokens["token_type"], tokens["expires_in"]) == ("Bearer", 3600)
    assert (response.headers["Cache-Control"], response.headers["Pragma"]) == ("no-store", "no-cache")
    now = int(server.clock.time())
    assert unverified_claims(tokens["id_token"]) == {
        "iss": f"{server.core.config.api_addr}/v1/identity/oidc/provider/default",
        "namespace": "root",
        "sub": provider.id,
        "aud": provider.client["client_id"],
        "iat": now,
        "exp": now + 1800,
        "auth_time": now - 10,
        "nonce": "n",
        "at_hash": half_hash("ES256", tokens["access_token"]),
        "c_hash": half_hash("ES256", code),
        "mail": "ada@example.com",
        "in": ["dev"],
    }
    info = await provider.userinfo(tokens["access_token"])
    assert info.data == {"sub": provider.id, "mail": "ada@example.com", "in": ["dev"]}


async def test_scopes_that_the_provider_does_not_offer_are_left_out(provider):
    await provider.server.write("oidc/scope/profile", template=SCOPE)
    tokens = (await provider.exchange(await provider.code(scope="openid profile"))).data
    assert "mail" not in unverified_claims(tokens["id_token"])
    assert (await provider.userinfo(tokens["access_token"])).data == {"sub": provider.id}


async def test_userinfo_omits_the_claims_of_a_scope_removed_from_the_provider(provider):
    server = provider.server
    await server.write("oidc/scope/profile", template=SCOPE)
    await server.write("oidc/provider/default", scopes_supported="profile")
    access = (await provider.exchange(await provider.code(scope="openid profile"))).data["access_token"]
    assert (await provider.userinfo(access)).data["mail"]
    await server.write("oidc/provider/default", scopes_supported="")
    assert (await provider.userinfo(access)).data == {"sub": provider.id}


async def test_without_nonce_and_max_age_the_token_has_no_such_claims(provider):
    claims = unverified_claims((await provider.exchange(await provider.code())).data["id_token"])
    assert not {"nonce", "auth_time", "mail"} & claims.keys()


async def test_a_code_works_once_and_for_five_minutes(provider):
    code = await provider.code()
    assert (await provider.exchange(code)).data["id_token"]
    assert await token_error(provider.exchange(code)) == "invalid_grant"
    code = await provider.code()
    provider.server.clock.advance(299)
    assert (await provider.exchange(code)).data["id_token"]
    code = await provider.code()
    provider.server.clock.advance(300)
    assert await token_error(provider.exchange(code)) == "invalid_grant"


@pytest.mark.parametrize(
    "wrong",
    [
        {"redirect_uri": "https://evil/cb"}, {"redirect_uri": None}, {"code_verifier": "x" * 43},
        {"code_verifier": None}, {"provider": "p"},
    ],
)  # fmt: skip
async def test_a_failed_attempt_consumes_the_code(provider, wrong):
    await provider.server.write("oidc/provider/p", allowed_client_ids="*")
    code = await provider.code(code_challenge=CHALLENGE, code_challenge_method="S256")
    right = {"code_verifier": VERIFIER}
    assert await token_error(provider.exchange(code, **(right | wrong))) in ("invalid_grant", "invalid_request")
    assert await token_error(provider.exchange(code, **right)) == "invalid_grant"


async def test_a_code_is_bound_to_its_client(provider):
    code = await provider.code()
    await provider.register("other")
    assert await token_error(provider.exchange(code)) == "invalid_grant"


@pytest.mark.parametrize(("challenge", "method"), [(CHALLENGE, "S256"), (VERIFIER, "plain"), (VERIFIER, None)])
async def test_the_pkce_verifier_is_checked(provider, challenge, method):
    code = await provider.code(code_challenge=challenge, code_challenge_method=method)
    assert (await provider.exchange(code, code_verifier=VERIFIER)).data["id_token"]
    code = await provider.code(code_challenge=challenge, code_challenge_method=method)
    assert await token_error(provider.exchange(code, code_verifier=VERIFIER[:-1] + "w")) == "invalid_grant"


async def test_a_verifier_is_rejected_if_the_challenge_was_stripped_from_the_request(provider):
    assert await token_error(provider.exchange(await provider.code(), code_verifier=VERIFIER)) == "invalid_request"


async def test_a_token_request_needs_a_code(provider):
    assert await token_error(provider.exchange("")) == "invalid_request"


async def test_a_token_request_needs_a_provider_and_a_known_grant_type(provider):
    code = await provider.code()
    assert await token_error(provider.exchange(code, provider="missing")) == "invalid_request"
    assert await token_error(provider.exchange(code, grant_type="password")) == "unsupported_grant_type"


@pytest.mark.parametrize("path", ["oidc/provider/default", "oidc/key/fast"])
async def test_the_provider_and_the_key_must_still_allow_the_client(provider, path):
    code = await provider.code()
    await provider.server.write(path, allowed_client_ids="other")
    assert await token_error(provider.exchange(code), 401) == "invalid_client"
    await provider.server.write(path, allowed_client_ids=provider.client["client_id"])
    assert "id_token" in (await provider.exchange(code)).data


async def test_a_client_whose_key_is_lost_gets_no_tokens(provider):
    code = await provider.code()
    (key,) = [key for key in await provider.server.keys_stored() if key.endswith("/oidc/key/fast")]
    await provider.server.tenant.store.remove(key)
    assert await token_error(provider.exchange(code), 401) == "invalid_client"


async def test_an_access_token_is_labelled_and_limited_by_the_maximum_ttl_of_the_mount(provider):
    await provider.server.call("update", "sys/mounts/identity/tune", {"max_lease_ttl": 600})
    token = (await provider.tokens())["access_token"]
    entry = (await provider.server.call("update", "auth/token/lookup", {"token": token})).data
    assert (entry["creation_ttl"], entry["meta"]["oidc_token_type"]) == (600, "access token")


async def test_the_access_token_of_a_token_in_its_last_second_expires(provider):
    token = await provider.server.token_of(provider.id, type_="batch")
    provider.server.clock.advance(3599.5)
    assert (await provider.tokens(token=token))["expires_in"] == 1


async def test_a_confidential_client_must_present_its_secret(provider):
    id_, secret = provider.client["client_id"], provider.client["client_secret"]
    code = await provider.code()
    no_credentials = {"client_id": None, "client_secret": None}
    for attempt in (
        {"client_secret": "x"}, {"client_secret": None}, {"client_id": "nobody"},
        no_credentials | {"basic": f"{id_}:x"}, no_credentials | {"basic": f"{id_}"}, {"basic": f"{id_}:x"},
    ):  # fmt: skip
        response = await provider.exchange(code, **attempt)
        assert (response.status, response.data["error"]) == (401, "invalid_client")
        assert response.headers["WWW-Authenticate"] == "Basic"
    assert await token_error(provider.exchange(code, **no_credentials)) == "invalid_request"
    assert (await provider.exchange(code, **no_credentials, basic=f"{id_}:{secret}")).data["id_token"]


async def test_a_public_client_has_no_secret_and_gets_tokens_by_its_verifier(provider):
    await provider.register("spa", client_type="public")
    code = await provider.code(code_challenge=CHALLENGE, code_challenge_method="S256")
    assert (await provider.exchange(code, client_secret=None, code_verifier=VERIFIER)).data["id_token"]


async def test_a_code_is_useless_after_its_user_lost_access(provider):
    server = provider.server
    await server.write("oidc/assignment/a", entity_ids=[provider.id])
    await server.write("oidc/client/app", assignments="a")
    code = await provider.code()
    await server.write("oidc/assignment/a", entity_ids=[])
    assert await token_error(provider.exchange(code)) == "invalid_request"
    await server.write("oidc/assignment/a", entity_ids=[provider.id])
    code = await provider.code()
    await server.write(f"entity/id/{provider.id}", disabled=True)
    assert await token_error(provider.exchange(code)) == "invalid_request"


async def test_an_access_token_is_valid_only_for_userinfo_of_its_provider(provider):
    server = provider.server
    await server.policy("much", 'path "*" { capabilities = ["read", "update", "list", "sudo"] }')
    await server.write(f"entity/id/{provider.id}", policies=["much"])
    await server.write("oidc/provider/p", allowed_client_ids="*")
    access = (await provider.exchange(await provider.code())).data["access_token"]
    assert (await provider.userinfo(access)).data == {"sub": provider.id}
    assert await userinfo_error(provider.userinfo(access, "p")) == "invalid_token"
    for op, path in (("read", "auth/token/lookup-self"), ("read", "sys/mounts"), ("list", "kv-v1/")):
        with pytest.raises(PermissionDenied):
            await server.call(op, path, token=access)
    assert (await server.call("update", "sys/capabilities", {"token": access, "paths": ["sys/mounts"]})).data[
        "sys/mounts"
    ] == ["deny"]


async def userinfo_error(awaitable, status=401):
    response = await awaitable
    assert response.status == status
    assert ("WWW-Authenticate" in response.headers) is (status == 401)
    return response.data["error"]


async def test_userinfo_requires_a_valid_bearer_access_token(provider):
    server = provider.server
    await server.write("oidc/client/app", access_token_ttl="1m")
    access = (await provider.exchange(await provider.code())).data["access_token"]
    for other in ("", "hvb.x", access[:-4], server.root, provider.ada):
        assert await userinfo_error(provider.userinfo(other)) == "invalid_token"
    assert await userinfo_error(provider.userinfo(access, **{"X-Vault-Token": access})) == "invalid_token"
    batch = await server.token_of(provider.id, "default", type_="batch")
    assert "malformed" in (await provider.userinfo(batch)).data["error_description"]
    provider.server.clock.advance(59)
    assert (await provider.userinfo(access)).data == {"sub": provider.id}
    provider.server.clock.advance(1)
    assert await userinfo_error(provider.userinfo(access)) == "invalid_token"


async def test_a_client_created_token_is_not_accepted_as_an_access_token(provider):
    server = provider.server
    meta = {"oidc_token_type": "access token", "client_id": provider.client["client_id"], "entity_id": provider.id,
            "scopes": ""}  # fmt: skip
    forged = await server.token(["default"], type="batch", meta=meta)
    assert await userinfo_error(provider.userinfo(forged)) == "invalid_token"


async def test_userinfo_is_denied_once_the_user_loses_access(provider):
    server = provider.server
    await server.write("oidc/assignment/a", entity_ids=[provider.id])
    await server.write("oidc/client/app", assignments="a")
    access = (await provider.exchange(await provider.code())).data["access_token"]
    assert (await provider.userinfo(access)).data == {"sub": provider.id}
    await server.write("oidc/assignment/a", entity_ids=[])
    assert await userinfo_error(provider.userinfo(access), 403) == "access_denied"
    await server.write("oidc/client/app", assignments="allow_all")
    await server.write("oidc/provider/default", allowed_client_ids="someone")
    assert await userinfo_error(provider.userinfo(access), 403) == "access_denied"
    await server.write("oidc/provider/default", allowed_client_ids="*")
    await server.write(f"entity/id/{provider.id}", disabled=True)
    assert await userinfo_error(provider.userinfo(access)) == "invalid_token"
    await server.write(f"entity/id/{provider.id}", disabled=False)
    await server.call("delete", "identity/oidc/client/app")
    assert await userinfo_error(provider.userinfo(access), 403) == "access_denied"


async def test_scopes_that_set_the_same_claim_cannot_be_requested_together(provider):
    server = provider.server
    for name in ("one", "two"):
        await server.write(f"oidc/scope/{name}", template='{"x": {{identity.entity.name}}}')
    response = await server.call("update", "identity/oidc/provider/default", {"scopes_supported": "one,two"})
    assert 'conflict "x" in scopes "one", "two"' in response.warnings[0]
    assert (await provider.exchange(await provider.code(scope="openid one one"))).data["id_token"]
    assert await token_error(provider.exchange(await provider.code(scope="openid one two"))) == "invalid_request"


async def test_client_credentials_grant(provider):
    client = await provider.register("job", client_credentials=True, authorization_code=False, access_token_ttl="5m")
    params = {"grant_type": "client_credentials", "scope": "openid", "redirect_uri": None}
    data = (await provider.exchange("", **params)).data
    claims = unverified_claims(data["access_token"])
    assert (claims["sub"], claims["aud"]) == (client["client_id"],) * 2
    assert claims["exp"] - claims["iat"] == data["expires_in"] == 300
    assert await userinfo_error(provider.userinfo(data["access_token"])) == "invalid_token"
    assert (await provider.authorize()).data["error"] == "unauthorized_client"
    await provider.register("app2")
    assert await token_error(provider.exchange("", **params)) == "invalid_grant"


async def test_the_secret_is_in_no_error_and_no_list(provider):
    secret = provider.client["client_secret"]
    listed = (await provider.server.call("list", "identity/oidc/client")).data
    response = await provider.exchange("x", client_secret=secret, redirect_uri=CALLBACK)
    assert secret not in f"{listed}{response.data}"


async def test_a_code_works_only_once_even_for_simultaneous_requests(provider):
    code = await provider.code()
    responses = await asyncio.gather(*(provider.exchange(code) for _ in range(4)))
    assert sorted(response.status for response in responses) == [0, 400, 400, 400]


async def test_a_migrated_access_token_is_still_valid_for_userinfo(provider):
    await adopt(provider.server, {})
    text = batch(
        f4=[], f5="oidc/provider/default/token", f6={1: "oidc_token_type", 2: "access token"}, f14=provider.id,
        f19=[{1: "client_id", 2: provider.client["client_id"]}, {1: "scopes", 2: ""}], f20="path ...", f21=1,
    )  # fmt: skip
    assert (await provider.userinfo(text)).data == {"sub": provider.id}
    with pytest.raises(PermissionDenied):
        await provider.server.call("read", f"identity/entity/id/{provider.id}", token=text)


@pytest.mark.advisory("GHSA-q824-44ff-f5j5")
async def test_a_public_client_cannot_use_the_client_credentials_grant(provider):
    with pytest.raises(InvalidRequest, match="client_credentials"):
        await provider.register("job", client_type="public", client_credentials=True)
    await provider.register("job", client_type="public")
    with pytest.raises(InvalidRequest, match="client_credentials"):
        await provider.register("job", client_credentials=True)
    grant = provider.exchange("", grant_type="client_credentials", scope="openid", redirect_uri=None)
    assert await token_error(grant) == "invalid_grant"
