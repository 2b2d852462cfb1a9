"""The server enforces ``prompt`` and ``max_age``, whatever the UI does."""

import pytest
from caveau.tests.server.identity.accounts import allow
from caveau.tests.server.identity.oidc.conftest import CALLBACK, unverified_claims


async def check(app, **params):
    request = {"response_type": "code", "client_id": app.client["client_id"], "redirect_uri": CALLBACK}
    request |= {"scope": "openid", "state": "s"} | params
    return (await app.server.call("update", "identity/oidc/provider/default/authorize/check", request, "")).data


async def error_of(app, **params):
    return (await app.authorize(**params)).data.get("error")


async def test_only_a_valid_request_learns_the_name_of_the_client(provider):
    (name,) = (await provider.server.call("list", "identity/oidc/client")).data["keys"]
    assert (await check(provider))["client_name"] == name
    for invalid in ({"client_id": "unknown"}, {"redirect_uri": "https://other.example.com/"}):
        assert "client_name" not in await check(provider, **invalid)


@pytest.mark.parametrize(
    ("parameters", "error"), [({"prompt": "login"}, "login_required"), ({"max_age": 0}, "max_age_violation")]
)
async def test_only_a_login_after_the_request_is_accepted(provider, parameters, error):
    challenge = (await check(provider))["login_challenge"]
    assert await error_of(provider, **parameters) == error
    assert await error_of(provider, **parameters, login_challenge=challenge) == error
    provider.server.clock.advance(1)
    provider.ada = await provider.server.token_of(provider.id)
    provider.server.clock.advance(5)
    assert await error_of(provider, **parameters, login_challenge=challenge) is None
    assert await error_of(provider, **parameters, login_challenge=challenge, state="another request") == error
    for forged in ("1." + challenge.partition(".")[2], "1", "é", "9" * 5000):
        assert await error_of(provider, **parameters, login_challenge=forged) == error
    provider.server.clock.advance(600)
    assert await error_of(provider, **parameters, login_challenge=challenge) == error


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_a_child_token_is_not_a_new_login(provider, token_type):
    server = provider.server
    await server.policy("parent", allow("auth/token/create"))
    parent, login_time = await server.token_of(provider.id, "default", "parent"), int(server.clock.time())
    challenge = (await check(provider))["login_challenge"]
    server.clock.advance(100)
    provider.ada = await server.token(["default"], by=parent, type=token_type)
    assert await error_of(provider, prompt="login", login_challenge=challenge) == "login_required"
    assert await error_of(provider, max_age=99) == "max_age_violation"
    assert unverified_claims((await provider.tokens(max_age=100))["id_token"])["auth_time"] == login_time


async def test_prompt_none_never_leads_to_an_interaction(provider):
    hint = (await provider.tokens(prompt="none"))["id_token"]
    provider.server.clock.advance(10)
    assert await error_of(provider, prompt="none", id_token_hint=hint) is None
    assert await error_of(provider, prompt="none", max_age=5) == "login_required"
    assert await error_of(provider, prompt="none login") == "invalid_request"
    bob = await provider.server.token_of(await provider.server.entity("bob"))
    assert await error_of(provider, prompt="none", id_token_hint=hint, token=bob) == "login_required"


async def test_consent_and_account_selection_must_be_confirmed(provider):
    assert await error_of(provider, prompt="consent") == "consent_required"
    assert await error_of(provider, prompt="select_account") == "account_selection_required"
    assert await error_of(provider, prompt="consent select_account", confirmed=True) is None
    assert await error_of(provider, prompt="consent login", confirmed=True) == "login_required"
    assert await error_of(provider, prompt="unknown") is None


async def test_the_redirect_uri_is_verified_without_a_token(provider):
    assert (await check(provider, redirect_uri="https://other/cb"))["error"] == "invalid_redirect_uri"
    assert (await check(provider, client_id="nobody"))["error"] == "invalid_client_id"


async def test_an_error_response_names_the_issuer(provider):
    await provider.register("wiki", standard_scopes=True)
    issuer = (await provider.authorize()).data["iss"]
    denied = (await provider.authorize(prompt="consent")).data
    assert (denied["error"], denied["iss"]) == ("consent_required", issuer)
    invalid = await check(provider, scope="profile")
    assert (invalid["error"], invalid["iss"]) == ("invalid_request", issuer)
    assert (await check(provider))["iss"] == issuer  # The UI needs it if the user cancels.


@pytest.mark.advisory("GHSA-2cjw-94fw-wqjx")
async def test_prompt_none_redirects_only_to_a_registered_uri(provider):
    assert "error" not in await check(provider, prompt="none")
    assert (await check(provider, prompt="none", redirect_uri="https://other/cb"))["error"] == "invalid_redirect_uri"
