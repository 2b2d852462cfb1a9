"""Okta logins, against a local TLS mock of the documented Authentication API."""

import asyncio
import json
import ssl
from contextlib import contextmanager

import pytest
from caveau.auth.okta import login as module
from caveau.common.errors import InvalidCredentials, InvalidRequest, NotFound, PermissionDenied
from caveau.framework.clients.http_client import HttpClient
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.waiting import eventually

MOUNT = "auth/okta/"
API_TOKEN = "hush-api"
NAME = "ann@house.example"
PUSH = {"id": "opf1", "factorType": "push", "provider": "OKTA"}
TOTP = {"id": "ost1", "factorType": "token:software:totp", "provider": "GOOGLE"}
SMS = {"id": "sms1", "factorType": "sms", "provider": "OKTA"}


def okta_error(status, code, summary):
    return ErrorResponse(status, {"errorCode": code, "errorSummary": summary, "errorCauses": []})


class Okta:
    """A mock of one Okta organization.

    ``status`` is the status of a login with the correct password. ``pushes`` lists the results of successive polls of a
    push notification. ``throttled_requests`` is the number of upcoming requests that return 429.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.status, self.factors, self.pushes, self.number = "SUCCESS", [], ["SUCCESS"], None
        self.groups = ["Everyone", "Dev/Ops"]
        self.next = "{base}/api/v1/users/00u1/groups?after=1&limit=1"
        self.request_log, self.throttled_requests = [], 0

    def handle(self, request, body):
        self.request_log.append((request.path, request.headers.get("X-Forwarded-For")))
        if self.throttled_requests:
            self.throttled_requests -= 1
            raise okta_error(429, "E0000047", "API call exceeded rate limit due to too many requests.")
        media_types = {request.headers.get("Accept"), request.headers.get("Content-Type", "application/json")}
        if media_types != {"application/json"}:
            raise okta_error(
                415, "E0000021", "Accept and/or Content-Type headers likely do not match supported values."
            )
        if request.headers.get("Authorization") not in (None, f"SSWS {API_TOKEN}"):
            raise okta_error(401, "E0000011", "Invalid token provided")
        if request.path.startswith("/api/v1/users/00u1/groups"):
            return self.page(request)
        data = json.loads(body)
        response = {
            "status": self.status,
            "stateToken": "007",
            "_embedded": {"user": {"id": "00u1", "profile": {"login": NAME}}},
        }
        if request.path == "/api/v1/authn":
            if data["username"] not in (NAME, "ann") or data["password"] != "correct-horse":
                raise okta_error(401, "E0000004", "Authentication failed")
            response["_embedded"]["factors"] = self.factors
            return response
        assert data["stateToken"] == "007"
        if request.path == "/api/v1/authn/factors/ost1/verify":
            if data["passCode"] != "123456":
                raise okta_error(403, "E0000068", "Invalid Passcode/Answer")
            return response | {"status": "SUCCESS"}
        assert request.path == "/api/v1/authn/factors/opf1/verify"
        result = self.pushes.pop(0) if len(self.pushes) > 1 else self.pushes[0]
        if result == "SUCCESS":
            return response | {"status": "SUCCESS"}
        if self.number is not None:
            response["_embedded"]["factor"] = PUSH | {"_embedded": {"challenge": {"correctAnswer": self.number}}}
        return response | {"status": "MFA_CHALLENGE", "factorResult": result}

    def page(self, request):
        """Return one page of the user's groups. Each page has one group."""
        number = int("after=1" in request.path)
        if not number and len(self.groups) > 1:
            request.link = f'<{self.next.format(base=self.url)}>; rel="next"'
        return [{"id": "00g", "profile": {"name": name}} for name in self.groups[number : number + 1]]


