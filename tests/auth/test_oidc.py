"""OIDC logins. The provider is a second Caveau server, and the tests play the role of the user's browser."""

import asyncio
import contextlib
import json
import re
import time
from urllib.parse import parse_qsl, urlencode, urlsplit

import hvac
import jwt
import pytest
from caveau.auth.jwt.claims import check_authorized_party
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.tests.server.harness import Server
from caveau.tests.server.lockdown.test_lockdown import lock_down
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.rsa_keys import RSA

MOUNT = "auth/oidc/"
CALLBACK = "http://localhost:8250/oidc/callback"
DIRECT = "https://vault.example/v1/auth/oidc/oidc/callback"
UI_CALLBACK = "https://vault.example/ui/vault/auth/oidc/oidc/callback"


class Provider:
    """An OIDC provider with one logged-in user. ``config`` is the matching configuration of the auth method."""

    def __init__(self, address: str, token: str) -> None:
        root = hvac.Client(address, token=token)
        root.sys.enable_auth_method("userpass")
        root.auth.userpass.create_or_update_user("ada", "pw", policies=["default"])
        self.user = hvac.Client(address)
        self.user.auth.userpass.login("ada", "pw")
        root.write("identity/oidc/key/k", algorithm="ES256", allowed_client_ids="*")
        root.write("identity/oidc/scope/extra", template='{"groups": ["dev"], "email": "ada@x.y"}')
        root.write("identity/oidc/provider/p", scopes_supported="extra", allowed_client_ids="*")
        uris = [CALLBACK, DIRECT, DIRECT.replace("auth", "team/auth", 1)]
        root.write("identity/oidc/client/app", redirect_uris=uris, assignments="allow_all", key="k")
        client = root.read("identity/oidc/client/app")["data"]
        self.config = {
            "oidc_discovery_url": f"{address}/v1/identity/oidc/provider/p", "oidc_client_id": client["client_id"],
            "oidc_client_secret": client["client_secret"], "default_role": "r",
        }  # fmt: skip

    async def authorize(self, url: str) -> dict[str, str]:
        """Authorize the request at ``url`` as the user, and return the query parameters of the redirect."""
        query = dict(parse_qsl(urlsplit(url).query))
        return await asyncio.to_thread(self.user.write_data, "identity/oidc/provider/p/authorize", data=query)


@pytest.fixture(scope="module")
def provider():
    with caveau_server() as server:
        yield Provider(server.address, server.token)


@pytest.fixture
async def server(provider):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/oidc", {"type": "oidc"})
    await server.call("update", MOUNT + "config", provider.config)
    await server.call("update", MOUNT + "role/r", {
        "user_claim": "sub", "allowed_redirect_uris": CALLBACK, "oidc_scopes": "extra", "groups_claim": "groups",
        "claim_mappings": {"email": "mail"}, "policies": "p",
    })  # fmt: skip
    yield server
    await server.seal()


async def start_login(server, **overrides):
    data = {"role": "r", "redirect_uri": CALLBACK, "client_nonce": "mine"} | overrides
    return (await server.call("update", MOUNT + "oidc/auth_url", data, token="")).data


async def finish_login(server, callback_params, **overrides):
    data = {"client_nonce": "mine", **callback_params, **overrides}
    return (await server.call("read", MOUNT + "oidc/callback", data, token="")).auth


async def test_a_user_logs_in_at_the_provider(server, provider):
    url = (await start_login(server))["auth_url"]
    params = dict(parse_qsl(urlsplit(url).query))
    assert (params["scope"], params["response_type"], params["code_challenge_method"]) == (
        "openid extra",
        "code",
        "S256",
    )
    auth = await finish_login(server, await provider.authorize(url))
    assert (auth["policies"], auth["metadata"]) == (("default", "p"), {"role": "r", "mail": "ada@x.y"})


async def test_a_quota_for_a_role_counts_logins_at_the_provider(server, provider):
    await server.call("update", "sys/quotas/lease-count/q", {"path": "auth/oidc", "role": "r", "max_leases": 1})
    await finish_login(server, await provider.authorize((await start_login(server))["auth_url"]))
    with pytest.raises(RateLimited):
        await finish_login(server, await provider.authorize((await start_login(server))["auth_url"]))


