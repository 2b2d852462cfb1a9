"""Forward auth: what /gate/NAME tells a reverse proxy, over a real connection."""

import asyncio
import json
from dataclasses import dataclass, field, replace
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework import Response
from caveau.framework.totp import Totp
from caveau.server.identity.store import browsers, refresh_grants
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.server.overhttp import Client, RawResponse, serving

DAY = 86400
APP = "https://app.example"
CLIENT = "identity/oidc/client/app"
PROVIDER = "identity/oidc/provider/default"
LOGIN, VERIFIER, BROWSER = (f"__Host-caveau-{name}" for name in ("login", "verifier", "browser"))


@dataclass
class Visitor:
    """A browser, and the proxy in front of ``host``. ``cookies`` belong to that host, and ``own_cookies`` to Caveau."""

    http: Client
    gate: str = "/gate/app"
    host: str = "app.example"
    namespace: str = ""
    token: str = ""
    cookies: dict[str, str] = field(default_factory=dict)
    own_cookies: dict[str, str] = field(default_factory=dict)

    async def _send(self, jar, method, path, body=None, token="", **headers) -> RawResponse:
        cookie = "; ".join(['malformed="', *(f"{name}={value}" for name, value in jar.items())])
        headers = {"cookie": cookie, "user_agent": "Mozilla/5.0 (Android 14) Firefox/140.0"} | headers
        response = await self.http.request(method, path, body, token, **headers)
        if "set-cookie" in response.headers:
            name, _, value = response.headers["set-cookie"].partition(";")[0].partition("=")
            jar[name] = value
        return response

    async def open(self, uri="/", verb="GET", **headers) -> RawResponse:
        forwarded = {"x_forwarded_host": self.host, "x_forwarded_method": "GET", "x_forwarded_uri": uri}
        return await self._send(self.cookies, verb, self.gate, **forwarded | {"sec_fetch_mode": "navigate"} | headers)

    async def status(self, uri="/", **headers) -> int:
        return (await self.open(uri, **headers)).status

    async def post(self, path, body=None) -> RawResponse:
        return await self._send(self.own_cookies, "POST", f"/v1/{self.namespace}{path}", body, self.token)

    async def log_in(self, name) -> None:
        response = await self.post(f"auth/userpass/login/{name}", {"password": PASSWORD})
        self.token = response.json["auth"]["client_token"]

    async def authorize(self, uri="/", **changes) -> RawResponse:
        query = dict(parse_qsl(urlsplit((await self.open(uri)).headers["location"]).query))
        return await self.post(f"{PROVIDER}/authorize", query | changes)

    async def callback(self, uri="/", **changes) -> str:
        return "/.caveau/callback?" + urlencode((await self.authorize(uri, **changes)).json)

    async def enter(self, name="") -> Visitor:
        if name:
            await self.log_in(name)
        assert await self.status(await self.callback()) == 302
        assert await self.status() == 200
        return self


@pytest.fixture
async def server():
    server = await Server().start()
    await server.call("update", "sys/config/address", {"address": "https://caveau.example"})
    server.ids = {
        name: await add_user(server, name, allow("identity/self/*"), token_ttl="1h") for name in ("ann", "bob", "eve")
    }
    members = {"name": "family", "member_entity_ids": [server.ids["ann"], server.ids["bob"]]}
    group = (await server.call("update", "identity/group", members)).data["id"]
    await server.call("update", "identity/oidc/assignment/family", {"group_ids": [group]})
    assert not (await server.call("update", CLIENT, {"protected_address": APP, "assignments": "family"})).warnings
    yield server
    await server.core.stop()


@pytest.fixture
async def http(server):
    async with serving(server) as client:
        yield client


@pytest.fixture
async def ann(http):
    return await Visitor(http).enter("ann")


async def add_wiki(visitor):
    """Protect a second application, and return the same browser at its host."""
    settings = {"protected_address": "https://wiki.example", "assignments": "family"}
    await visitor.http.server.call("update", "identity/oidc/client/wiki", settings)
    return replace(visitor, gate="/gate/wiki", host="wiki.example", cookies={})


def identity(response):
    return [response.headers[f"remote-{name}"] for name in ("user", "name", "email", "groups")]


# The login


