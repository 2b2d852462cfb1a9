"""OIDC logins. The provider is a second Caveau server, and the tests play the role of the user's browser."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import time
from urllib.parse import parse_qsl, urlencode, urlsplit

import hvac
import jwt
import pytest
from caveau.auth.jwt.claims import check_party
from caveau.framework.errors import InvalidRequest, RateLimited
from caveau.tests.peers import caveau_server
from caveau.tests.rsa_keys import RSA
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.keepers import Refusal, serving

AT = "auth/oidc/"
CALLBACK = "http://localhost:8250/oidc/callback"
DIRECT = "https://vault.example/v1/auth/oidc/oidc/callback"
PAGE = "https://vault.example/ui/vault/auth/oidc/oidc/callback"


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

    async def agree(self, url: str) -> dict[str, str]:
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
    await server.call("update", AT + "config", provider.config)
    await server.call("update", AT + "role/r", {
        "user_claim": "sub", "allowed_redirect_uris": CALLBACK, "oidc_scopes": "extra", "groups_claim": "groups",
        "claim_mappings": {"email": "mail"}, "policies": "p",
    })  # fmt: skip
    yield server
    await server.seal()


async def begin(server, **overrides):
    data = {"role": "r", "redirect_uri": CALLBACK, "client_nonce": "mine"} | overrides
    return (await server.call("update", AT + "oidc/auth_url", data, token="")).data


async def finish(server, callback_params, **overrides):
    data = {"client_nonce": "mine", **callback_params, **overrides}
    return (await server.call("read", AT + "oidc/callback", data, token="")).auth


async def test_a_user_logs_in_at_the_provider(server, provider):
    url = (await begin(server))["auth_url"]
    params = dict(parse_qsl(urlsplit(url).query))
    assert (params["scope"], params["response_type"], params["code_challenge_method"]) == (
        "openid extra",
        "code",
        "S256",
    )
    auth = await finish(server, await provider.agree(url))
    assert (auth["policies"], auth["metadata"]) == (("default", "p"), {"role": "r", "mail": "ada@x.y"})


async def test_a_quota_for_a_role_counts_logins_at_the_provider(server, provider):
    await server.call("update", "sys/quotas/lease-count/q", {"path": "auth/oidc", "role": "r", "max_leases": 1})
    await finish(server, await provider.agree((await begin(server))["auth_url"]))
    with pytest.raises(RateLimited):
        await finish(server, await provider.agree((await begin(server))["auth_url"]))


async def test_a_client_secret_from_a_file_that_ends_in_a_newline(server, provider):
    secret = provider.config["oidc_client_secret"] + "\n"
    await server.call("update", AT + "config", provider.config | {"oidc_client_secret": secret})
    assert await finish(server, await provider.agree((await begin(server))["auth_url"]))


async def test_a_login_is_finished_once_and_by_whom_it_was_begun(server, provider):
    callback_params = await provider.agree((await begin(server))["auth_url"])
    altered_state = ("A" if callback_params["state"][0] != "A" else "B") + callback_params["state"][1:]
    for wrong, problem in (
        ({"client_nonce": "other"}, "invalid client_nonce"),
        ({"client_nonce": ""}, "invalid client_nonce"),
        ({"client_nonce": "é"}, "invalid client_nonce"),
        ({"state": "x"}, "Expired or missing OAuth state"),
        ({"state": altered_state}, "Expired or missing OAuth state"),
        ({"code": "x"}, "The provider answered invalid_grant"),
        ({"code": ""}, "No code or id_token received"),
        ({"error": "access_denied", "error_description": "no"}, "answered access_denied: no"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await finish(server, callback_params, **wrong)
    await finish(server, callback_params)
    # base64 decoders ignore these
    for again in (callback_params["state"], callback_params["state"] + "!", callback_params["state"] + "===="):
        with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
            await finish(server, callback_params, state=again)
    late = await provider.agree((await begin(server))["auth_url"])
    server.clock.advance(601)
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await finish(server, late)


async def test_only_one_of_simultaneous_callbacks_logs_in(server, provider):
    callback_params = await provider.agree((await begin(server))["auth_url"])
    results = await asyncio.gather(*(finish(server, callback_params) for _ in range(3)), return_exceptions=True)
    assert sum(isinstance(result, dict) for result in results) == 1
    assert all("Expired or missing OAuth state" in str(result) for result in results if not isinstance(result, dict))


async def test_a_code_of_another_login_is_worth_nothing(server, provider):
    one, other = [await provider.agree((await begin(server))["auth_url"]) for _ in range(2)]
    with pytest.raises(InvalidRequest, match="invalid_grant"):
        await finish(server, one, code=other["code"])


async def test_the_browser_is_sent_only_where_the_role_allows(server):
    await server.call("update", AT + "role/r", {"allowed_redirect_uris": f"{CALLBACK},https://Vault.example/callback"})
    for uri, allowed in (
        ("https://vault.example/callback", True), ("https://vault.example/CALLBACK", False),
        ("https://evil.example/oidc/callback", False), ("http://localhost:8250/other", False),
        ("http://localhost.evil.example:8250/oidc/callback", False), ("http://localhost:9999/oidc/callback", True),
        ("http://[", False),
    ):  # fmt: skip
        assert bool((await begin(server, redirect_uri=uri))["auth_url"]) is allowed
    with pytest.raises(InvalidRequest, match="missing redirect_uri"):
        await begin(server, redirect_uri="")


@pytest.mark.advisory("CVE-2026-33757")
async def test_the_server_itself_takes_the_browser_back(server, provider):
    role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct"}
    await server.call("update", AT + "role/d", role)
    started = await begin(server, role="d", redirect_uri=DIRECT)
    poll = {"state": started["state"], "client_nonce": "mine"}
    with pytest.raises(InvalidRequest, match="authorization_pending"):
        await server.call("update", AT + "oidc/poll", poll, token="")
    callback_params = await provider.agree(started["auth_url"])
    page = (await server.call("read", AT + "oidc/callback", callback_params, token="")).body.decode()
    assert "Did you begin this login?" in page
    # the user may have been tricked into opening this link
    with pytest.raises(InvalidRequest, match="authorization_pending"):
        await server.call("update", AT + "oidc/poll", poll, token="")
    for wrong in ("x", "é"):
        with pytest.raises(InvalidRequest, match="cannot be confirmed"):
            await server.call(
                "read", AT + "oidc/callback", {"state": started["state"], "confirmation": wrong}, token=""
            )
    fields = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]+)"', page))
    assert "You are logged in" in (await server.call("read", AT + "oidc/callback", fields, token="")).body.decode()
    with pytest.raises(InvalidRequest, match="invalid client_nonce"):
        await server.call("update", AT + "oidc/poll", poll | {"client_nonce": ""}, token="")
    assert (await server.call("update", AT + "oidc/poll", poll, token="")).auth["metadata"] == {"role": "d"}
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await server.call("update", AT + "oidc/poll", poll, token="")
    for _ in range(2):  # these logins are never polled
        server.clock.advance(601)
        callback_params = await provider.agree((await begin(server, role="d", redirect_uri=DIRECT))["auth_url"])
        await server.call("read", AT + "oidc/callback", callback_params, token="")
    assert sum("/done/" in key for key in await server.keys_stored()) == 1


@pytest.mark.parametrize("uris", [[DIRECT], [DIRECT, PAGE]])
async def test_the_web_page_with_a_role_whose_browsers_return_to_the_server(server, uris):
    role = {"user_claim": "sub", "allowed_redirect_uris": uris, "callback_mode": "direct"}
    await server.call("update", AT + "role/d", role)
    started = await begin(server, role="d", redirect_uri=PAGE)
    assert dict(parse_qsl(urlsplit(started["auth_url"]).query))["redirect_uri"] == DIRECT
    assert started["state"]
    assert (await begin(server, role="d", redirect_uri=PAGE.replace("vault.", "other.")))["auth_url"] == ""


@pytest.mark.advisory("CVE-2026-33758")
async def test_the_client_that_polls_learns_of_a_refusal(server, provider):
    role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct"}
    await server.call("update", AT + "role/d", role)

    async def callback(started, **params):
        return await server.call("read", AT + "oidc/callback", {"state": started["state"], **params}, token="")

    async def assert_poll_fails(started, reason):
        poll = {"state": started["state"], "client_nonce": "mine"}
        with pytest.raises(InvalidRequest, match=reason):
            await server.call("update", AT + "oidc/poll", poll, token="")

    started = await begin(server, role="d", redirect_uri=DIRECT)
    page = await callback(started, error="access_denied", error_description="<no>")
    assert (page.status, b"access_denied: &lt;no&gt;" in page.body) == (400, True)
    await assert_poll_fails(started, "access_denied: <no>")
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await callback(started, code="x")
    started = await begin(server, role="d", redirect_uri=DIRECT)
    page = (await callback(started, **await provider.agree(started["auth_url"]))).body.decode()
    fields = dict(re.findall(r'name="(\w+)" value="([^"]+)"', page))
    assert fields["error"] == "access_denied"  # from the button for users who did not start this login
    await callback(started, **fields)
    await assert_poll_fails(started, "The user did not confirm it")


class Television:
    """A mock provider for the device authorization grant (RFC 8628), whose user is slow to approve."""

    key = RSA

    def __init__(self, place: str = "verification_uri") -> None:
        """``uri_field`` is the name of the response field with the URL at which the user enters the code."""
        self.answers, self.place = ["authorization_pending", "slow_down", ""], place

    def answer(self, request, body):
        issuer, fields = f"http://{request.headers['Host']}", dict(parse_qsl(body.decode()))
        match request.path:
            case "/.well-known/openid-configuration":
                endpoints = {"token_endpoint": issuer + "/token", "device_authorization_endpoint": issuer + "/device",
                             "userinfo_endpoint": issuer + "/me", "authorization_endpoint": issuer}  # fmt: skip
                return {"issuer": issuer, "jwks_uri": issuer + "/keys", **endpoints}
            case "/keys":
                return {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)]}
            case "/me":  # the access token is for another API
                raise Refusal(401, {"error": "invalid_token"})
            case "/device":
                assert fields == {"client_id": "app", "scope": "openid"}
                return {"device_code": "d", "user_code": "ABCD", self.place: issuer + "/type", "interval": 1}
        assert (fields["device_code"], fields["grant_type"].rpartition(":")[2]) == ("d", "device_code")
        if problem := self.answers.pop(0):
            raise Refusal(400, {"error": problem})
        now = int(time.time())
        claims = {"iss": issuer, "aud": "app", "sub": "ann", "iat": now, "exp": now + 60}
        return {"id_token": jwt.encode(claims, self.key, "RS256"), "access_token": "a"}


@pytest.fixture
def television(request):
    with serving(Television(getattr(request, "param", "verification_uri")).answer) as address:
        yield f"http://{address}"


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_a_form_that_a_browser_brings_for_the_web_page(server, provider, namespace):
    if namespace:
        await server.call("update", "sys/namespaces/team")
        await server.call("update", "team/sys/auth/oidc", {"type": "oidc"})
    at, page = namespace + AT, "https://vault.example/ui/vault/auth/oidc/oidc/callback"
    await server.call("update", at + "config", provider.config | {"oidc_response_mode": "form_post"})
    await server.call("update", at + "role/r", {"allowed_redirect_uris": page, "user_claim": "sub", "policies": "p"})
    params = {"role": "r", "redirect_uri": page, "client_nonce": "mine"}
    url = (await server.call("update", at + "oidc/auth_url", params, token="")).data["auth_url"]
    form, url_base = await provider.agree(url), dict(parse_qsl(urlsplit(url).query))["redirect_uri"]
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
    await server.call("update", AT + "config", config)
    await server.call("update", AT + "role/r", {"groups_claim": ""})
    params = dict(parse_qsl(urlsplit((await begin(server))["auth_url"]).query))
    now = int(time.time())
    claims = {"iss": television, "aud": "app", "sub": "ann", "iat": now, "exp": now + 60, "nonce": params["nonce"]}
    state = {"state": params["state"]}
    form, other = (
        state | {"id_token": jwt.encode(claims | overrides, Television.key, "RS256")}
        for overrides in ({}, {"nonce": "x"})
    )
    with pytest.raises(InvalidRequest, match="is of another login"):
        await server.call("update", AT + "oidc/callback", other, token="")
    assert (await server.call("update", AT + "oidc/callback", form, token="")).status == 200
    with pytest.raises(InvalidRequest, match="invalid client_nonce"):
        await finish(server, state, client_nonce="other")
    assert (await finish(server, state))["metadata"] == {"role": "r"}
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):
        await finish(server, state)


@pytest.mark.parametrize("television", ["verification_uri", "verification_url"], indirect=True, ids=["RFC", "Google"])
async def test_a_user_types_a_code_where_there_is_a_browser(server, television):
    config = {"oidc_discovery_url": television, "oidc_client_id": "app", "oidc_client_secret": "s"}
    await server.call("update", AT + "config", config)
    await server.call("update", AT + "role/tv", {"user_claim": "sub", "callback_mode": "device"})
    started = await begin(server, role="tv", redirect_uri="")
    assert (started["auth_url"], started["user_code"], started["poll_interval"]) == (television + "/type", "ABCD", "1")
    poll = {"state": started["state"], "client_nonce": "mine"}
    for problem in ("authorization_pending", "slow_down"):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", AT + "oidc/poll", poll, token="")
    assert (await server.call("update", AT + "oidc/poll", poll, token="")).auth["metadata"] == {"role": "tv"}


@pytest.mark.parametrize(("claims", "allowed"), [
    ({}, True), ({"azp": "app"}, True), ({"azp": "other"}, False), ({"aud": ["app", "other"]}, False),
    ({"aud": ["app", "other"], "azp": "app"}, True), ({"aud": ["app"]}, True),
])  # fmt: skip
def test_id_tokens_for_another_client(claims, allowed):
    with contextlib.nullcontext() if allowed else pytest.raises(InvalidRequest, match="authorized party"):
        check_party({"aud": "app"} | claims, "app")


async def test_a_device_login_cannot_be_finished_by_a_browser(server, television):
    config = {"oidc_discovery_url": television, "oidc_client_id": "app", "oidc_client_secret": "s"}
    await server.call("update", AT + "config", config)
    await server.call("update", AT + "role/tv", {"user_claim": "sub", "callback_mode": "device"})
    started = await begin(server, role="tv", redirect_uri="")
    with pytest.raises(InvalidRequest, match="Expired or missing OAuth state"):  # its ID token needs no nonce
        await finish(server, {"state": started["state"], "code": "x"})


async def test_what_is_shown_has_no_secrets(server, provider):
    text = json.dumps([(await server.call("read", AT + path)).data for path in ("config", "role/r")])
    assert provider.config["oidc_client_secret"] not in text
    assert urlencode({"a": provider.config["oidc_client_id"]})[2:] in text


@pytest.mark.parametrize(("values", "problem"), [
    ({"oidc_client_id": ""}, "both 'oidc_client_id' and 'oidc_client_secret'"),
    ({"oidc_response_mode": "x"}, "invalid response_mode"),
    ({"oidc_response_types": "x"}, "invalid response_types"),
    ({"oidc_response_types": "id_token"}, "needs a 'response_mode'"),
])  # fmt: skip
async def test_configurations_that_make_no_sense_are_refused(server, provider, values, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", AT + "config", provider.config | values)


@pytest.mark.parametrize("user", ["evil.example\\", ":evil", "evil"])
async def test_a_loopback_redirect_uri_may_differ_only_in_its_port(server, user):
    role = {"user_claim": "sub", "allowed_redirect_uris": "http://localhost:8250/oidc/callback"}
    await server.call("update", AT + "role/d", role)
    assert (await begin(server, role="d", redirect_uri="http://localhost:9000/oidc/callback"))["auth_url"]
    assert not (await begin(server, role="d", redirect_uri=f"http://{user}@localhost:9000/oidc/callback"))["auth_url"]