async def test_a_client_secret_from_a_file_that_ends_in_a_newline(server, provider):
    secret = provider.config["oidc_client_secret"] + "\n"
    await server.call("update", MOUNT + "config", provider.config | {"oidc_client_secret": secret})
    assert await finish_login(server, await provider.authorize((await start_login(server))["auth_url"]))


async def test_a_login_can_be_completed_only_once_and_only_by_its_initiator(server, provider):
    callback_params = await provider.authorize((await start_login(server))["auth_url"])
    altered_state = ("A" if callback_params["state"][0] != "A" else "B") + callback_params["state"][1:]
    for wrong, problem in (
        ({"client_nonce": "other"}, "invalid client_nonce"),
        ({"client_nonce": ""}, "invalid client_nonce"),
        ({"client_nonce": "é"}, "invalid client_nonce"),
        ({"state": "x"}, "Expired or missing OAuth state"),
        ({"state": altered_state}, "Expired or missing OAuth state"),
        ({"code": "x"}, "The provider returned invalid_grant"),
        ({"code": ""}, "No code or id_token received"),
        ({"error": "access_denied", "error_description": "no"}, "returned access_denied: no"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await finish_login(server, callback_params, **wrong)
    await finish_login(server, callback_params)
    # base64 decoders ignore these
    for again in (callback_params["state"], callback_params["state"] + "!", callback_params["state"] + "===="):
        with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
            await finish_login(server, callback_params, state=again)
    late = await provider.authorize((await start_login(server))["auth_url"])
    server.clock.advance(601)
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await finish_login(server, late)


async def test_only_one_of_simultaneous_callbacks_logs_in(server, provider):
    callback_params = await provider.authorize((await start_login(server))["auth_url"])
    results = await asyncio.gather(*(finish_login(server, callback_params) for _ in range(3)), return_exceptions=True)
    assert sum(isinstance(result, dict) for result in results) == 1
    assert all("Expired or missing OAuth state" in str(result) for result in results if not isinstance(result, dict))


async def test_a_code_of_another_login_is_rejected(server, provider):
    one, other = [await provider.authorize((await start_login(server))["auth_url"]) for _ in range(2)]
    with pytest.raises(InvalidRequest, match="invalid_grant"):
        await finish_login(server, one, code=other["code"])


async def test_the_browser_is_sent_only_where_the_role_allows(server):
    await server.call(
        "update", MOUNT + "role/r", {"allowed_redirect_uris": f"{CALLBACK},https://Vault.example/callback"}
    )
    for uri, allowed in (
        ("https://vault.example/callback", True), ("https://vault.example/CALLBACK", False),
        ("https://evil.example/oidc/callback", False), ("http://localhost:8250/other", False),
        ("http://localhost.evil.example:8250/oidc/callback", False), ("http://localhost:9999/oidc/callback", True),
        ("http://[", False),
    ):  # fmt: skip
        assert bool((await start_login(server, redirect_uri=uri))["auth_url"]) is allowed
    with pytest.raises(InvalidRequest, match="missing redirect_uri"):
        await start_login(server, redirect_uri="")


@pytest.mark.advisory("CVE-2026-33757")
async def test_direct_callback_mode_requires_confirmation(server, provider):
    role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct"}
    await server.call("update", MOUNT + "role/d", role)
    started = await start_login(server, role="d", redirect_uri=DIRECT)
    poll = {"state": started["state"], "client_nonce": "mine"}
    with pytest.raises(InvalidRequest, match="authorization_pending"):
        await server.call("update", MOUNT + "oidc/poll", poll, token="")
    callback_params = await provider.authorize(started["auth_url"])
    page = (await server.call("read", MOUNT + "oidc/callback", callback_params, token="")).body.decode()
    assert "Did you begin this login?" in page
    # the user may have been tricked into opening this link
    with pytest.raises(InvalidRequest, match="authorization_pending"):
        await server.call("update", MOUNT + "oidc/poll", poll, token="")
    for wrong in ("x", "é"):
        with pytest.raises(InvalidRequest, match="confirmation does not match this login attempt"):
            await server.call(
                "read", MOUNT + "oidc/callback", {"state": started["state"], "confirmation": wrong}, token=""
            )
    fields = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]+)"', page))
    assert "You are logged in" in (await server.call("read", MOUNT + "oidc/callback", fields, token="")).body.decode()
    with pytest.raises(InvalidRequest, match="invalid client_nonce"):
        await server.call("update", MOUNT + "oidc/poll", poll | {"client_nonce": ""}, token="")
    assert (await server.call("update", MOUNT + "oidc/poll", poll, token="")).auth["metadata"] == {"role": "d"}
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await server.call("update", MOUNT + "oidc/poll", poll, token="")
    for _ in range(2):  # these logins are never polled
        server.clock.advance(601)
        callback_params = await provider.authorize(
            (await start_login(server, role="d", redirect_uri=DIRECT))["auth_url"]
        )
        await server.call("read", MOUNT + "oidc/callback", callback_params, token="")
    assert sum("/done/" in key for key in await server.keys_stored()) == 1