async def test_a_visitor_logs_in_and_returns_to_their_page(http):
    visitor = Visitor(http)
    start = await visitor.open("/graph?q=a%20b")
    assert start.headers["location"].startswith(f"https://caveau.example/ui/vault/{PROVIDER}/authorize?")
    assert "strict-transport-security" not in start.headers  # It would apply to the application's host.
    await visitor.log_in("ann")
    finish = await visitor.open(await visitor.callback("/graph?q=a%20b"))
    assert (finish.status, finish.headers["location"]) == (302, f"{APP}/graph?q=a%20b")
    assert finish.headers["set-cookie"].endswith("; Max-Age=2592000; Path=/; Secure; HttpOnly; SameSite=Lax")
    check = await visitor.open(x_forwarded_method="POST", remote_email="forged")
    assert (check.status, identity(check)) == (200, ["ann", "ann", "", "family"])


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"sec_fetch_mode": "cors", "accept": "text/html"}, 401),
        ({"sec_fetch_mode": None, "accept": "*/*"}, 401),
        ({"sec_fetch_mode": None, "accept": "text/html"}, 302),
        ({"x_forwarded_method": "POST"}, 401),
        ({"x_caveau_redirect_status": "401"}, 401),
        ({"x_caveau_redirect_status": "200"}, 302),
    ],
)
async def test_only_a_navigation_is_redirected(http, headers, status):
    assert await Visitor(http).status(**headers) == status


@pytest.mark.parametrize(
    ("state", "path"),
    [("//evil.example", "//evil.example"), ("/" + "a" * 1990, "/" + "a" * 1990)]
    + [(state, "/") for state in ("@evil.example", ".evil.example", "/a\r\nb", "/.caveau/logout", "/" + "a" * 2000)],
    ids=lambda text: text[:16],
)
async def test_a_login_returns_only_to_the_application(http, state, path):
    visitor = Visitor(http)
    await visitor.log_in("ann")
    assert (await visitor.open(await visitor.callback(state=state))).headers["location"] == APP + path


async def test_tabs_share_the_verifier_and_the_browser_id(http):
    visitor = Visitor(http)
    await visitor.log_in("ann")
    first, browser_id = await visitor.callback(), visitor.own_cookies.pop(BROWSER)  # as if it had not arrived yet
    second = await visitor.callback()
    assert visitor.own_cookies[BROWSER] == browser_id
    for callback in (first, second):
        assert "set-cookie" in (await visitor.open(callback)).headers
    assert (await http.request("GET", "/v1/identity/self/sessions", token=visitor.token)).json["data"]["total"] == 2


async def test_a_code_works_once_and_only_in_its_browser(http):
    ann, other = Visitor(http), Visitor(http)
    await ann.log_in("ann")
    missing = await other.open(await ann.callback())
    assert (missing.status, missing.headers.get("location"), b"cookies" in missing.body) == (401, None, True)
    await other.open()
    wrong = await other.open(stolen := await ann.callback("/page"))
    assert (wrong.status, wrong.headers["location"]) == (302, f"{APP}/page")
    await ann.open(stolen)
    assert LOGIN not in ann.cookies | other.cookies
    await ann.open(callback := await ann.callback())
    assert await ann.status(callback) == 302  # never a 2xx, even with a valid cookie
    del ann.cookies[LOGIN]
    await ann.open(callback)
    assert LOGIN not in ann.cookies


@pytest.mark.parametrize("event", ["expiry", "logout", "disabled", "unassigned", "no alias", "no role", "other client"])
async def test_a_code_is_checked_again_at_the_callback(server, http, event):
    ann = Visitor(http)
    await ann.log_in("ann")
    callback = await ann.callback()
    match event:
        case "expiry":
            server.clock.advance(301)
        case "logout":
            await ann.post("auth/token/revoke-self")
        case "disabled":
            await server.call("update", "identity/entity/name/ann", {"disabled": True})
        case "unassigned":
            await server.call("update", CLIENT, {"assignments": []})
        case "no alias":
            (alias,) = (await server.call("read", "identity/entity/name/ann")).data["aliases"]
            await server.call("delete", f"identity/entity-alias/id/{alias['id']}")
        case "no role":  # Unlike the route, this keeps the session, as the deletion of most methods' roles does.
            keys = await server.keys_stored("namespaces/root/auth/")
            await server.tenant.store.change({key: None for key in keys if key.endswith("/ann")})
        case "other client":
            ann = replace(await add_wiki(ann), cookies=ann.cookies)
    assert await ann.status(callback) in (302, 403)
    assert LOGIN not in ann.cookies


