"""``identity/self/applications`` lists exactly the web applications that the caller can log in to."""

import pytest
from caveau.common.errors import PermissionDenied

APP = [{"name": "app", "url": "https://app/"}]
AUTHORIZE = 'path "identity/oidc/provider/default/authorize"'


async def applications(provider, token=None):
    response = await provider.server.call("read", "identity/self/applications", token=token or provider.ada)
    return response.data["applications"]


async def test_the_list_follows_group_membership(provider):
    server = provider.server
    parent = await server.group("family", member_group_ids=[provider.group])
    await server.write("oidc/assignment/family", group_ids=[parent])
    await server.write("oidc/client/app", assignments="family")
    assert await applications(provider) == APP
    assert await applications(provider, await server.token_of(await server.entity("bob"), "default")) == []
    await server.write("group/name/dev", member_entity_ids=[])
    assert await applications(provider) == []


@pytest.mark.parametrize(
    ("path", "settings"),
    [
        ("client/app", {"assignments": []}),
        ("client/app", {"authorization_code": False, "client_credentials": True}),
        ("client/app", {"redirect_uris": [], "post_logout_redirect_uris": "https://app/"}),
        ("provider/default", {"allowed_client_ids": "other"}),
        ("key/fast", {"allowed_client_ids": "other"}),
    ],
)
async def test_an_application_whose_login_fails_is_not_listed(provider, path, settings):
    await provider.server.write(f"oidc/{path}", **settings)
    code = (await provider.authorize()).data.get("code", "none")
    assert "id_token" not in (await provider.exchange(code)).data
    assert await applications(provider) == []


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        (AUTHORIZE + ' { capabilities = ["deny"] }', []),
        (AUTHORIZE + ' { capabilities = ["update"]\n denied_parameters = { client_id = ["ID"] } }', []),
        (AUTHORIZE + ' { capabilities = ["read"] }', APP),
        ('path "identity/*" { capabilities = ["list"] }', APP),
    ],
)
async def test_policies_must_allow_the_login(provider, rule, expected):
    await provider.server.policy("tokens", rule.replace("ID", provider.client["client_id"]))
    assert await applications(provider) == expected


async def test_a_deny_rule_blocks_the_list(provider):
    await provider.server.policy("tokens", 'path "identity/self/applications" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await applications(provider)


async def test_a_token_without_an_entity_has_no_applications(provider):
    assert await provider.server.read("self/applications") == {"applications": []}


async def test_an_application_cannot_list_the_other_applications_of_its_user(provider):
    assert await applications(provider, (await provider.tokens())["access_token"]) == []


@pytest.mark.parametrize(
    ("redirects", "after_logout", "url"),
    [
        ("https://nas/wiki/cb", "https://nas/wiki,https://nas/wiki/,https://nas/wiki/login", "https://nas/wiki/"),
        ("https://pve:8006", "https://pve:8006/signed-out", "https://pve:8006/"),
        ("app.immich:///cb,http://localhost:1/cb,https://[fd00::1]/cb?x=1", "", "https://[fd00::1]/"),
        ("http://127.0.0.1:8250/cb", "", None),
        ("https://user:1@app/cb", "javascript:alert(1)//", None),
    ],
)
async def test_the_url_is_that_of_a_website(provider, redirects, after_logout, url):
    await provider.server.write("oidc/client/app", redirect_uris=redirects, post_logout_redirect_uris=after_logout)
    assert await applications(provider) == ([{"name": "app", "url": url}] if url else [])
