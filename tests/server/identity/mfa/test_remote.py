"""Duo, Okta and PingID, tested against local TLS mocks that follow the documented APIs and verify each request."""

import asyncio
import base64
import hashlib
import hmac
import ssl
from collections.abc import AsyncIterator, Callable
from typing import Any
from urllib.parse import parse_qs, unquote

import jwt
import pytest
from aiohttp import TCPConnector, web
from aiohttp.abc import AbstractResolver
from caveau.common.errors import PermissionDenied
from caveau.framework.clients.http_client import HttpClient
from caveau.server.identity.mfa import okta, remote
from caveau.tests.server.identity.mfa.test_methods import DUO, FILE, OKTA, PINGID

HOST = "127.0.0.1"


class LocalResolver(AbstractResolver):
    """Resolves every host name to the local mock server."""

    def __init__(self, port: int) -> None:
        self.port = port

    async def resolve(self, host: str, port: int = 0, family: int = 0) -> list[Any]:
        return [{"hostname": host, "host": HOST, "port": self.port, "family": family, "proto": 0, "flags": 0}]

    async def close(self) -> None:
        pass


class MockProvider:
    """A mock MFA provider. It records each request and its body, and calls ``respond`` with both to build the
    response.
    """

    respond: Callable[[web.BaseRequest, str], Any]
    port: int

    def __init__(self) -> None:
        self.requests: list[tuple[str, str]] = []

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        body = (await request.read()).decode()
        self.requests.append((f"{request.method} {request.headers['Host']}{request.raw_path}", body))
        result = self.respond(request, body)
        if asyncio.iscoroutine(result):
            result = await result
        if isinstance(result, web.StreamResponse):
            return result
        return web.Response(text=result) if isinstance(result, str) else web.json_response(result)


@pytest.fixture
def tls(authority) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """The TLS context of the mock server, and a client context that trusts it."""
    pair = authority.issue("provider", hosts=(DUO["api_hostname"], "acme.okta.com", "idp.example"))
    serving = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    serving.load_cert_chain(pair.cert, pair.key)
    return serving, ssl.create_default_context(cafile=str(authority.pem))


@pytest.fixture
async def provider(tls, monkeypatch) -> AsyncIterator[MockProvider]:
    provider = MockProvider()
    serving = await asyncio.get_running_loop().create_server(web.Server(provider.handle), HOST, 0, ssl=tls[0])
    port = serving.sockets[0].getsockname()[1]
    provider.port = port
    monkeypatch.setattr(
        remote, "HttpClient", lambda: HttpClient(connector=TCPConnector(resolver=LocalResolver(port), ssl=tls[1]))
    )
    monkeypatch.setattr(okta, "POLL_INTERVAL_SECONDS", 1e-3)
    yield provider
    serving.close()


async def enforce_method(server, kind, **settings):
    """Create an MFA method and require it for userpass logins."""
    server.method = await server.create(kind, "m", **settings)
    await server.enforce()


async def denial_message(server, *passcode):
    """Attempt a login that must be denied, check that the error leaks no secret, and return its message."""
    with pytest.raises(PermissionDenied) as excinfo:
        await server.validate(await server.begin(), *passcode)
    assert "hush" not in str(excinfo.value)
    return str(excinfo.value)


# Duo


def duo_handler(result="allow", known="auth"):
    """Return a mock Duo handler that verifies request signatures. ``known`` is the result of the preauth call."""

    def respond(request, body):
        lines = (request.headers["Date"], "POST", DUO["api_hostname"], request.path, body)
        signed = hmac.new(DUO["secret_key"].encode(), "\n".join(lines).encode(), hashlib.sha1).hexdigest()
        expected = base64.b64encode(f"{DUO['integration_key']}:{signed}".encode()).decode()
        if request.headers["Authorization"] != f"Basic {expected}":
            return web.json_response({"stat": "FAIL", "message": "Invalid signature"}, status=401)
        return {"stat": "OK", "response": {"result": known if request.path.endswith("/preauth") else result}}

    return respond


async def test_duo_sends_a_push(server, provider):
    provider.respond = duo_handler()
    await enforce_method(
        server, "duo", **DUO, push_info="from=login portal&a=~b", username_format="{{identity.entity.name}}@x"
    )
    assert (await server.validate(await server.begin())).auth["client_token"]
    assert [where for where, _ in provider.requests] == [
        f"POST {DUO['api_hostname']}/auth/v2/preauth", f"POST {DUO['api_hostname']}/auth/v2/auth",
    ]  # fmt: skip
    form = {name: value[0] for name, value in parse_qs(provider.requests[1][1]).items()}
    assert form == {"username": "ann-entity@x", "ipaddr": HOST, "factor": "push", "device": "auto",
                     "pushinfo": "from=login portal&a=~b"}  # fmt: skip