async def test_a_user_who_is_not_assigned_cannot_log_in(http):
    eve = Visitor(http)
    await eve.log_in("eve")
    denial = await eve.open(await eve.callback() + "&error_description=call+this+number")
    assert (denial.status, b"/.caveau/logout" in denial.body, b"number" in denial.body) == (403, True, False)


async def test_a_child_token_cannot_obtain_a_cookie(server, http):
    ann = Visitor(http)
    await server.policy("ann", allow("auth/token/create"))
    ann.token = await server.token(by=await log_in(server, "ann"))
    assert "not a batch, child or orphan token" in (await ann.authorize()).json["error_description"]


async def test_the_login_needs_https(server, http):
    await server.call("update", "sys/config/address", {"address": "http://caveau.example"})
    assert "HTTPS" in (await Visitor(http).open()).errors[0]
    await server.call("update", "sys/config/address", {"address": "http://localhost:8200"})
    assert await Visitor(http).status() == 302


async def test_the_browser_needs_only_the_login_listener(server, ann):
    async with serving(server, role="login") as outside:
        assert await replace(ann, http=outside).status() == 403
        await ann.post("auth/token/revoke-self")
        query = dict(parse_qsl(urlsplit((await ann.open()).headers["location"]).query))
        browser = replace(ann, http=outside)
        await browser.log_in("ann")
        await ann.open("/.caveau/callback?" + urlencode((await browser.post(f"{PROVIDER}/authorize", query)).json))
        assert await ann.status() == 200
        tiles, sessions = [
            (await outside.request("GET", f"/v1/identity/self/{name}", token=browser.token)).json["data"][name]
            for name in ("applications", "sessions")
        ]
        assert (tiles, sessions[-1]["application"]) == ([{"name": "app", "url": f"{APP}/"}], APP)
        assert (await browser.post("identity/oidc/browser/logout")).status == 204
        assert await ann.status() == 302


# The check


async def test_names_cannot_imitate_other_names(server, ann):
    metadata = {"name": "Änn\r\nRemote-User: root", "email": "ann@example.com"}
    await server.call("update", f"identity/entity/id/{server.ids['ann']}", {"name": "bob\u00a0", "metadata": metadata})
    for name in ("x,admins", "x%2Cy"):
        await server.call("update", "identity/group", {"name": name, "member_entity_ids": [server.ids["ann"]]})
    assert identity(await ann.open()) == [
        "bob%C2%A0", "Änn%0D%0ARemote-User: root", "ann@example.com", "family,x%252Cy,x%2Cadmins",
    ]  # fmt: skip


@pytest.mark.parametrize("query", ["?help=1", "?list=true", "?name=wiki", "?read_snapshot_id=1"])
async def test_the_query_is_ignored(http, ann, query):
    assert await Visitor(http, f"/gate/app{query}").status(f"/{query}") == 302
    assert await replace(ann, gate=f"/gate/app{query}").status(f"/{query}") == 200


@pytest.mark.parametrize(
    "headers",
    [
        {"x_vault_namespace": "team"},
        {"x_vault_wrap_ttl": "60"},
        {"x_vault_index": "garbage"},
        {"authorization": "Bearer of-the-application"},
        {"origin": "https://other.example"},
        {"verb": "OPTIONS", "origin": "https://allowed.example", "access_control_request_method": "GET"},
        {"verb": "HEAD"},
    ],
    ids=lambda headers: "-".join(headers),
)
async def test_the_visitors_headers_change_nothing(server, http, ann, headers):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/config/cors", {"allowed_origins": "https://allowed.example"})
    assert await Visitor(http).status(x_vault_token=server.root, **headers) == 302
    assert identity(await ann.open(**headers))[0] == "ann"


@pytest.mark.parametrize(
    "path",
    ["/gate", "/gate/", "/gate/app/", "/gate/missing", "/gate/plain", "/gate/team/app", "/gate/../v1/sys/health",
     "/gate/%61pp", "/v1/identity/oidc/gate/app"],
)  # fmt: skip
async def test_another_path_admits_nobody(server, ann, path):
    await server.call("update", "identity/oidc/client/plain", {"assignments": "allow_all"})
    assert await replace(ann, gate=path).status() == 404