async def test_a_confirmed_direct_login_ends_with_the_sessions_of_its_user(server, provider):
    role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct"}
    await server.call("update", MOUNT + "role/d", role | {"oidc_disable_confirmation": True})

    async def confirm():
        server.clock.advance(1)
        started = await start_login(server, role="d", redirect_uri=DIRECT)
        await server.call("read", MOUNT + "oidc/callback", await provider.authorize(started["auth_url"]), token="")
        return {"state": started["state"], "client_nonce": "mine"}

    entity = (await server.call("update", MOUNT + "oidc/poll", await confirm(), token="")).auth["entity_id"]
    on_the_phone = await confirm()
    await server.call("update", f"identity/entity/id/{entity}/lost-phone")
    with pytest.raises(PermissionDenied, match="log in again"):
        await server.call("update", MOUNT + "oidc/poll", on_the_phone, token="")
    before_lockdown = await confirm()
    await lock_down(server)
    with pytest.raises(PermissionDenied, match="log in again"):
        await server.call("update", MOUNT + "oidc/poll", before_lockdown, token="")
    assert (await server.call("update", MOUNT + "oidc/poll", await confirm(), token="")).auth["entity_id"] == entity


@pytest.mark.parametrize("uris", [[DIRECT], [DIRECT, UI_CALLBACK]])
async def test_ui_login_with_a_role_in_direct_callback_mode(server, uris):
    role = {"user_claim": "sub", "allowed_redirect_uris": uris, "callback_mode": "direct"}
    await server.call("update", MOUNT + "role/d", role)
    started = await start_login(server, role="d", redirect_uri=UI_CALLBACK)
    assert dict(parse_qsl(urlsplit(started["auth_url"]).query))["redirect_uri"] == DIRECT
    assert started["state"]
    assert (await start_login(server, role="d", redirect_uri=UI_CALLBACK.replace("vault.", "other.")))["auth_url"] == ""


@pytest.mark.advisory("CVE-2026-33758")
async def test_polling_reports_a_denied_login(server, provider):
    role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct"}
    await server.call("update", MOUNT + "role/d", role)

    async def callback(started, **params):
        return await server.call("read", MOUNT + "oidc/callback", {"state": started["state"], **params}, token="")

    async def assert_poll_fails(started, reason):
        poll = {"state": started["state"], "client_nonce": "mine"}
        with pytest.raises(InvalidRequest, match=reason):
            await server.call("update", MOUNT + "oidc/poll", poll, token="")

    started = await start_login(server, role="d", redirect_uri=DIRECT)
    page = await callback(started, error="access_denied", error_description="<no>")
    assert (page.status, b"access_denied: &lt;no&gt;" in page.body) == (400, True)
    await assert_poll_fails(started, "access_denied: <no>")
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await callback(started, code="x")
    started = await start_login(server, role="d", redirect_uri=DIRECT)
    page = (await callback(started, **await provider.authorize(started["auth_url"]))).body.decode()
    fields = dict(re.findall(r'name="(\w+)" value="([^"]+)"', page))
    assert fields["error"] == "access_denied"  # from the button for users who did not start this login
    await callback(started, **fields)
    await assert_poll_fails(started, "The user did not confirm it")


