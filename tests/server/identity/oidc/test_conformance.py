"""The requirements of the authorization code flow, by specification and section.

"Core", "Discovery" and "Logout" are the OpenID Connect specifications. Other files cover PKCE (test_token.py), prompt
and max_age (test_prompt.py), refresh tokens (test_refresh.py), and the web UI (tests/clients/test_login_responses.py).
"""

import json
from dataclasses import replace
from urllib.parse import parse_qsl

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.identity.oidc.conftest import CALLBACK, CHALLENGE, VERIFIER, unverified_claims
from caveau.tests.server.overhttp import serving

PROVIDER = "identity/oidc/provider/default"
FORM = "application/x-www-form-urlencoded"
ALLOW_ORIGIN = "access-control-allow-origin"


async def discovery(provider):
    return (await provider.server.call("read", f"{PROVIDER}/.well-known/openid-configuration", token="")).data


async def error_of(provider, **params):
    return (await provider.authorize(**params)).data.get("error")


@pytest.fixture
async def http(provider):
    provider.server.core.config = replace(provider.server.core.config, ui=True)
    async with serving(provider.server) as client:
        yield client


# Discovery, section 3: the document describes what the provider does


async def test_the_listed_response_modes_are_accepted_and_unsupported_ones_are_rejected(provider):
    modes = (await discovery(provider))["response_modes_supported"]
    assert list(modes) == ["query", "fragment", "form_post"]
    assert [await error_of(provider, response_mode=mode) for mode in modes] == [None] * 3
    for mode in ("web_message", "jwt", "query.jwt"):
        assert await error_of(provider, response_mode=mode) == "invalid_request"


async def test_the_listed_claims_are_those_of_an_id_token_with_every_scope(provider):
    await provider.server.write("oidc/scope/team", template='{"team": "blue"}')
    await provider.server.write("oidc/provider/default", scopes_supported="team")
    await provider.server.write(f"entity/id/{provider.id}", metadata={"email": "ada@example.com"})
    await provider.register(standard_scopes=True)
    document = await discovery(provider)
    tokens = await provider.tokens(scope=" ".join(document["scopes_supported"]), nonce="n")
    assert sorted(unverified_claims(tokens["id_token"])) == document["claims_supported"]


# RFC 9207: authorization responses name the issuer


async def test_successes_and_errors_name_the_issuer(provider):
    document = await discovery(provider)
    assert document["authorization_response_iss_parameter_supported"] is True
    for params in ({}, {"response_type": "token"}):
        response = (await provider.authorize(**params)).data
        assert (response["iss"], response["state"]) == (document["issuer"], "s")


# Core, sections 3.1.2 and 15.1: the authorization request


async def test_a_posted_request_reaches_the_login_page(http):
    page = f"/ui/vault/{PROVIDER}/authorize"
    response = await http.request("POST", page, b"scope=openid+email&state=%26#\r\nx: y", "", content_type=FORM)
    assert response.status == 303
    assert parse_qsl(response.headers["location"][1:]) == [("scope", "openid email"), ("state", "&#\r\nx: y")]
    assert (await http.request("POST", page, b"state=" + b"s" * 7000, "", content_type=FORM)).status == 400


async def test_only_pages_that_return_to_an_application_may_submit_a_form(http):
    pages = (f"/ui/vault/{PROVIDER}/authorize", "/ui/vault/auth/sso/oidc/callback", "/ui/")
    policies = [(await http.request("GET", page)).headers["content-security-policy"] for page in pages]
    assert ["form-action 'none'" in policy for policy in policies] == [False, False, True]


async def test_preferences_and_unknown_parameters_cause_no_error(provider):
    preferences = {"display": "popup", "ui_locales": "fr", "claims_locales": "fr", "acr_values": "2", "login_hint": "a"}
    assert "id_token" in await provider.tokens(**preferences, unknown=["a", "b"])
    assert "id_token" in await provider.tokens(**{name: ["a", "b"] for name in preferences}, scope=["email", "openid"])
    for value in ("undefined", "{}"):
        assert "id_token" in await provider.tokens(id_token_hint=value, response_mode=value, registration=value)
    assert await error_of(provider, id_token_hint="undefined", prompt="none") == "login_required"


@pytest.mark.parametrize("name", ["request", "request_uri"])
async def test_unsupported_parameters_are_rejected(provider, name):
    assert await error_of(provider, **{name: "x"}) == f"{name}_not_supported"


async def test_a_repeated_parameter_is_rejected(provider):
    with pytest.raises(InvalidRequest, match="state"):
        await provider.authorize(state=["a", "b"])


async def test_a_client_without_the_code_flow_is_unauthorized(provider):
    await provider.register(authorization_code=False)
    assert await error_of(provider) == "unauthorized_client"