@pytest.mark.parametrize("uri", ["/", "/.caveau/callback"])
@pytest.mark.parametrize(
    "headers",
    [{"x_forwarded_host": host} for host in (None, "wiki.example", "app.example.evil", "app.example:1@evil")]
    + [{"x_forwarded_method": None}, {"x_forwarded_uri": None}, {"x_forwarded_uri": "*"}],
    ids=str,
)
async def test_a_malformed_check_is_denied(ann, uri, headers):
    assert await ann.status(uri, **headers) == 403
    assert await ann.status(x_forwarded_host="APP.example:8443") == 200


async def test_arbitrary_bytes_neither_admit_a_visitor_nor_cause_an_error(http):
    valid = {
        b"Cookie": f"{VERIFIER}={'v' * 43}; {LOGIN}=a.".encode(),
        b"X-Forwarded-Host": b"app.example",
        b"X-Forwarded-Method": b"GET",
        b"Accept": b"text/html",
    }
    for uri in (b"/", b"/.caveau/callback?code=", b"/.caveau/callback?state=/"):
        headers = valid | {b"X-Forwarded-Uri": uri}
        for name in headers:
            for junk in (b"\xff\xfe", b"%ff%00%", "\u2028\u0661".encode(), b"[\t;=&" * 500):
                lines = [b"%b: %b\r\n" % pair for pair in (headers | {name: headers[name] + junk}).items()]
                response = await http.send(b"GET /gate/app HTTP/1.1\r\nHost: test\r\n%b\r\n" % b"".join(lines))
                assert response.status in (302, 401, 403), (uri, name, junk[:8])


async def test_a_cookie_works_only_for_its_application_and_user(server, ann):
    wiki = await add_wiki(ann)
    assert await replace(wiki, cookies=dict(ann.cookies)).status() == 302
    entity_id, _, secret = ann.cookies[LOGIN].partition(".")
    for forged in (f"{server.ids['bob']}.{secret}", f"{entity_id}.{secret[::-1]}", f"../{entity_id}.{secret}", "."):
        assert await replace(ann, cookies={LOGIN: forged}).status() == 302
    await server.call("update", CLIENT, {"protected_address": "https://new.example"})
    assert await replace(ann, host="new.example").status() == 302


async def test_a_cookie_is_no_token(server, http, ann):
    cookie = ann.cookies[LOGIN]
    assert (await http.request("GET", "/v1/auth/token/lookup-self", token=cookie)).status == 403
    client = (await server.call("read", CLIENT)).data
    assert "client_secret" not in client
    public = {"client_id": "open", "client_type": "public", "protected_address": "https://open.example"}
    await server.call("update", "identity/oidc/client/open", public | {"assignments": "allow_all"})
    visitor = replace(ann, gate="/gate/open", host="open.example", cookies={})
    grant = {
        "grant_type": "authorization_code",
        "code": (await visitor.authorize()).json["code"],
        "code_verifier": visitor.cookies[VERIFIER],
        "redirect_uri": "https://open.example/.caveau/callback",
    }
    assert (await visitor.post(f"{PROVIDER}/token", grant | {"client_id": "open"})).json["error"] == "invalid_client"


async def test_the_gate_fails_closed(server, http, ann, monkeypatch):
    for path, wrong, right in (
        (PROVIDER, {"allowed_client_ids": "other"}, {"allowed_client_ids": "*"}),
        (CLIENT, {"authorization_code": False}, {"authorization_code": True}),
    ):
        await server.call("update", path, wrong)
        assert await ann.status() == 503
        await server.call("update", path, right)
    async with serving(server, role="metrics_only") as metrics:
        assert await replace(ann, http=metrics).status() == 404
    await server.seal()
    assert await ann.status() == 503
    await server.unseal()
    assert await ann.status() == 200
    for response in (Response(data={"help": "text"}), Response(), Response(status=200), Response(status=307)):

        async def handle(*_, response=response):
            return response

        monkeypatch.setattr(server.core.role, "handle", handle)
        assert await ann.status() == 503


