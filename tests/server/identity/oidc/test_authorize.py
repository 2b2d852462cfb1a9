"""Which users get an authorization code for which client. The comparison tests with OpenBao cover the error format."""

import pytest
from caveau.common.formats.redirect_uris import is_allowed_redirect
from caveau.tests.server.identity.oidc.conftest import CALLBACK, CHALLENGE


async def authorize_error(app, **params):
    response = await app.authorize(**params)
    assert response.status == 400
    return response.data["error"]


async def test_only_assigned_entities_and_groups_get_codes(provider):
    server = provider.server
    await provider.register("other", assignments=[])
    assert await authorize_error(provider) == "access_denied"
    await server.write("oidc/assignment/a", entity_ids=["someone"])
    await server.write("oidc/client/other", assignments=["a"])
    assert await authorize_error(provider) == "access_denied"
    await server.write("oidc/assignment/a", entity_ids=["someone", provider.id])
    assert await provider.code()
    await server.write("oidc/assignment/a", entity_ids=[], group_ids=[provider.group])
    assert await provider.code()
    outer = await server.group("outer", member_group_ids=[provider.group])
    await server.write("oidc/assignment/a", group_ids=[outer])
    assert await provider.code()
    await server.write("group/id/" + outer, member_group_ids=[])
    assert await authorize_error(provider) == "access_denied"
    assert await authorize_error(provider, token=server.root) == "access_denied"  # The root token has no entity.


async def test_a_provider_serves_only_allowed_clients(provider):
    await provider.server.write("oidc/provider/p", allowed_client_ids="someone")
    assert await authorize_error(provider, provider="p") == "unauthorized_client"
    await provider.server.write("oidc/provider/p", allowed_client_ids=["someone", provider.client["client_id"]])
    assert await provider.code(provider="p")


async def test_a_public_client_needs_pkce(provider):
    await provider.register("spa", client_type="public")
    assert "client_secret" not in provider.client
    assert await authorize_error(provider) == "invalid_request"
    assert await provider.code(code_challenge=CHALLENGE, code_challenge_method="S256")
    assert await authorize_error(provider, code_challenge=CHALLENGE, code_challenge_method="none") == "invalid_request"
    for bad in ("a" * 42, "a" * 129, "a" * 42 + "+"):
        assert await authorize_error(provider, code_challenge=bad) == "invalid_request"


async def test_max_age_requires_a_new_login(provider):
    provider.server.clock.advance(60)
    assert await provider.code(max_age=60)
    assert await authorize_error(provider, max_age=59) == "max_age_violation"
    assert await authorize_error(provider, max_age=0) == "max_age_violation"
    assert await authorize_error(provider, max_age=-1) == "invalid_request"


@pytest.mark.parametrize(
    "uri",
    [
        "https://app/cb", "http://127.0.0.1:8000/cb", "http://127.0.0.1:9/cb", "http://127.0.0.1/cb",
        "http://[::1]:5/cb", "http://localhost:77/cb?x=1",
    ],
)  # fmt: skip
def test_redirect_uris_that_are_registered(uri):
    registered = ("https://app/cb", "http://127.0.0.1:8000/cb", "http://[::1]/cb", "http://localhost/cb?x=1")
    assert is_allowed_redirect(uri, registered)


@pytest.mark.parametrize(
    "uri",
    [
        "https://app/cb/", "https://app/cb?x=1", "https://app:444/cb", "https://app.evil/cb", "http://app/cb", "",
        "https://app/CB", "https://127.0.0.1:9/cb", "http://127.0.0.1:9/cb2", "http://127.0.0.2:9/cb",
        "http://127.0.0.1:9@evil/cb", "http://user@127.0.0.1:9/cb", "http://127.0.0.1:x/cb", "http://localhost:9/cb",
        "http://127.0.0.1:9/cb#x", "http://[::1:9/cb", "http://127.0.0.1.evil/cb",
    ],
)  # fmt: skip
def test_unregistered_redirect_uris_are_rejected(uri):
    assert not is_allowed_redirect(uri, ("https://app/cb", "http://127.0.0.1:8000/cb"))


async def test_codes_are_not_stored_in_plaintext_and_unused_ones_expire(provider):
    code = await provider.code()
    stored = await provider.server.plain()
    assert code not in str(stored)
    assert [key for key in stored if "oidc/code/" in key]
    provider.server.clock.advance(300)
    await provider.server.reap()
    assert not [key for key in await provider.server.plain() if "oidc" in key and "code" in key]


async def test_an_unknown_redirect_uri_or_client_is_rejected(provider):
    assert await authorize_error(provider, redirect_uri=CALLBACK + "/x") == "invalid_redirect_uri"
    assert await authorize_error(provider, client_id="nobody") == "invalid_client_id"
