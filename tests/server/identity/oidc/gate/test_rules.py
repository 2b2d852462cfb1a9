"""The rules of a protected application: a wildcard address, public paths, require_mfa and login_ttl."""

from dataclasses import replace
from urllib.parse import parse_qsl, urlsplit

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.totp import Totp
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import PASSWORD, allow

from .test_routes import APP, CLIENT, PROVIDER, Visitor, identity
from .test_routes import ann as ann
from .test_routes import http as http
from .test_routes import server as server

HOME = "identity/oidc/client/home"
ADVICE = {"X-Caveau-Advice": "true"}


def at(visitor, host):
    """Return the same browser at a host under the wildcard."""
    return replace(visitor, gate=f"/gate/home/@?host={host}", host="overwritten.by.proxy", cookies={})


@pytest.fixture
async def wildcard(server):
    await server.call("update", HOME, {"protected_address": "https://*.Example/", "assignments": "family"})


async def test_each_host_under_a_wildcard_has_a_login_of_its_own(wildcard, ann):
    films, music = await at(ann, "films.example").enter(), await at(ann, "music.example").enter()
    assert (await films.status(), await music.status()) == (200, 200)
    assert await replace(music, cookies=films.cookies).status() == 302
    books = replace(at(ann, "books.example"), cookies=(cookies := {}))
    callback = await books.callback()
    other = replace(at(ann, "games.example"), cookies=cookies)
    assert (await other.open(callback)).headers["location"] == "https://games.example/"
    assert await other.status() == 302
    tiles = (await ann.http.server.call("read", "identity/self/applications", token=ann.token)).data["applications"]
    assert [tile["name"] for tile in tiles] == ["app"]


@pytest.mark.parametrize(
    "host", ["app.example", "APP.example:8443", "caveau.example", "example", "a.b.example", "a.example.org", "a" * 300]
)
async def test_a_wildcard_covers_one_label_and_no_host_of_another_application(wildcard, ann, host):
    assert await at(ann, host).status() == 403
    refused = await at(ann, "films.example").authorize(redirect_uri=f"https://{host}/.caveau/callback")
    assert refused.json["error"] == "invalid_redirect_uri"


@pytest.mark.parametrize("uri", ["https://a.example", "https://a.example:1/.caveau/callback", "https://a.example@x/"])
async def test_a_code_goes_only_to_the_callback(wildcard, ann, uri):
    assert (await at(ann, "a.example").authorize(redirect_uri=uri)).json["error"] == "invalid_redirect_uri"


async def test_a_host_leaves_the_wildcard_while_it_has_its_own_application(wildcard, server, ann):
    films = await at(ann, "films.example").enter()
    await server.call("update", "identity/oidc/client/films", {"protected_address": "https://films.example"})
    assert await films.status() == 403
    await server.call("update", "identity/oidc/client/films", {"protected_address": "https://films.example.org"})
    await server.call("delete", CLIENT)
    assert (await films.status(), await at(ann, "app.example").status()) == (200, 302)


async def test_the_host_of_a_damaged_application_stays_excluded(wildcard, server, ann):
    await server.call("update", "identity/oidc/client/films", {"protected_address": "https://films.example"})
    await damage(server, server.tenant.router["identity/"].prefix + "oidc/client/app")
    await server.call("delete", "identity/oidc/client/films")
    assert await at(ann, "app.example").status() == 403


@pytest.mark.parametrize(
    "settings",
    [{"protected_address": f"https://{host}"} for host in ("*", "a.*.example", "*a.example", "*.*.example")]
    + [{"public_paths": [path]} for path in ("/*", "*", "api/*", "/api*", "/a/*/b", "/a/../*", "/.caveau/*", "/a b")]
    + [{"public_paths": [f"/{number}" for number in range(21)]}, {"login_ttl": 59}, {"login_ttl": "31d"}]
    + [{"public_paths": "/health", "protected_address": "https://*.example"}],
    ids=str,
)
async def test_invalid_rules_are_rejected(server, settings):
    with pytest.raises(InvalidRequest, match=next(iter(settings))):
        await server.call("update", CLIENT, settings)