async def test_checks_write_nothing_and_only_logins_and_denials_are_audited(server, http, tmp_path):
    log = tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    ann, eve = await Visitor(http).enter("ann"), Visitor(http)
    await eve.log_in("eve")
    await eve.authorize()
    await server.call("update", "identity/group/name/family", {"member_entity_ids": []})
    assert await ann.status() == 403
    await server.call("update", "identity/group/name/family", {"member_entity_ids": [server.ids["ann"]]})
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    stored, text = server.store.copy(), await asyncio.to_thread(log.read_text)
    assert [await visitor.status() for visitor in (ann, eve) * 3] == [200, 302] * 3
    assert (server.store.copy(), await asyncio.to_thread(log.read_text)) == (stored, text)
    entries = [entry for entry in map(json.loads, text.splitlines()) if entry["type"] == "response"]
    assert [
        (entry["auth"]["entity_id"], entry["auth"]["display_name"], "permission denied" in entry.get("error", ""))
        for entry in entries
        if "/gate/" in entry["request"]["path"] or "error" in entry
    ] == [
        (server.ids["ann"], "ann", False), (server.ids["eve"], "userpass-eve", True), (server.ids["ann"], "ann", True),
    ]  # fmt: skip
    results = [entry["auth"]["policy_results"] for entry in entries if "/gate/" in entry["request"]["path"]]
    assert [result["allowed"] for result in results] == [True, False]
    assert f"the user is not assigned to {APP}" in text
    assert not [value for value in ann.cookies.values() if value[-43:] in text]


async def test_a_stranger_at_a_login_listener_gets_no_exemption_from_rate_limits(server):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    async with serving(server, role="login") as outside:
        assert [await Visitor(outside).status() for _ in range(2)] == [403, 429]


async def test_a_removed_user_cannot_fill_the_audit_log_despite_a_rate_limit(server, http, ann, tmp_path):
    log, bob = tmp_path / "audit.log", await Visitor(http).enter("bob")
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.call("update", "identity/group/name/family", {"member_entity_ids": [server.ids["bob"]]})
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    assert await ann.status() == 403
    text = await asyncio.to_thread(log.read_text)
    assert (await ann.status(), await bob.status()) == (429, 200)
    assert await asyncio.to_thread(log.read_text) == text


# The end of access


@pytest.mark.parametrize(
    ("op", "path", "data", "status"),
    [
        ("update", "identity/group/name/family", {"member_entity_ids": []}, 403),
        ("update", "identity/entity/id/{id}", {"disabled": True}, 302),
        ("update", "identity/entity/id/{id}/offboard", {}, 302),
        ("update", "identity/entity/id/{id}/reset-password", {}, 302),
        ("update", "identity/entity/id/{id}/sessions/revoke", {"all": True}, 302),
        ("update", "auth/userpass/users/ann", {"password": "another one"}, 302),
        ("delete", "auth/userpass/users/ann", {}, 302),
        ("delete", "sys/auth/userpass", {}, 302),
        ("delete", CLIENT, {}, 404),
        ("update", "identity/entity/name/bob", {"disabled": True}, 200),
    ],
)
async def test_a_check_uses_the_current_access_even_after_the_session_has_expired(server, ann, op, path, data, status):
    server.clock.advance(DAY)
    await server.reap()
    await server.call(op, path.format(id=server.ids["ann"]), data)
    assert await ann.status() == status


async def test_a_login_lasts_30_days(server, ann):
    server.clock.advance(30 * DAY - 1)
    await server.reap()
    assert await ann.status() == 200
    server.clock.advance(1)
    assert await ann.status() == 302


async def test_a_logout_ends_the_logins_of_that_browser_only(server, http, ann):
    phone = await Visitor(http).enter("ann")
    server.clock.advance(DAY)
    await server.reap()
    wiki = await (await add_wiki(ann)).enter("ann")  # with a second session
    assert (await ann.open("/.caveau/logout")).headers["location"].endswith(f"/ui/vault/{PROVIDER}/logout")
    assert (await ann.post(f"{PROVIDER}/logout/check")).json["data"]["logged_in"]
    assert "set-cookie" not in (await Visitor(http).post("identity/oidc/browser/logout")).headers
    await ann.post("identity/oidc/browser/logout")
    assert [await visitor.status() for visitor in (ann, wiki, phone)] == [302, 302, 200]
    assert not (await ann.post(f"{PROVIDER}/logout/check")).json["data"]["logged_in"]