@contextmanager
def serve_okta(directory):
    ca, mock = CertificateAuthority(directory), Okta()
    pair, context = ca.issue("okta"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    mock.trusted = ca.pem.read_text()
    with serve_json(mock.handle, context) as address:
        mock.url = f"https://{address}"
        mock.place = dict(zip(("org_name", "base_url"), address.split(".", 1), strict=True))  # 127 and 0.0.1:PORT
        yield mock


@pytest.fixture
def okta(tmp_path_factory):
    """Each test has its own mock, because a request that a login has abandoned can arrive after the test has ended."""
    with serve_okta(tmp_path_factory.mktemp("okta")) as mock:
        yield mock


@pytest.fixture
async def server(okta, monkeypatch):
    monkeypatch.setattr(module, "HttpClient", lambda: HttpClient(okta.trusted))
    monkeypatch.setattr(module, "_POLL_SECONDS", 0.001)
    server = await Server().start()
    await server.call("update", "sys/auth/okta", {"type": "okta"})
    await configure(server, **okta.place, api_token=API_TOKEN)
    yield server
    await server.seal()


async def configure(server, **settings):
    return await server.call("update", MOUNT + "config", settings)


async def login(server, username="ann@house.example", password="correct-horse", **more):
    return await server.call("update", MOUNT + f"login/{username}", {"password": password, **more}, token="")


async def assert_rejected(server, problem, error=InvalidCredentials, **more):
    with pytest.raises(error, match=problem):
        await login(server, **more)


async def test_policies_come_from_the_user_and_their_groups(server):
    await server.call("update", MOUNT + "users/Ann@house.example", {"policies": "mine", "groups": "Night"})
    for group, policies in (("Everyone", "all"), ("dev/ops", "Dev"), ("night", "night"), ("others", "no")):
        await server.call("update", MOUNT + f"groups/{group}", {"policies": policies})
    auth = (await login(server)).auth
    assert auth["policies"] == ("all", "default", "dev", "mine", "night")
    assert auth["metadata"] == {"username": "ann@house.example", "policies": "all,dev,mine,night"}
    response = await server.call("read", MOUNT + "users/ann@house.example")
    assert response.data == {"policies": ["mine"], "groups": ["Night"]}
    listed = {"keys": ["dev/ops", "everyone", "night", "others"]}  # Terraform's provider crashes if a name is cut off
    assert (await server.call("list", MOUNT + "groups")).data == listed
    assert (await server.call("list", MOUNT + "groups", {"after": "dev/ops", "limit": 1})).data == {
        "keys": ["everyone"]
    }


async def test_a_throttled_login_is_retried(server, okta):
    """Okta allows four logins per user per second."""
    okta.throttled_requests = 1
    await login(server)


async def test_users_are_listed_as_written(server):
    """Terraform would otherwise find a change whenever a name contains a capital letter."""
    for name in ("Zoe", "ann@house.example", "Ann@House.example", "bob"):
        await server.call("update", MOUNT + f"users/{name}", {"policies": "mine"})
    assert (await server.call("list", MOUNT + "users")).data == {"keys": ["Ann@House.example", "bob", "Zoe"]}
    rest = await server.call("list", MOUNT + "users", {"after": "Ann@House.example", "limit": 1})
    assert rest.data == {"keys": ["bob"]}
    assert "mine" in (await login(server)).auth["policies"]
    await server.call("delete", MOUNT + "users/zoe")
    assert "Zoe" not in (await server.call("list", MOUNT + "users")).data["keys"]


async def test_short_and_long_names_are_one_entity(server, okta):
    okta.factors = [TOTP]
    entity_ids = set()
    for okta.status in ("SUCCESS", "MFA_REQUIRED"):
        entity_ids |= {(await login(server, name, totp="123456")).auth["entity_id"] for name in (NAME, "ann")}
    assert len(entity_ids) == 1


async def test_another_organization(server, okta):
    moved = await server.call("update", MOUNT + "config", {"org_name": "elsewhere"})
    assert "org_name or base_url has changed: requests there now use the stored api_token" in moved.warnings
    await configure(server, org_name="elsewhere", api_token="another")
    await configure(server, **okta.place, api_token=API_TOKEN)
    assert (await login(server)).auth


async def test_groups_are_external_groups_of_the_identity(server):
    group = (await server.call("update", "identity/group", {"type": "external", "policies": "external"})).data["id"]
    accessor = (await server.call("read", "sys/auth")).data["okta/"]["accessor"]
    alias = {"name": "everyone", "mount_accessor": accessor, "canonical_id": group}
    await server.call("update", "identity/group-alias", alias)
    assert (await login(server)).auth["identity_policies"] == ("external",)


async def test_without_an_api_token_there_are_only_local_groups(server, okta):
    await configure(server, api_token="")
    await server.call("update", MOUNT + "groups/everyone", {"policies": "all"})
    response = await login(server)
    assert (response.auth["policies"], response.warnings) == (("default",), [])
    await configure(server, api_token=API_TOKEN)
    okta.groups = []
    assert "no Okta groups found" in (await login(server)).warnings[0]


async def test_rejected_logins(server, okta):
    await assert_rejected(server, "Okta auth failed: Authentication failed", password="wrong")
    await assert_rejected(server, "Okta auth failed: Authentication failed", username="bob")
    for more in ({"password": ""}, {"username": "a\ufe00"}, {"password": "\ud800"}):
        await assert_rejected(server, "okta authentication failed", **more)
    for status in ("LOCKED_OUT", "PASSWORD_EXPIRED", "RECOVERY", ""):
        okta.status = status
        await assert_rejected(server, "^okta authentication failed$")
        await server.call("update", f"sys/locked-users/{await accessor(server)}/unlock/ann@house.example")
    okta.status = "MFA_ENROLL"
    await assert_rejected(server, "you must complete MFA enrollment", InvalidRequest)
    okta.status = "PASSWORD_WARN"
    assert "expires soon" in (await login(server)).warnings[0]


async def accessor(server):
    return (await server.call("read", "sys/auth")).data["okta/"]["accessor"]


async def test_a_passcode(server, okta):
    okta.status, okta.factors = "MFA_REQUIRED", [SMS, TOTP]
    assert (await login(server, totp="123456")).auth["client_token"]
    await assert_rejected(server, "Invalid Passcode", totp="000000")
    await assert_rejected(server, "'totp' passcode parameter is required", InvalidRequest)
    await assert_rejected(server, "factor is required", InvalidRequest, totp="123456", provider="okta")
    await assert_rejected(server, "provider must be one of", InvalidRequest, provider="duo")
    okta.factors = [SMS]
    await assert_rejected(server, "factor is required", InvalidRequest, totp="123456")
    await configure(server, bypass_okta_mfa=True)
    assert (await login(server)).auth["client_token"]


async def test_a_push(server, okta):
    okta.status, okta.factors, okta.pushes = "MFA_REQUIRED", [TOTP, PUSH], ["WAITING", "WAITING", "SUCCESS"]
    assert (await login(server)).auth["client_token"]
    for result, problem in (("REJECTED", "denied"), ("TIMEOUT", "failed to complete"), ("ODD", "failed$")):
        okta.pushes = ["WAITING", result]
        await assert_rejected(server, problem)


async def test_a_push_with_a_number_to_choose(server, okta):
    okta.status, okta.factors, okta.pushes, okta.number = "MFA_REQUIRED", [PUSH], ["WAITING"], 42
    await assert_rejected(server, "nonce must be provided", InvalidRequest)
    with pytest.raises(NotFound):
        await server.call("read", MOUNT + "verify/n1", token="")
    waiting = asyncio.create_task(login(server, nonce="n1"))
    challenge = await eventually(lambda: read_number_challenge(server))
    assert challenge == {"correct_answer": 42}
    await assert_rejected(server, "push for this user is already pending", InvalidRequest, nonce="n2")
    okta.pushes = ["SUCCESS"]
    assert (await waiting).auth["client_token"]
    assert await read_number_challenge(server) is None


async def read_number_challenge(server):
    try:
        return (await server.call("read", MOUNT + "verify/n1", token="")).data
    except NotFound:
        return None


async def test_a_push_times_out(server, okta, monkeypatch):
    monkeypatch.setattr(module, "_PUSH_TIMEOUT_SECONDS", 0.1)
    okta.status, okta.factors, okta.pushes = "MFA_REQUIRED", [PUSH], ["WAITING"]
    await assert_rejected(server, "failed to complete multi-factor")


async def test_x_forwarded_for_is_sent_only_if_it_is_a_passthrough_header(server, okta):
    okta.status, okta.factors = "MFA_REQUIRED", [PUSH]
    headers = {"x-forwarded-for": "192.0.2.7"}
    for tuned in ([], ["X-Forwarded-For"]):
        await server.call("update", "sys/auth/okta/tune", {"passthrough_request_headers": tuned})
        await server.call(
            "update", MOUNT + "login/ann@house.example", {"password": "correct-horse"}, "", headers=headers
        )
    assert [address for path, address in okta.request_log if path.endswith("/verify")] == [None, "192.0.2.7"]


async def test_problems_with_okta_lock_out_nobody(server, okta, caplog):
    okta.next = "https://127.0.0.1:1/api/v1/users/00u1/groups"
    await configure(server, api_token="wrong")
    for _ in range(6):
        await assert_rejected(server, "Okta cannot be reached", InvalidRequest)
    assert "Okta returned 401: Invalid token provided" in caplog.text
    await configure(server, api_token=API_TOKEN)
    await assert_rejected(server, "Okta cannot be reached", InvalidRequest)
    assert "the next page of groups points outside the configured Okta URL" in caplog.text
    okta.groups = []
    await login(server)


async def test_lockout(server):
    for _ in range(5):
        await assert_rejected(server, "Authentication failed", password="wrong")
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_renewal_queries_okta_again(server, okta):
    token = (await login(server)).auth["client_token"]
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["renewable"]
    await server.call("update", MOUNT + "groups/everyone", {"policies": "more"})
    with pytest.raises(InvalidRequest, match="policies have changed"):
        await server.call("update", "auth/token/renew-self", token=token)
    okta.status = "LOCKED_OUT"
    with pytest.raises(InvalidRequest, match="okta authentication failed"):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_the_configuration(server, okta):
    with pytest.raises(InvalidRequest, match="org_name is missing"):
        await configure(server, org_name="")
    for settings, problem in (
        ({"org_name": "https://acme.okta.com"}, "first part"), ({"base_url": "okta.com/x"}, "without the organization"),
        ({"base_url": "okta.com@127.0.0.1"}, "without the organization"), ({"org_name": "a."}, "first part"),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await configure(server, **settings)
    data = (await server.call("read", MOUNT + "config")).data
    assert {name: value for name, value in data.items() if not name.startswith("token_")} == {
        **okta.place, "organization": "127", "bypass_okta_mfa": False, "alias_metadata": {},
    }  # fmt: skip
    await server.call("update", "sys/auth/old", {"type": "okta"})
    with pytest.raises(NotFound):
        await server.call("read", "auth/old/config")
    with pytest.raises(InvalidRequest, match="not configured"):
        await server.call("update", "auth/old/login/ann", {"password": "x"}, token="")
    old = {"organization": "acme", "token": "t", "production": False, "ttl": "1h", "bypass_okta_mfa": True}
    assert "bypass_okta_mfa is set" in (await server.call("update", "auth/old/config", old)).warnings[0]
    data = (await server.call("read", "auth/old/config")).data
    assert (data["org_name"], data["base_url"], data["ttl"]) == ("acme", "oktapreview.com", 3600)


async def test_a_short_name_gets_the_mapping_of_the_full_name_unless_it_has_its_own(server):
    tokens = [(await login(server, "ann")).auth]
    await server.call("update", MOUNT + f"users/{NAME}", {"policies": "full"})
    tokens.append((await login(server, "ann")).auth)
    for token in tokens:
        await server.call("update", "auth/token/renew-self", token=token["client_token"])
    await server.call("update", MOUNT + "users/ann", {"policies": "short"})
    tokens.append((await login(server, "ann")).auth)
    assert [token["policies"] for token in tokens] == [("default",), ("default", "full"), ("default", "short")]


async def test_a_short_name_does_not_evade_the_lockout(server):
    for _ in range(5):
        await assert_rejected(server, "Authentication failed", password="wrong")
    await assert_rejected(server, None, PermissionDenied, username="ann")
    server.clock.advance(3600)
    assert (await login(server, "ann")).auth