@pytest.mark.parametrize("settings", [{"require_mfa": True}, {"login_ttl": "1h"}, {"public_paths": "/a"}])
async def test_a_rule_that_an_oidc_client_would_ignore_is_rejected(server, settings):
    with pytest.raises(InvalidRequest, match="only a client with a protected_address"):
        await server.call("update", "identity/oidc/client/wiki", settings)


async def test_a_public_path_admits_anyone_as_nobody(server, http, ann):
    await server.call("update", CLIENT, {"public_paths": "/api/*,/health"})
    stranger = Visitor(http, "/gate/app/@")
    for uri in ("/health", "/api/", "/api/v3/series/?a=/../", "/api/a%20b/%C3%A4.txt", "/api/.a/b..c"):
        for visitor in (stranger, replace(ann, gate=stranger.gate)):
            response = await visitor.open(uri)
            assert (response.status, response.headers["remote-admitted"], identity(response)) == (200, "yes", [""] * 4)
    for uri in (
        "/", "/api", "/apix/", "/API/a", "/health/", "/api/../admin", "/api/..;/admin", "/api/%2e%2e/admin", "/api/./a",
        "/api//a", "/api/a/..", "/api/a/.", "/api/..%2fadmin", "/api/a%5c..", "/api/a\\..", "/api/%252e", "/api/a;b",
        "/api/%c0%ae%c0%ae/admin", "/api/%ef%bc%8e%ef%bc%8e/admin", "/api/%20../admin", "/api/a%00", "/api/a#/../..",
    ):  # fmt: skip
        assert await stranger.status(uri) == 302, uri
    assert await Visitor(http, "/gate/app?host=other.example").status() == 302
    # A configuration from 0.11.0 can pass on a visitor's identity headers, and their query.
    assert await Visitor(http, "/gate/app?/@").status("/api/a") == 302


async def test_removing_an_exact_public_path_says_that_the_proxy_still_has_it(server):
    await server.call("update", CLIENT, {"public_paths": "/api/*,/health"})
    assert "/health" in (await server.call("read", f"{CLIENT}/proxy")).data["caddy"]
    (warning,) = (await server.call("update", CLIENT, {"public_paths": []})).warnings
    assert warning.endswith("until you replace its configuration: /health")


async def log_in_when_asked(visitor, log_in):
    """Do what the login page does, and return the response of the second authorization request."""
    query = dict(parse_qsl(urlsplit((await visitor.open()).headers["location"]).query))
    assert (await visitor.post(f"{PROVIDER}/authorize", query)).json["error"] == "login_required"
    challenge = (await visitor.post(f"{PROVIDER}/authorize/check", query)).json["login_challenge"]
    visitor.http.server.clock.advance(1)
    await log_in()
    return (await visitor.post(f"{PROVIDER}/authorize", query | {"login_challenge": challenge})).json