async def test_revoking_the_session_ends_its_logins(ann):
    await ann.post("auth/token/revoke-self")
    assert await ann.status() == 302


async def test_another_users_login_ends_the_logins_of_that_browser(server, ann):
    server.clock.advance(DAY)
    await ann.log_in("ann")
    assert (await ann.post("auth/userpass/login/eve", {"password": "wrong"})).status == 400
    assert await ann.status() == 200
    await ann.log_in("eve")
    assert await ann.status() == 302


@pytest.mark.parametrize(("name", "status"), [("ann", 200), ("eve", 302)])
async def test_a_passkey_login_ends_them_if_it_is_another_users(server, ann, name, status):
    await server.call("update", "identity/passkey/config", {"origins": [ORIGIN]})
    device, token, own = Authenticator(), await log_in(server, name), "identity/mfa/self/passkeys"
    options = (await server.call("update", f"{own}/options", {"password": PASSWORD}, token)).data
    await server.call("update", f"{own}/add", {"name": "Phone", "credential": device.create(options)}, token)
    challenge = (await ann.post("identity/passkey/challenge")).json["data"]
    assert (await ann.post("identity/passkey/login", {"credential": device.sign(challenge)})).status == 200
    assert await ann.status() == status


async def test_another_users_login_ends_them_once_its_second_factor_has_passed(server, ann):
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "Caveau"})).data["method_id"]
    ids = {"method_id": method, "entity_id": server.ids["eve"]}
    url = (await server.call("update", "identity/mfa/method/totp/admin-generate", ids)).data["url"]
    totp = Totp(dict(parse_qsl(urlsplit(url).query))["secret"], 30, 6, "SHA1")
    enforcement = {"mfa_method_ids": [method], "identity_entity_ids": [server.ids["eve"]]}
    await server.call("update", "identity/mfa/login-enforcement/eve", enforcement)
    pending = (await ann.post("auth/userpass/login/eve", {"password": PASSWORD})).json["auth"]["mfa_requirement"]
    assert await ann.status() == 200
    payload = {method: [totp.code(totp.counter(server.clock.time()))]}
    await ann.post("sys/mfa/validate", {"mfa_request_id": pending["mfa_request_id"], "mfa_payload": payload})
    assert await ann.status() == 302


async def test_another_users_pasted_token_ends_them_when_it_is_used_for_an_application(server, ann):
    wiki = replace(await add_wiki(ann), token=await log_in(server, "bob"))
    await wiki.enter()
    assert await ann.status() == 302


async def test_logins_are_listed_and_revoked_as_sessions(server, http, ann):
    wiki, path = await (await add_wiki(ann)).enter(), f"identity/entity/id/{server.ids['ann']}/sessions"
    listed = (await server.call("read", path)).data
    logins = {session.get("application"): session for session in listed["sessions"]}
    assert (listed["total"], logins[APP]["browser"]) == (3, "Firefox on Android")
    bob = await Visitor(http).enter("bob")
    selector = {"accessor": logins[APP]["accessor"]}
    await server.policy("bob", allow("identity/*"))
    assert (await bob.post("identity/self/sessions/revoke", selector)).status == 400
    assert (await bob.post(f"{path}/revoke", selector)).status == 403
    await ann.post("identity/self/sessions/revoke", selector)
    assert (await ann.status(), await wiki.status()) == (302, 200)
    await server.call("update", f"{path}/revoke", {"accessor": logins["https://wiki.example"]["accessor"]})
    assert await wiki.status() == 302
    await ann.enter()
    assert (await server.call("update", f"{path}/revoke", {"all": True})).data["revoked_sessions"] == 2


@pytest.mark.parametrize("event", ["moved and moved back", "deleted and created again"])
async def test_logins_end_for_good_with_their_application_or_its_address(server, ann, event):
    wiki = await (await add_wiki(ann)).enter()
    if event == "moved and moved back":
        await server.call("update", CLIENT, {"protected_address": "https://new.example"})
    else:
        await server.call("delete", CLIENT)
    await server.call("update", CLIENT, {"protected_address": APP, "assignments": "family"})
    assert (await ann.status(), await wiki.status()) == (302, 200)
    listed = (await server.call("read", f"identity/entity/id/{server.ids['ann']}/sessions")).data["sessions"]
    assert [session.get("application") for session in listed] == [None, "https://wiki.example"]
    await ann.enter()