async def test_only_the_user_in_the_hint_can_log_in(provider):
    hint = (await provider.tokens())["id_token"]
    assert await error_of(provider, id_token_hint=hint) is None
    bob = await provider.server.entity("bob")
    assert await error_of(provider, id_token_hint=hint, token=await provider.server.token_of(bob)) == "login_required"

    request = {"response_type": "code", "client_id": provider.client["client_id"], "redirect_uri": CALLBACK}
    request |= {"scope": "openid", "state": "s"}
    challenge = (await provider.server.call("update", f"{PROVIDER}/authorize/check", request, "")).data
    provider.server.clock.advance(1)
    again = {"token": await provider.server.token_of(bob), "login_challenge": challenge["login_challenge"]}
    assert await error_of(provider, id_token_hint=hint, **again) == "access_denied"


# Core, section 5.5: the claims parameter


@pytest.mark.parametrize(
    ("claims", "error"),
    [
        ({"id_token": {"email": None, "acr": {"values": ["gold"]}}, "userinfo": {"name": {"essential": True}}}, None),
        ({"id_token": []}, None),
        ({"id_token": {"acr": {"essential": True}}}, None),
        ({"id_token": {"acr": {"essential": True, "values": ["gold"]}}}, "unmet_authentication_requirements"),
        ({"id_token": {"sub": {"value": "someone else"}}}, "login_required"),
        ({"id_token": {"sub": {"values": ["someone", "else"]}}}, "login_required"),
        ({"id_token": {"sub": "someone else"}}, "login_required"),
        ({"id_token": {"x" * 9000: None}}, "invalid_request"),
        ("{", None),
    ],
)
async def test_a_requirement_that_cannot_be_met_fails_the_login(provider, claims, error):
    assert await error_of(provider, claims=claims if isinstance(claims, str) else json.dumps(claims)) == error


async def test_claims_can_be_an_object_that_accepts_several_subjects(provider):
    assert await error_of(provider, claims={"id_token": {"sub": {"values": ["someone", provider.id]}}}) is None
    own = provider.id
    for sub in ({"values": []}, {"values": [None]}, {"value": "x", "values": [own]}, {"value": own, "values": ["x"]}):
        assert await error_of(provider, claims={"id_token": {"sub": sub}}) == "login_required"


async def test_the_subject_and_the_login_time_can_be_requested(provider):
    claims = {"id_token": {"sub": {"value": provider.id}, "auth_time": {"essential": True}}}
    assert "auth_time" in unverified_claims((await provider.tokens(claims=json.dumps(claims)))["id_token"])


# RFC 6749, section 2.3: the client authenticates with one method


@pytest.mark.parametrize("name", ["client_id", "client_secret"])
async def test_only_the_credentials_in_the_header_count(provider, name):
    code, client_id = await provider.code(), provider.client["client_id"]
    assert (await provider.exchange(code, basic=f"{client_id}:wrong")).data["error"] == "invalid_client"
    basic = f"{client_id}:{provider.client['client_secret']}"
    assert "id_token" in (await provider.exchange(code, basic=basic, **{name: "other"})).data


# RFC 6749, section 4.1.2: a reused code revokes its tokens


@pytest.mark.parametrize("refresh_token_ttl", [0, "720h"])
@pytest.mark.parametrize("delay", [0, 3600])
async def test_a_reused_code_revokes_only_the_tokens_of_that_login(provider, refresh_token_ttl, delay):
    await provider.add_login_alias(provider.id)
    await provider.register(refresh_token_ttl=refresh_token_ttl)
    code, kept = await provider.code(code_challenge=CHALLENGE, code_challenge_method="S256"), await provider.tokens()
    tokens = (await provider.exchange(code, code_verifier=VERIFIER)).data
    provider.server.clock.advance(delay)

    # Somebody who has only seen the code can neither revoke the tokens nor prevent their revocation.
    assert (await provider.exchange(code, code_verifier="x" * 43)).data["error"] == "invalid_grant"
    assert (await provider.userinfo(tokens["access_token"])).data == {"sub": provider.id}

    assert (await provider.exchange(code, code_verifier=VERIFIER)).data["error"] == "invalid_grant"
    assert (await provider.userinfo(tokens["access_token"])).status == 401
    assert (await provider.userinfo(kept["access_token"])).data == {"sub": provider.id}
    if refresh_token_ttl:
        assert (await provider.refresh(tokens))["error"] == "invalid_grant"


async def test_a_used_code_is_stored_without_its_nonce(provider):
    nonce = "n" * 1000
    code = await provider.code(nonce=nonce)
    assert nonce in str(await provider.server.plain())
    assert unverified_claims((await provider.exchange(code)).data["id_token"])["nonce"] == nonce
    assert nonce not in str(await provider.server.plain())


