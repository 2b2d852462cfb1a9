"""What an application gets from the OIDC provider, and for how long."""

import base64
import json

import jwt
import requests
from caveau.tests.support.oidc_application import CALLBACK, PROVIDER, Application, claims_of, log_in_with_role


def session(api, name="ann", **settings):
    return api.log_in(name, **settings)["client_token"]


def test_a_created_token_gets_no_refresh_token(api):
    api.write("auth/token/roles/job", {"allowed_entity_aliases": "job", "allowed_policies": "default"})
    token = api.write("auth/token/create/job", {"entity_alias": "job", "ttl": "10m"}).auth["client_token"]
    tokens = Application(api, refresh_token_ttl="720h").log_in(token)
    assert "id_token" in tokens
    assert "refresh_token" not in tokens


def test_a_login_gets_a_refresh_token(api):
    app, login = Application(api, refresh_token_ttl="720h"), api.log_in("ann")
    alias = api.read(f"identity/entity/id/{login['entity_id']}")["aliases"][0]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"name": "Ann"})
    assert app.refreshes(app.log_in(login["client_token"]))


def test_a_code_ends_with_its_token(api):
    app, token = Application(api), session(api)
    code = app.code(token)
    api.write("auth/token/revoke-self", token=token)
    assert not app.exchange(code).ok


def test_a_code_survives_the_logout_of_another_session(api):
    app, other = Application(api), session(api)
    codes = [app.code(session(api, **settings)) for settings in ({}, {"token_num_uses": 1})]
    codes.append(app.code(session(api, "bob", token_type="batch")))
    api.write("auth/token/revoke-self", token=other)
    assert [app.knows_user(app.exchange(code).body) for code in codes] == [True] * 3


def test_a_refresh_token_ends_with_its_role(api):
    app = Application(api, refresh_token_ttl="720h")
    tokens = app.log_in(log_in_with_role(api)["client_token"])
    api.require("DELETE", "auth/approle/role/robot")
    assert not app.refreshes(tokens)


def test_a_refresh_token_survives_an_update_of_its_role(api):
    app = Application(api, refresh_token_ttl="720h")
    tokens = app.log_in(log_in_with_role(api)["client_token"])
    api.write("auth/approle/role/robot", {"role_id": "renamed", "token_policies": "other"})
    assert app.refreshes(tokens)


def scope_claims(app, **template):
    app.api.write("identity/oidc/scope/extra", {"template": json.dumps(template)})
    app.api.write(PROVIDER, {"scopes_supported": "extra"})
    return claims_of(app.log_in(session(app.api), scope="openid extra")["id_token"])


def test_a_scope_cannot_forge_a_claim(api):
    claims = scope_claims(Application(api), sid="forged", azp="forged")
    assert "forged" not in claims.values()


def test_a_template_sets_a_claim_that_forges_nothing(api):
    app = Application(api)
    assert scope_claims(app, azp=app.id)["azp"] == app.id
    api.write("identity/oidc/role/workload", {"key": "fast", "template": '{"azp": "billing", "sid": "1"}'})
    api.policy("workload", {"identity/oidc/token/workload": ["read"]})
    token = api.read("identity/oidc/token/workload", session(api, token_policies="workload"))["token"]
    assert claims_of(token).items() >= {("azp", "billing"), ("sid", "1")}


def auth_method_accepts(api, registered, *uris):
    """Return whether the OIDC auth method starts a login for each of these redirect URIs."""
    app = Application(api)
    api.write("sys/auth/oidc", {"type": "oidc"})
    config = {"oidc_discovery_url": api.read(PROVIDER)["issuer"], "oidc_client_id": app.id}
    api.write("auth/oidc/config", config | {"oidc_client_secret": app.secret})
    api.write("auth/oidc/role/people", {"user_claim": "sub", "allowed_redirect_uris": registered})
    replies = [api.call("POST", "auth/oidc/oidc/auth_url", {"role": "people", "redirect_uri": uri}) for uri in uris]
    return [reply.ok and bool(reply.data["auth_url"]) for reply in replies]


