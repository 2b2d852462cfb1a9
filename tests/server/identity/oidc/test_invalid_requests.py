"""Settings and requests that the OIDC provider rejects, and what it does if its stored records are incomplete."""

import json
from dataclasses import replace

import jwt
import pytest
from caveau.common.errors import InvalidRequest, NeedsLeader, NotFound
from caveau.server.identity.oidc import signing
from caveau.server.identity.oidc.routes import OidcRoutes
from caveau.server.identity.oidc.schedule import ROTATION_KIND
from caveau.server.mounts.route_groups import route_group
from caveau.tests.server.damaging import forget
from caveau.tests.server.identity.oidc.conftest import unverified_claims
from caveau.tests.server.interleaving import run_after
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm

BREAKS_WITH_GROUPS = '{"groups": "{{identity.entity.groups.names}}"}'
"""It is valid JSON for an entity without groups, which is how templates are checked."""


async def test_invalid_settings_are_rejected(provider):
    for path, settings, problem in [
        ("assignment/allow_all", {}, 'modification of assignment "allow_all" not allowed'),
        ("client/new", {"client_type": "secret"}, 'invalid client_type "secret"'),
        ("client/new", {"assignments": "nobody"}, 'assignment "nobody" does not exist'),
        ("client/new", {"key": "none"}, 'key "none" does not exist'),
        ("client/new", {"key": "fast", "id_token_ttl": "25h"}, "cannot be greater than the verification_ttl"),
        ("config", {"issuer": "https://example.com/path"}, "invalid issuer"),
        ("key/new", {"rotation_period": 59}, "at least one minute"),
        ("key/new", {"rotation_period": 60, "verification_ttl": 601}, "longer than 10x rotation_period"),
        ("key/new", {"algorithm": "none"}, 'unknown signing algorithm "none"'),
        ("provider/new", {"scopes_supported": "none"}, 'scope "none" does not exist'),
        ("role/new", {"key": "none"}, 'cannot find key "none"'),
        ("scope/openid", {}, "scope name is reserved"),
    ]:
        with pytest.raises(InvalidRequest, match=problem):
            await provider.server.write(f"oidc/{path}", **settings)


async def test_built_in_objects_cannot_be_deleted(provider):
    for path in ("assignment/allow_all", "key/default", "provider/default"):
        with pytest.raises(InvalidRequest, match=r"deletion of .* not allowed"):
            await provider.server.call("delete", f"identity/oidc/{path}")


async def test_the_issuer_is_kept_by_a_write_that_omits_it(provider):
    await provider.server.write("oidc/config", issuer="https://example.com")
    await provider.server.write("oidc/config")
    assert await provider.server.read("oidc/config") == {"issuer": "https://example.com"}


async def test_providers_can_be_listed_by_client(provider):
    await provider.server.write("oidc/provider/closed", issuer="https://example.com")
    listing = (await provider.server.call("list", "identity/oidc/provider")).data
    assert listing["key_info"]["closed"]["issuer"] == "https://example.com/v1/identity/oidc/provider/closed"
    by_client = {"allowed_client_id": provider.client["client_id"]}
    assert (await provider.server.call("list", "identity/oidc/provider", by_client)).data["keys"] == ["default"]


async def test_an_invalid_authorization_request_gets_no_code(provider):
    for params, error in [
        ({"redirect_uri": None}, "invalid_request"),
        ({"request": "a.b.c"}, "request_not_supported"),
        ({"request_uri": "https://app/request"}, "request_uri_not_supported"),
        ({"provider": "none"}, "invalid_request"),
        ({"response_type": None}, "invalid_request"),
        ({"response_type": "token"}, "unsupported_response_type"),
    ]:
        response = await provider.authorize(**params)
        assert (response.status, response.data["error"], "code" in response.data) == (400, error, False), params


async def test_a_user_who_is_disabled_during_the_request_gets_no_code(provider, monkeypatch):
    server = provider.server
    engine = route_group(server.tenant.router["identity/"].engine, OidcRoutes)
    run_after(monkeypatch, engine, "_validate_client", lambda: server.write(f"entity/id/{provider.id}", disabled=True))
    assert (await provider.authorize()).data["error"] == "access_denied"