async def test_logins_and_refresh_tokens_have_separate_limits(server, http, ann, monkeypatch):
    monkeypatch.setattr(refresh_grants, "MAX_GRANTS_PER_ENTITY", 1)
    monkeypatch.setattr(refresh_grants, "MAX_GATE_LOGINS_PER_ENTITY", 1)
    client = {"client_id": "git", "client_type": "public", "assignments": "family", "refresh_token_ttl": DAY}
    await server.call("update", "identity/oidc/key/fast", {"algorithm": "ES256", "allowed_client_ids": "*"})
    await server.call("update", "identity/oidc/client/git", client | {"redirect_uris": "https://git", "key": "fast"})
    request = {"client_id": "git", "redirect_uri": "https://git", "scope": "openid", "response_type": "code"}
    code = (await ann.post(f"{PROVIDER}/authorize", request | {"code_challenge": "v" * 43})).json["code"]
    grant = {"grant_type": "authorization_code", "code": code, "code_verifier": "v" * 43}
    tokens = (await ann.post(f"{PROVIDER}/token", request | grant)).json
    assert await ann.status() == 200
    await Visitor(http).enter("ann")
    assert await ann.status() == 302
    refresh = {"client_id": "git", "grant_type": "refresh_token", "refresh_token": tokens["refresh_token"]}
    assert (await ann.post(f"{PROVIDER}/token", refresh)).status == 200


async def test_an_application_in_a_namespace(server, http, ann):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "team/auth/userpass/users/tom", {"password": PASSWORD})
    await server.call("update", f"team/{CLIENT}", {"protected_address": APP, "assignments": "allow_all"})
    assert "uri /gate/team/app/@" in (await server.call("read", f"team/{CLIENT}/proxy")).data["caddy"]
    tom = Visitor(http, "/gate/team/app", namespace="team/")
    assert f"/ui/vault/team/{PROVIDER}/authorize" in (await tom.open()).headers["location"]
    await tom.enter("tom")
    assert await replace(tom, gate="/gate/app").status(x_vault_namespace="team") == 302
    assert await replace(ann, gate=tom.gate).status() == 302
    await replace(tom, namespace="").log_in("ann")
    assert await tom.status() == 302


# Settings


@pytest.mark.parametrize(
    ("name", "settings", "message"),
    [
        *(("new", {"protected_address": address}, "HTTPS URL") for address in
          ("http://a.example", "https://a.example/path", "a.example", "https://a.example{", "https://u@a.example")),
        ("new", {"protected_address": f"{APP}:8443"}, "has this host name"),
        ("new", {"protected_address": "https://Caveau.example:8443"}, "has this host name"),
        ("app", {"protected_address": "https://caveau.example"}, "has this host name"),
        ("app", {"redirect_uris": "https://a.example/cb"}, "gets no tokens"),
        ("app", {"client_credentials": True}, "gets no tokens"),
        ("app", {"refresh_token_ttl": 60}, "gets no tokens"),
        ("app", {"protected_address": ""}, "cannot be added or removed"),
    ],
)  # fmt: skip
async def test_invalid_settings_are_rejected(server, name, settings, message):
    with pytest.raises(InvalidRequest, match=message):
        await server.call("update", f"identity/oidc/client/{name}", settings)


async def test_the_address_is_stored_as_a_browser_spells_it(server, ann):
    await server.call("update", CLIENT, {"protected_address": "https://APP.example:443/"})
    assert (await server.call("read", CLIENT)).data["protected_address"] == APP
    assert await ann.status() == 200


async def test_access_can_be_removed_after_the_server_has_moved_to_the_applications_host(server, ann):
    await server.call("update", "sys/config/address", {"address": f"{APP}:8200"})
    await ann.enter()
    await server.call("update", CLIENT, {"assignments": []})
    assert await ann.status() == 403


# What a logout or a new requirement leaves


