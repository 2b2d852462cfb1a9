"""RP-initiated logout: which requests are trusted, and where they may redirect."""

from urllib.parse import parse_qsl

import pytest
from caveau.tests.server.identity.oidc.conftest import CALLBACK, unverified_claims

LOGOUT, GOODBYE = "identity/oidc/provider/default/logout", "https://app/goodbye"
SETTINGS = {"key": "fast", "refresh_token_ttl": "720h", "id_token_ttl": 60, "post_logout_redirect_uris": GOODBYE}


@pytest.fixture
async def app(provider):
    await provider.add_login_alias(provider.id)
    await provider.register("wiki", client_id="wiki", **SETTINGS)
    return provider


async def log_out(app, operation="read", **params):
    """Call the logout endpoint, and return the query with which it redirects to the UI."""
    response = await app.server.call(operation, LOGOUT, params, "")
    page, _, query = response.headers["Location"].partition("?")
    assert response.status == 303
    assert page.endswith(f"/ui/vault/{LOGOUT}")
    return dict(parse_qsl(query))


async def check(app, token, **params):
    return (await app.server.call("update", f"{LOGOUT}/check", params, token)).data


@pytest.mark.parametrize("operation", ["read", "update"])
async def test_an_expired_hint_revokes_the_tokens_of_its_client_and_session(app, operation):
    other_session = await app.server.token_of(app.id)
    tokens, kept = await app.tokens(), await app.tokens(token=other_session)
    wiki = app.client
    await app.register("chat", **SETTINGS)
    chat = await app.tokens()
    app.server.clock.advance(120)
    query = await log_out(app, operation, id_token_hint=tokens["id_token"], post_logout_redirect_uri=GOODBYE, state="s")
    sid = unverified_claims(tokens["id_token"])["sid"]
    assert query == {"client_id": "wiki", "post_logout_redirect_uri": GOODBYE, "state": "s", "sid": sid}
    assert "error" not in await app.refresh(chat)
    app.client = wiki
    assert (await app.refresh(tokens))["error"] == "invalid_grant"
    assert "error" not in await app.refresh(kept)

    assert await check(app, app.ada, **query) == {"current_session": True, "logged_in": True, "redirect_allowed": True}
    assert not (await check(app, other_session, **query))["current_session"]
    assert await check(app, "", **query) == {"current_session": False, "logged_in": False, "redirect_allowed": True}


async def test_an_invalid_hint_revokes_nothing_and_prevents_the_redirect(app):
    tokens = await app.tokens()
    await app.server.write("oidc/provider/other", allowed_client_ids="*")
    foreign = (await app.exchange(await app.code(provider="other"), provider="other")).data["id_token"]
    tampered = tokens["id_token"].rpartition(".")[0] + "." + foreign.rpartition(".")[2]
    for hint, client_id in (("x", "wiki"), (tampered, "wiki"), (foreign, "wiki"), (tokens["id_token"], "chat")):
        query = await log_out(app, id_token_hint=hint, client_id=client_id, post_logout_redirect_uri=GOODBYE)
        assert query == {"error": "invalid_id_token_hint"}
    assert "error" not in await app.refresh(tokens)


async def test_without_a_hint_nothing_identifies_the_session(app):
    query = await log_out(app, client_id="wiki", post_logout_redirect_uri=GOODBYE, sid="chosen")
    assert "sid" not in query
    assert await check(app, app.ada, **query) == {"current_session": False, "logged_in": True, "redirect_allowed": True}


async def test_only_registered_logout_uris_are_allowed(app):
    for client_id, uri in (("wiki", CALLBACK), ("wiki", GOODBYE + "/"), ("wiki", ""), ("", GOODBYE), ("x", GOODBYE)):
        assert not (await check(app, app.ada, client_id=client_id, post_logout_redirect_uri=uri))["redirect_allowed"]