class DeviceFlowProvider:
    """A mock provider for the device authorization grant (RFC 8628), whose user is slow to approve."""

    key = RSA

    def __init__(self, uri_field: str = "verification_uri") -> None:
        """``uri_field`` is the name of the response field with the URL at which the user enters the code."""
        self.poll_results, self.uri_field = ["authorization_pending", "slow_down", ""], uri_field

    def handle(self, request, body):
        issuer, fields = f"http://{request.headers['Host']}", dict(parse_qsl(body.decode()))
        match request.path:
            case "/.well-known/openid-configuration":
                endpoints = {"token_endpoint": issuer + "/token", "device_authorization_endpoint": issuer + "/device",
                             "userinfo_endpoint": issuer + "/me", "authorization_endpoint": issuer}  # fmt: skip
                return {"issuer": issuer, "jwks_uri": issuer + "/keys", **endpoints}
            case "/keys":
                return {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)]}
            case "/me":  # the access token is for another API
                raise ErrorResponse(401, {"error": "invalid_token"})
            case "/device":
                assert fields == {"client_id": "app", "scope": "openid"}
                return {"device_code": "d", "user_code": "ABCD", self.uri_field: issuer + "/type", "interval": 1}
        assert (fields["device_code"], fields["grant_type"].rpartition(":")[2]) == ("d", "device_code")
        if problem := self.poll_results.pop(0):
            raise ErrorResponse(400, {"error": problem})
        now = int(time.time())
        claims = {"iss": issuer, "aud": "app", "sub": "ann", "iat": now, "exp": now + 60}
        return {"id_token": jwt.encode(claims, self.key, "RS256"), "access_token": "a"}


@pytest.fixture
def television(request):
    with serve_json(DeviceFlowProvider(getattr(request, "param", "verification_uri")).handle) as address:
        yield f"http://{address}"


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_a_form_post_is_redirected_to_the_ui(server, provider, namespace):
    if namespace:
        await server.call("update", "sys/namespaces/team")
        await server.call("update", "team/sys/auth/oidc", {"type": "oidc"})
    at, page = namespace + MOUNT, "https://vault.example/ui/vault/auth/oidc/oidc/callback"
    await server.call("update", at + "config", provider.config | {"oidc_response_mode": "form_post"})
    await server.call("update", at + "role/r", {"allowed_redirect_uris": page, "user_claim": "sub", "policies": "p"})
    params = {"role": "r", "redirect_uri": page, "client_nonce": "mine"}
    url = (await server.call("update", at + "oidc/auth_url", params, token="")).data["auth_url"]
    form, url_base = await provider.authorize(url), dict(parse_qsl(urlsplit(url).query))["redirect_uri"]
    response = await server.call("update", url_base.removeprefix("https://vault.example/v1/"), form, token="")
    url_base, _, query = response.headers["Location"].partition("?")
    assert (response.status, url_base) == (303, page)
    callback_params = {"client_nonce": "mine", **dict(parse_qsl(query))}
    assert (await server.call("read", at + "oidc/callback", callback_params, token="")).auth["token_policies"] == (
        "default",
        "p",
    )