def test_the_query_of_a_redirect_uri_is_case_sensitive(api):
    registered = "https://app.example?tenant=a"
    accepted = auth_method_accepts(api, [registered], registered, "https://app.example?tenant=A")
    assert accepted[0]
    assert not accepted[1]


def test_a_redirect_uri_can_be_spelled_differently(api):
    registered = ["https://app.example/cb", "https://bücher.example/cb", "http://localhost/cb"]
    uris = ("HTTPS://App.example/cb", "https://Bücher.example/cb", "http://LOCALHOST:8250/cb")
    assert auth_method_accepts(api, registered, *uris) == [True] * 3
    app = Application(api, redirect_uris=registered)
    assert app.authorize(session(api), redirect_uri=uris[2]).ok


def test_a_user_whom_the_client_rules_out_gets_no_code(api):
    app, bob = Application(api), session(api, "bob")
    hint = app.log_in(session(api))["id_token"]
    claims = json.dumps({"id_token": {"sub": {"value": claims_of(hint)["sub"]}}})
    replies = [app.authorize(bob, id_token_hint=hint), app.authorize(bob, claims=claims)]
    assert not any(reply.ok for reply in replies)


def test_a_parameter_that_asks_for_nothing_is_ignored(api):
    app, token = Application(api), session(api)
    foreign_hint = jwt.encode({"iss": "https://former.example", "sub": "1"}, "k" * 32)
    for parameters in (
        {name: ["de", "en"] for name in ("ui_locales", "claims_locales", "acr_values", "display", "login_hint")},
        dict.fromkeys(("id_token_hint", "claims", "response_mode", "registration"), "undefined"),
        {"response_mode": ["query", "query"], "claims": ["{}", "{}"]},
        {"claims": '{"id_token": {"acr": true, "email": null}}'},
        {"id_token_hint": foreign_hint},
    ):
        assert app.authorize(token, **parameters).ok, parameters
    assert api.call("POST", f"{PROVIDER}/logout", {"ui_locales": ["de", "en"]}, "").status == 303
    basic = {"Authorization": "Basic " + base64.b64encode(f"{app.id}:{app.secret}".encode()).decode()}
    assert app.exchange(app.code(token), basic, client_secret="undefined").ok


def test_a_response_names_its_issuer(api):
    response, issuer = Application(api).authorize(session(api)).body, api.read(PROVIDER)["issuer"]
    assert response.get("iss") == issuer


def test_a_client_can_ignore_the_issuer(api):
    app = Application(api)
    response = app.authorize(session(api), state="s").body
    assert response["state"] == "s"
    assert app.knows_user(app.exchange(response["code"]).body)


def test_a_reused_code_revokes_its_access_token(api):
    app = Application(api)
    code = app.code(session(api))
    tokens = app.exchange(code).body
    assert not app.exchange(code).ok
    assert not app.knows_user(tokens)


def test_an_invalid_request_with_a_used_code_revokes_nothing(api):
    app = Application(api)
    code = app.code(session(api))
    tokens = app.exchange(code).body
    assert not app.exchange(code, client_secret="wrong").ok
    assert not app.exchange(code, redirect_uri=f"{CALLBACK}/other").ok
    assert app.knows_user(tokens)


def allows_origin(api, origin):
    url = f"{api.server.address}/v1/{PROVIDER}/.well-known/keys"
    return "Access-Control-Allow-Origin" in requests.get(url, headers={"Origin": origin}, timeout=120).headers


def test_the_origin_of_a_client_can_call_the_provider(api):
    Application(api)
    assert allows_origin(api, "https://app.example")


def test_the_cors_settings_apply_to_other_origins(api):
    Application(api)
    api.write("sys/config/cors", {"allowed_origins": "https://tool.example"})
    assert [allows_origin(api, f"https://{name}.example") for name in ("tool", "other")] == [True, False]