async def test_duo_verifies_a_passcode(server, provider):
    provider.respond = duo_handler()
    await enforce_method(server, "duo", **DUO, use_passcode=True)
    assert (await server.log_in("m:passcode=123456")).auth["client_token"]
    assert parse_qs(provider.requests[1][1])["passcode"] == ["123456"]
    assert "a Duo passcode is required, but the request contains none" in await denial_message(server)


async def test_duo_can_allow_a_user_without_a_push(server, provider):
    provider.respond = duo_handler(result="deny", known="allow")
    await enforce_method(server, "duo", **DUO)
    assert (await server.log_in("m")).auth["client_token"]


@pytest.mark.parametrize(("result", "known", "why"), [
    ("deny", "auth", "Duo denied access"), ("allow", "deny", "Duo denied access"), (None, None, "Duo denied access"),
    ("allow", "enroll", "not enrolled"),
])  # fmt: skip
async def test_duo_denies(server, provider, result, known, why):
    provider.respond = duo_handler(result, known)
    await enforce_method(server, "duo", **DUO)
    assert why in await denial_message(server)


async def test_duo_with_a_wrong_key(server, provider):
    provider.respond = duo_handler()
    await enforce_method(server, "duo", **DUO | {"secret_key": "hush-wrong"})
    assert "Duo returned an error: status 401" in await denial_message(server)


async def test_a_user_gets_only_one_push_at_a_time(server, provider):
    pushed, confirmed = asyncio.Event(), asyncio.Event()
    handler = duo_handler()

    async def wait(request, body):
        if request.path.endswith("/auth"):
            pushed.set()
            await confirmed.wait()
        return handler(request, body)

    provider.respond = wait
    await enforce_method(server, "duo", **DUO)
    request = await server.begin()
    first = asyncio.create_task(server.validate(request))
    await pushed.wait()
    assert "another login by the same user is already waiting" in await denial_message(server)
    confirmed.set()
    assert (await first).auth["client_token"]
    assert await server.log_in("m")


# Okta


def okta_handler(*results, factors=({"id": "f1", "factorType": "push", "status": "ACTIVE"},), poll="/transactions/t1"):
    """Return a mock Okta handler whose verify and poll endpoints return ``results`` in order."""
    remaining = list(results)
    factor = "https://acme.okta.com/api/v1/users/00u1/factors/f1"

    def respond(request, body):
        if request.headers["Authorization"] != f"SSWS {OKTA['api_token']}":
            return web.json_response({"errorCode": "E0000011"}, status=401)
        match request.method, request.path:
            case "GET", "/api/v1/users":
                return [{"id": "00u1"}]
            case "GET", "/api/v1/users/ann-entity":
                return {"id": "00u1"}
            case "GET", "/api/v1/users/00u1/factors":
                return list(factors)
            case _, "/api/v1/users/00u1/factors/f1/verify" | "/api/v1/users/00u1/factors/f1/transactions/t1":
                href = poll if poll.startswith("https:") else factor + poll
                return {"factorResult": remaining.pop(0), "_links": {"poll": {"href": href}}}
        return web.json_response({"errorCode": "E0000007"}, status=404)

    return respond


async def test_okta_needs_no_polling_link_if_the_result_is_final(server, provider):
    respond = okta_handler()
    provider.respond = lambda request, body: (
        {"factorResult": "SUCCESS"} if request.method == "POST" else respond(request, body)
    )
    await enforce_method(server, "okta", **OKTA, username_format="{{identity.entity.name}}")
    assert (await server.validate(await server.begin())).auth["client_token"]


async def test_okta_polls_until_the_push_is_confirmed(server, provider):
    provider.respond = okta_handler("WAITING", "WAITING", "SUCCESS")
    await enforce_method(server, "okta", **OKTA)
    assert (await server.validate(await server.begin())).auth["client_token"]
    assert len(provider.requests) == 5
    assert provider.requests[0][0] == "GET acme.okta.com/api/v1/users/ann-entity"


async def test_okta_finds_users_by_email(server, provider):
    provider.respond = okta_handler("SUCCESS")
    await enforce_method(server, "okta", **OKTA, primary_email=True, username_format="{{identity.entity.name}}@x.org")
    assert (await server.log_in("m")).auth["client_token"]
    assert unquote(provider.requests[0][0]).endswith('?limit=2&search=profile.email eq "ann-entity@x.org"')


@pytest.mark.parametrize("result", ["REJECTED", "TIMEOUT", None])
async def test_okta_denies(server, provider, result):
    provider.respond = okta_handler("WAITING", result)
    await enforce_method(server, "okta", **OKTA)
    assert "Okta denied access" in await denial_message(server)