async def test_an_invalid_token_request_gets_no_token(provider):
    await provider.register(client_credentials=True, refresh_token_ttl="1h")
    await provider.server.write("oidc/provider/closed")
    for params, error in [
        ({"provider": "none"}, "invalid_request"),
        ({"provider": "closed"}, "invalid_client"),
        ({"grant_type": "password"}, "unsupported_grant_type"),
        ({"grant_type": "refresh_token"}, "invalid_request"),
        ({"grant_type": "client_credentials"}, "invalid_request"),
    ]:
        assert (await provider.exchange(await provider.code(), **params)).data["error"] == error, params


async def test_a_client_gets_no_token_once_its_key_no_longer_allows_it(provider):
    code = await provider.code()
    await provider.server.write("oidc/key/fast", allowed_client_ids="another")
    assert (await provider.exchange(code)).data["error_description"] == "client is not authorized to use the key"


async def test_malformed_basic_credentials_authenticate_no_client(provider):
    body = {"grant_type": "authorization_code", "code": await provider.code()}
    path, headers = "identity/oidc/provider/default/token", {"Authorization": "Basic not-base64"}
    assert (await provider.server.call("update", path, body, "", headers=headers)).data["error"] == "invalid_request"


async def test_a_wrapping_token_with_the_path_of_an_access_token_is_rejected(provider):
    server, path = provider.server, "oidc/provider/default/token"
    await server.call("update", "sys/mounts/oidc", {"type": "kv"})
    await server.call("update", path, {"key": "value"})
    wrapped = await server.call("read", path, wrap_ttl=60)
    assert (await provider.userinfo(wrapped.wrap_info.token)).status == 401


async def test_the_size_of_a_logout_request_is_limited(provider):
    with pytest.raises(InvalidRequest, match="must not exceed 4096 characters"):
        await provider.server.call("update", "identity/oidc/provider/default/logout", {"state": "s" * 4096}, "")


async def test_a_scope_that_cannot_be_rendered_for_a_user_fails_the_login(provider):
    await provider.server.write("oidc/scope/teams", template=BREAKS_WITH_GROUPS)
    await provider.server.write("oidc/provider/default", scopes_supported="teams")
    assert "error parsing template JSON" in (await provider.tokens(scope="openid teams"))["error_description"]


async def test_an_identity_token_is_issued_without_a_template_that_cannot_be_rendered(provider, caplog):
    await provider.server.write("oidc/role/r", key="fast", template=BREAKS_WITH_GROUPS)
    token = (await provider.server.call("read", "identity/oidc/token/r", token=provider.ada)).data["token"]
    claims = unverified_claims(token)
    assert (claims["sub"], "groups" in claims) == (provider.id, False)
    assert "identity token of role r was issued without its template" in caplog.text


async def test_a_missing_key_signs_nothing_and_its_rotation_does_not_recreate_it(provider):
    server = provider.server
    await server.write("oidc/role/r", key="fast")
    await forget(server, "key/fast")
    with pytest.raises(InvalidRequest, match='key "fast" not found'):
        await server.call("read", "identity/oidc/token/r", token=provider.ada)
    server.clock.advance(2 * 86400)
    await server.reap()
    with pytest.raises(NotFound):
        await server.read("oidc/key/fast")
    assert [key for key in await server.keys_stored() if key.endswith(f"{ROTATION_KIND}.fast")] == []


async def test_a_standby_does_not_name_itself_as_the_issuer(provider, monkeypatch):
    with monkeypatch.context() as patch:
        routes = route_group(provider.server.tenant.router["identity/"].engine, OidcRoutes)
        patch.setattr(routes, "context", replace(routes.context, active=False))
        with pytest.raises(NeedsLeader):
            await provider.server.read("oidc/provider/default/.well-known/openid-configuration")


def test_an_adopted_key_must_be_a_private_jwk():
    key, names = ec.generate_private_key(ec.SECP256R1()), {"kid": "old", "alg": "ES256"}
    public = json.loads(ECAlgorithm.to_jwk(key.public_key())) | names
    pair = signing.from_jwk(json.loads(ECAlgorithm.to_jwk(key)) | names)
    assert jwt.decode(signing.sign(pair, {"sub": "ada"}), key.public_key(), ["ES256"]) == {"sub": "ada"}
    with pytest.raises(ValueError, match="not a private JWK"):
        signing.from_jwk(public)