@pytest.mark.parametrize("has_refresh_token", [True, False])
async def test_a_used_code_is_kept_as_long_as_its_tokens(provider, has_refresh_token):
    async def used_codes():
        await provider.server.reap()
        return [json.loads(value) for value in (await provider.server.plain()).values() if b'"is_used"' in value]

    await provider.add_login_alias(provider.id)
    await provider.register(refresh_token_ttl="720h")
    await provider.server.policy("tokens", 'path "auth/token/create" { capabilities = ["update"] }')
    child = (await provider.server.call("update", "auth/token/create", {}, provider.ada)).auth["client_token"]
    tokens = await provider.tokens(token=provider.ada if has_refresh_token else child, nonce="n")
    (used,) = await used_codes()
    assert (bool(used.get("grant_name")), used.get("source?", ""), used.get("nonce", "")) == (has_refresh_token, "", "")
    provider.server.clock.advance(tokens["expires_in"] + 1)
    assert len(await used_codes()) == has_refresh_token


# Logout, section 2: an expired ID token is a valid hint


async def test_a_hint_outlives_the_publication_of_its_key_by_a_hundred_rotations(provider):
    hint = (await provider.tokens())["id_token"]

    async def is_accepted_after(rotations):
        for _ in range(rotations):
            await provider.server.write("oidc/key/fast/rotate", verification_ttl=0)
        response = await provider.server.call("read", f"{PROVIDER}/logout", {"id_token_hint": hint}, "")
        return "error" not in response.headers["Location"]

    assert await is_accepted_after(101)
    assert len((await provider.server.call("read", f"{PROVIDER}/.well-known/keys", token="")).data["keys"]) == 2
    assert not await is_accepted_after(1)


# Core, section 5.3, and Discovery, section 4: applications that run in the browser


@pytest.mark.parametrize("configured", [False, True])
async def test_a_client_origin_may_call_only_the_endpoints_for_a_login(provider, http, configured):
    if configured:
        cors = {"allowed_origins": "https://tool", "allow_credentials": True}
        await provider.server.call("update", "sys/config/cors", cors)
    for endpoint in (".well-known/openid-configuration", ".well-known/keys", "token", "userinfo"):
        path = f"/v1/{PROVIDER}/{endpoint}"
        preflight = await http.request("OPTIONS", path, origin="https://app", access_control_request_method="POST")
        assert (preflight.status, preflight.headers[ALLOW_ORIGIN]) == (200, "https://app")
        response = await http.request("GET", path, token="", origin="https://app")
        assert response.headers[ALLOW_ORIGIN] == "https://app"
        assert "access-control-allow-credentials" not in response.headers
    for path in (PROVIDER, f"{PROVIDER}/authorize", f"{PROVIDER}/token/x", f"secret/{PROVIDER}/token", "sys/health"):
        assert ALLOW_ORIGIN not in (await http.request("GET", f"/v1/{path}", origin="https://app")).headers


async def test_only_the_origins_of_the_providers_own_clients_are_allowed(provider, http):
    async def allows(origin, path=PROVIDER):
        return ALLOW_ORIGIN in (await http.request("GET", f"/v1/{path}/userinfo", token="", origin=origin)).headers

    await provider.register(
        redirect_uris=["https://App:443/cb", "http://localhost/cb", "https://user@host/", "app:/cb"]
    )
    assert [await allows(origin) for origin in ("https://app", "http://localhost:5173")] == [True, True]
    for origin in ("http://app", "https://app:8443", "https://app.example", "https://user", "null"):
        assert not await allows(origin)
    await provider.server.write("oidc/provider/other", allowed_client_ids="someone")
    await provider.server.call("update", "sys/namespaces/team")
    for path in ("identity/oidc/provider/other", "identity/oidc/provider/none", f"team/{PROVIDER}"):
        assert not await allows("https://app", path)
    await provider.server.call("update", "team/identity/oidc/client/app", {"redirect_uris": "https://team/cb"})
    assert (await allows("https://team", f"team/{PROVIDER}"), await allows("https://team")) == (True, False)


async def test_allowing_an_origin_locks_out_neither_the_web_ui_nor_an_applications_forms(provider, http):
    async def status(path, method="GET", **headers):
        return (await http.request(method, path, **headers)).status

    await provider.server.call("update", "sys/config/cors", {"allowed_origins": "https://tool"})
    assert await status("/v1/sys/health", origin="http://test") == 200
    assert await status("/v1/sys/health", origin="https://proxy", sec_fetch_site="same-origin") == 200
    assert await status("/v1/sys/health", origin="http://test", sec_fetch_site="cross-site") == 403
    assert await status("/v1/sys/health", origin="https://app", sec_fetch_mode="navigate") == 403
    for page in (f"/v1/{PROVIDER}/logout", f"/ui/vault/{PROVIDER}/authorize"):
        assert await status(page, "POST", origin="null", sec_fetch_mode="navigate") == 303
        assert await status(page, "POST", origin="null", sec_fetch_mode="cors") == 403