@pytest.mark.parametrize(("responses", "settings", "why"), [
    ({"factors": ({"id": "f1", "factorType": "push", "status": "PENDING_ACTIVATION"},)}, {}, "no active Okta Verify"),
    ({"poll": "https://evil.example/t1"}, {}, "points to a different address"),
    ({"poll": "https://acme.okta.com/api/v1/users/00u1/factors/f1.evil"}, {}, "points to a different address"),
    ({}, {"username_format": "nobody"}, "Okta returned an error: status 404"),
    ({}, {"username_format": "../apps"}, "Okta returned an error: status 404"),
    ({}, {"username_format": "{{identity.entity.metadata.none}}"}, "no username for this entity"),
    ({}, {"api_token": "hush-wrong"}, "Okta returned an error: status 401"),
])  # fmt: skip
async def test_okta_login_is_denied_when_the_push_cannot_be_sent_or_polled(server, provider, responses, settings, why):
    provider.respond = okta_handler("WAITING", **responses)
    await enforce_method(server, "okta", **OKTA | settings)
    assert why in await denial_message(server)


async def test_okta_polling_times_out(server, provider, monkeypatch):
    monkeypatch.setattr(okta, "POLL_INTERVAL_SECONDS", 1e-9)
    monkeypatch.setattr(okta, "PUSH_TIMEOUT_SECONDS", 3e-9)
    provider.respond = okta_handler(*["WAITING"] * 10)
    await enforce_method(server, "okta", **OKTA)
    assert "did not confirm in time" in await denial_message(server)


# PingID

KEY = b"hush-ping-with-256-bits-of-a-key"


def pingid_handler(error=200, key=KEY, captured=None):
    """Return a mock PingID handler that signs with ``key`` and records the decoded request in ``captured``."""

    def respond(request, body):
        payload = jwt.decode(body, KEY, ["HS256"])
        if captured is not None:
            captured.update(header=jwt.get_unverified_header(body), path=request.path, **payload)
        return jwt.encode({"responseBody": {"errorId": error, "errorMsg": "x"}}, key, "HS256")

    return respond


async def test_pingid_confirms(server, provider):
    captured = {}
    provider.respond = pingid_handler(captured=captured)
    await enforce_method(server, "pingid", **PINGID)
    assert (await server.validate(await server.begin())).auth["client_token"]
    assert captured["path"] == "/pingid/rest/4/authonline/do"
    assert (captured["header"]["org_alias"], captured["header"]["token"]) == ("org", "hush-token")
    assert captured["reqBody"] == {"authType": "CONFIRM", "spAlias": "web", "userName": "ann-entity"}
    assert captured["reqHeader"]["secretKey"] == "hush-token"


@pytest.mark.parametrize(("responses", "why"), [
    ({"error": 30001}, "PingID denied access"),
    ({"key": b"the key of somebody else " * 2}, "PingID returned an error: status 200"),
])  # fmt: skip
async def test_pingid_denies(server, provider, responses, why):
    provider.respond = pingid_handler(**responses)
    await enforce_method(server, "pingid", **PINGID)
    assert why in await denial_message(server)


@pytest.mark.parametrize(
    ("old", "new"), [("https://", "http://"), ("use_base64_key=", "use_base64_key=!"), ("use_base64_key=", "token=")]
)
async def test_pingid_requires_https_and_a_valid_key(server, provider, old, new):
    file = base64.b64encode(FILE.replace(old, new).encode()).decode()
    await enforce_method(server, "pingid", settings_file_base64=file)
    assert "the PingID settings" in await denial_message(server)
    assert not provider.requests


# All providers


@pytest.mark.parametrize("reply", ["no JSON", None, [], "{}", {"stat": "OK"}, {"stat": "OK", "response": []}])
@pytest.mark.parametrize(("kind", "settings"), [("duo", DUO), ("okta", OKTA), ("pingid", PINGID)])
async def test_malformed_provider_responses_deny_the_login(server, provider, kind, settings, reply):
    elsewhere = {"Location": "https://evil.example/"}
    provider.respond = lambda request, body: web.Response(status=302, headers=elsewhere) if reply is None else reply
    await enforce_method(server, kind, **settings)
    assert "login MFA validation failed" in await denial_message(server)
    assert len(provider.requests) == 1


async def test_a_provider_with_an_untrusted_certificate_is_rejected(server, provider, monkeypatch):
    provider.respond = duo_handler()
    connector = TCPConnector(resolver=LocalResolver(provider.port))
    monkeypatch.setattr(remote, "HttpClient", lambda: HttpClient(connector=connector))
    await enforce_method(server, "duo", **DUO)
    assert "no response from the MFA provider" in await denial_message(server)
    assert not provider.requests