async def test_require_mfa_ends_older_logins_and_asks_once_for_a_new_one(server, ann):
    totp, earlier_code = Totp("JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"), await replace(ann, cookies={}).callback()
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "home"})).data["method_id"]
    (warning,) = (await server.call("update", CLIENT, {"require_mfa": True}, headers=ADVICE)).warnings
    assert warning.endswith(": ann, bob.")
    assert (await ann.status(), await ann.status(earlier_code), await ann.status()) == (302, 302, 302)
    assert "requires two-factor" in (await log_in_when_asked(ann, lambda: ann.log_in("ann")))["error_description"]

    key = {"method_id": method, "entity_id": server.ids["ann"], "key": totp.key}
    await server.call("update", "identity/mfa/method/totp/admin-generate", key)
    (warning,) = (await server.call("update", CLIENT, {"require_mfa": True}, headers=ADVICE)).warnings
    assert warning.endswith(": ann, bob.")  # Nothing asks for her key yet.
    rule = {"mfa_method_ids": method, "identity_entity_ids": server.ids["ann"], "with_key_only": True}
    await server.call("update", "identity/mfa/login-enforcement/ann", rule)

    async def log_in_with_code():
        pending = (await ann.post("auth/userpass/login/ann", {"password": PASSWORD})).json["auth"]["mfa_requirement"]
        payload = {method: [totp.code(totp.counter(server.clock.time()))]}
        login = await ann.post(
            "sys/mfa/validate", {"mfa_request_id": pending["mfa_request_id"], "mfa_payload": payload}
        )
        ann.token = login.json["auth"]["client_token"]

    assert "code" in await log_in_when_asked(ann, log_in_with_code)
    await ann.enter()
    (warning,) = (await server.call("update", CLIENT, {"require_mfa": True}, headers=ADVICE)).warnings
    assert (warning.endswith(": bob."), await ann.status()) == (True, 200)


async def test_the_warning_omits_a_user_without_a_password(server):
    storage = server.tenant.storage
    engine = server.tenant.router["auth/userpass/"].engine
    await server.tenant.store.run(lambda txn: engine.mark_passkey_only(storage(txn, "auth/userpass/"), "ann"))
    (warning,) = (await server.call("update", CLIENT, {"require_mfa": True}, headers=ADVICE)).warnings
    assert warning.endswith(": bob.")


async def test_the_warning_says_if_it_has_not_checked_everyone(server, monkeypatch):
    monkeypatch.setattr("caveau.server.identity.oidc.missing_factors._MAX_CHECKED_ENTITIES", 2)
    assert "Only 2 users" in (await server.call("update", CLIENT, {"require_mfa": True}, headers=ADVICE)).warnings[-1]


async def test_the_warning_names_only_users_whom_the_caller_may_read(server):
    await server.policy("applications", allow("identity/oidc/*"))
    token = await server.token(["applications"])
    assert not (await server.call("update", CLIENT, {"require_mfa": True}, token, headers=ADVICE)).warnings


async def test_login_ttl_counts_from_the_login_to_the_server(server, http, ann):
    await server.call("update", CLIENT, {"login_ttl": "20m"})
    assert await ann.status() == 302
    await ann.enter()
    await server.call("update", CLIENT, {"login_ttl": "30m"})
    assert await ann.status() == 200
    server.clock.advance(20 * 60)
    later = await replace(ann, cookies={}, own_cookies={}).enter()
    server.clock.advance(10 * 60)
    assert (await ann.status(), await later.status()) == (302, 302)
    assert "code" in await log_in_when_asked(ann, lambda: ann.log_in("ann"))
    await server.call("update", CLIENT, {"login_ttl": 0})
    assert await later.status() == 302


async def test_a_page_load_through_a_service_worker_leads_to_the_login(http):
    visitor = Visitor(http)
    assert await visitor.status(sec_fetch_mode="same-origin", accept="text/html,*/*") == 302
    assert await visitor.status(sec_fetch_mode="same-origin", accept="*/*") == 401


@pytest.mark.parametrize("host", ["fd00::1", "[fd00::1]", "%5Bfd00::1%5D"])
async def test_an_ipv6_host_is_accepted_as_each_proxy_spells_it(server, http, host):
    await server.call("update", CLIENT, {"protected_address": APP.replace("app.example", "[fd00::1]")})
    assert await Visitor(http, f"/gate/app/@?host={host}").status() == 302


async def test_an_assignment_that_admits_nobody_gets_advice(server):
    path = "identity/oidc/assignment/empty"
    assert not (await server.call("update", path, {"group_ids": []})).warnings
    assert "nobody" in (await server.call("update", path, {"group_ids": []}, headers=ADVICE)).warnings[0]
    assert not (await server.call("update", path, {"entity_ids": ["*"]}, headers=ADVICE)).warnings