async def test_a_logout_revokes_the_codes_of_only_that_browser(http, monkeypatch):
    monkeypatch.setattr(browsers, "_CODES_PER_PAGE", 1)
    visitors = [Visitor(http), Visitor(http)]
    for visitor in visitors:
        await visitor.log_in("ann")
    callbacks = [(visitor, await visitor.callback()) for visitor in (visitors[0], *visitors)]
    await replace(visitors[0], token="").post("identity/oidc/browser/logout")
    statuses = [(await visitor.status(callback), await visitor.status()) for visitor, callback in callbacks]
    assert statuses == [(302, 302), (302, 302), (302, 200)]


async def test_the_logout_at_an_application_needs_no_cookie_of_the_server(ann, http):
    other, stolen = await Visitor(http).enter("ann"), replace(ann, cookies=dict(ann.cookies))
    for _ in range(2):
        assert await ann.status("/.caveau/logout") == 302
    assert (await stolen.status(), await other.status()) == (302, 200)


@pytest.mark.parametrize(("pasted", "status"), [("ann", 200), ("bob", 302)])
async def test_a_pasted_token_ends_the_logins_of_another_user(ann, server, pasted, status):
    await replace(ann, token=await log_in(server, pasted)).post("identity/oidc/browser/logout", {"keep_own": True})
    assert await ann.status() == status


async def test_only_the_first_holder_of_an_email_address_has_it_in_the_header(ann, http, server):
    for name in ("ann", "bob"):
        await server.call("update", f"identity/entity/name/{name}", {"metadata": {"email": "ann@example.com"}})
    visitors = ann, await Visitor(http).enter("bob")
    assert [(await visitor.open()).headers["remote-email"] for visitor in visitors] == ["ann@example.com", ""]


@pytest.mark.parametrize("is_optional", [False, True])
async def test_requiring_a_second_factor_ends_the_logins_without_one(ann, http, server, is_optional):
    bob, wiki, totp = await Visitor(http).enter("bob"), await add_wiki(ann), Totp("JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP")
    earlier_code = await wiki.callback()
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "home"})).data["method_id"]
    key = {"method_id": method, "entity_id": server.ids["ann"], "key": totp.key}
    await server.call("update", "identity/mfa/method/totp/admin-generate", key)
    rule = {"mfa_method_ids": method, "identity_entity_ids": server.ids["ann"], "with_key_only": is_optional}
    await server.call("update", "identity/mfa/login-enforcement/ann", rule)
    assert (await ann.status(), await bob.status()) == (200 if is_optional else 302, 200)
    if is_optional:
        return
    assert (await wiki.status(earlier_code), await wiki.status()) == (302, 302)
    assert (await wiki.authorize()).json["error"] == "login_required"
    pending = (await ann.post("auth/userpass/login/ann", {"password": PASSWORD})).json["auth"]["mfa_requirement"]
    payload = {method: [totp.code(totp.counter(server.clock.time()))]}
    login = await ann.post("sys/mfa/validate", {"mfa_request_id": pending["mfa_request_id"], "mfa_payload": payload})
    ann.token = login.json["auth"]["client_token"]
    await ann.enter()


@pytest.mark.parametrize(("address", "status"), [("https://new.example", 302), ("https://caveau.example:8200", 200)])
async def test_a_login_ends_when_a_logout_could_no_longer_find_it(server, ann, address, status):
    await server.call("update", "sys/config/address", {"address": address})
    assert await ann.status() == status
    await server.call("update", "sys/config/address", {"address": "https://caveau.example"})
    assert await ann.status() == status


@pytest.mark.parametrize(
    ("origin", "field"), [("https://old.example", "error"), ("https://caveau.example:443", "code")]
)
async def test_a_page_of_a_former_address_gets_no_code(server, ann, origin, field):
    query = dict(parse_qsl(urlsplit((await Visitor(ann.http).open()).headers["location"]).query))
    headers = {"origin": origin, "host": origin.removeprefix("https://")}
    assert field in (await ann.http.request("POST", f"/v1/{PROVIDER}/authorize", query, ann.token, **headers)).json


@pytest.mark.parametrize("setting", ["address", "issuer"])
async def test_a_detour_back_to_the_former_name_revives_no_login(server, ann, setting):
    if setting == "issuer":
        for issuer in ("https://new.example", ""):
            await server.call("update", PROVIDER, {"issuer": issuer})
    else:
        await server.call("delete", "sys/config/address")
        await server.call("update", "sys/config/address", {"address": "https://caveau.example"})
    assert await ann.status() == 302