async def test_an_id_token_in_a_form(server, television):
    config = {"oidc_discovery_url": television, "oidc_client_id": "app", "oidc_response_mode": "form_post",
              "oidc_response_types": "id_token"}  # fmt: skip
    await server.call("update", MOUNT + "config", config)
    await server.call("update", MOUNT + "role/r", {"groups_claim": ""})
    params = dict(parse_qsl(urlsplit((await start_login(server))["auth_url"]).query))
    now = int(time.time())
    claims = {"iss": television, "aud": "app", "sub": "ann", "iat": now, "exp": now + 60, "nonce": params["nonce"]}
    state = {"state": params["state"]}
    form, other = (
        state | {"id_token": jwt.encode(claims | overrides, DeviceFlowProvider.key, "RS256")}
        for overrides in ({}, {"nonce": "x"})
    )
    with pytest.raises(InvalidRequest, match="nonce does not match this login attempt"):
        await server.call("update", MOUNT + "oidc/callback", other, token="")
    assert (await server.call("update", MOUNT + "oidc/callback", form, token="")).status == 200
    with pytest.raises(InvalidRequest, match="invalid client_nonce"):
        await finish_login(server, state, client_nonce="other")
    assert (await finish_login(server, state))["metadata"] == {"role": "r"}
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await finish_login(server, state)


@pytest.mark.parametrize("television", ["verification_uri", "verification_url"], indirect=True, ids=["RFC", "Google"])
async def test_device_flow_login(server, television):
    config = {"oidc_discovery_url": television, "oidc_client_id": "app", "oidc_client_secret": "s"}
    await server.call("update", MOUNT + "config", config)
    await server.call("update", MOUNT + "role/tv", {"user_claim": "sub", "callback_mode": "device"})
    started = await start_login(server, role="tv", redirect_uri="")
    assert (started["auth_url"], started["user_code"], started["poll_interval"]) == (television + "/type", "ABCD", "1")
    poll = {"state": started["state"], "client_nonce": "mine"}
    for problem in ("authorization_pending", "slow_down"):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "oidc/poll", poll, token="")
    assert (await server.call("update", MOUNT + "oidc/poll", poll, token="")).auth["metadata"] == {"role": "tv"}


@pytest.mark.parametrize(("claims", "allowed"), [
    ({}, True), ({"azp": "app"}, True), ({"azp": "other"}, False), ({"aud": ["app", "other"]}, False),
    ({"aud": ["app", "other"], "azp": "app"}, True), ({"aud": ["app"]}, True),
])  # fmt: skip
def test_id_tokens_for_another_client(claims, allowed):
    with contextlib.nullcontext() if allowed else pytest.raises(InvalidRequest, match="authorized party"):
        check_authorized_party({"aud": "app"} | claims, "app")


async def test_a_device_login_cannot_be_finished_by_a_browser(server, television):
    config = {"oidc_discovery_url": television, "oidc_client_id": "app", "oidc_client_secret": "s"}
    await server.call("update", MOUNT + "config", config)
    await server.call("update", MOUNT + "role/tv", {"user_claim": "sub", "callback_mode": "device"})
    started = await start_login(server, role="tv", redirect_uri="")
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):  # its ID token needs no nonce
        await finish_login(server, {"state": started["state"], "code": "x"})


async def test_read_responses_omit_the_client_secret(server, provider):
    text = json.dumps([(await server.call("read", MOUNT + path)).data for path in ("config", "role/r")])
    assert provider.config["oidc_client_secret"] not in text
    assert urlencode({"a": provider.config["oidc_client_id"]})[2:] in text


@pytest.mark.parametrize(("values", "problem"), [
    ({"oidc_client_id": ""}, "both 'oidc_client_id' and 'oidc_client_secret'"),
    ({"oidc_response_mode": "x"}, "invalid response_mode"),
    ({"oidc_response_types": "x"}, "invalid response_types"),
    ({"oidc_response_types": "id_token"}, "needs a 'response_mode'"),
])  # fmt: skip
async def test_invalid_configurations_are_rejected(server, provider, values, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", MOUNT + "config", provider.config | values)


@pytest.mark.parametrize("user", ["evil.example\\", ":evil", "evil"])
async def test_a_loopback_redirect_uri_may_differ_only_in_its_port(server, user):
    role = {"user_claim": "sub", "allowed_redirect_uris": "http://localhost:8250/oidc/callback"}
    await server.call("update", MOUNT + "role/d", role)
    assert (await start_login(server, role="d", redirect_uri="http://localhost:9000/oidc/callback"))["auth_url"]
    assert not (await start_login(server, role="d", redirect_uri=f"http://{user}@localhost:9000/oidc/callback"))[
        "auth_url"
    ]
