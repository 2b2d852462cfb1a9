"""OIDC logins at providers that differ in client authentication and in their userinfo endpoint."""

from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.server.harness import Server
from caveau.tests.support.rsa_keys import RSA

CALLBACK = "http://localhost:8250/oidc/callback"
USERINFO = StubResponse(200, {"sub": "ann", "groups": ["family"]})
INVALID_CLIENT = StubResponse(401, {"error": "invalid_client"})


class Logins:
    """An OIDC auth mount whose provider is a stub, with an external group that grants the policy ``family``."""

    def __init__(self, server, stub):
        self.server, self.stub = server, stub

    async def configure(self, **settings):
        issuer = self.stub.address
        document = {f"{name}_endpoint": f"{issuer}/{name}" for name in ("authorization", "token", "userinfo")}
        keys = {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(RSA.public_key(), as_dict=True)]}
        self.stub.responses = [StubResponse(200, document | keys | {"issuer": issuer, "jwks_uri": f"{issuer}/keys"})]
        config = {"oidc_discovery_url": issuer, "oidc_client_id": "app", "oidc_client_secret": "s3cret"}
        await self.server.call("update", "auth/oidc/config", config | settings)

    def sign(self, **claims):
        return jwt.encode({"iss": self.stub.address, "aud": "app", "sub": "ann", **claims}, RSA, "RS256")

    async def log_in(self, *, before=(), userinfo=USERINFO, encode=lambda tokens: StubResponse(200, tokens), **claims):
        """Log in. The provider returns ``before``, then tokens that have ``claims``, then ``userinfo``."""
        request = {"role": "r", "redirect_uri": CALLBACK}
        url = (await self.server.call("update", "auth/oidc/oidc/auth_url", request, token="")).data["auth_url"]
        query = dict(parse_qsl(urlsplit(url).query))
        id_token = self.sign(iat=int(self.server.clock.time()), nonce=query["nonce"], **claims)
        self.stub.responses = [*before, encode({"access_token": "a", "id_token": id_token}), userinfo]
        self.stub.requests.clear()
        callback = {"code": "c", "state": query["state"]}
        return (await self.server.call("read", "auth/oidc/oidc/callback", callback, token="")).auth

    async def policies(self, auth):
        token = await self.server.call("read", "auth/token/lookup-self", token=auth["client_token"])
        return list(token.data.get("identity_policies") or ())


@pytest.fixture
def stub():
    with serving() as stub:
        yield stub


@pytest.fixture
async def logins(stub):
    server = await Server().start()
    await server.call("update", "sys/auth/oidc", {"type": "oidc"})
    role = {"user_claim": "sub", "groups_claim": "groups", "allowed_redirect_uris": CALLBACK}
    await server.call("update", "auth/oidc/role/r", role)
    group = await server.call("update", "identity/group", {"name": "family", "type": "external", "policies": "family"})
    accessor = (await server.call("read", "sys/auth")).data["oidc/"]["accessor"]
    alias = {"name": "family", "canonical_id": group.data["id"], "mount_accessor": accessor}
    await server.call("update", "identity/group-alias", alias)
    logins = Logins(server, stub)
    await logins.configure()
    yield logins
    await server.seal()


@pytest.mark.parametrize(
    "rejection", [INVALID_CLIENT, StubResponse(400, {"error": "invalid_grant"}), StubResponse(500)]
)
async def test_the_secret_is_sent_in_the_form_if_the_header_is_rejected(logins, rejection):
    await logins.log_in(before=[rejection])
    first, second, _ = logins.stub.requests
    assert (first.headers["authorization"], "client_secret" in first.body) == ("Basic YXBwOnMzY3JldA==", False)
    assert ("authorization" in second.headers, second.body["client_secret"]) == (False, "s3cret")
    await logins.log_in()
    assert logins.stub.requests[0].body["client_secret"] == "s3cret"
    await logins.log_in(before=[INVALID_CLIENT])  # The client's registration has changed.
    assert "authorization" in logins.stub.requests[1].headers


@pytest.mark.parametrize("order", [1, -1])
async def test_the_error_of_the_wrong_authentication_method_does_not_hide_the_real_one(logins, order):
    with pytest.raises(InvalidRequest, match="invalid_grant"):
        await logins.log_in(before=[INVALID_CLIENT, StubResponse(400, {"error": "invalid_grant"})][::order])


async def test_tokens_can_be_returned_as_a_form(logins):
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    assert await logins.log_in(encode=lambda tokens: StubResponse(200, urlencode(tokens).encode(), headers))


@pytest.mark.parametrize(
    "failure",
    [
        StubResponse(502, b"Bad Gateway"),
        StubResponse(401),
        StubResponse(200, b"<html>"),
        StubResponse(200, {"sub": "bob"}),
    ],
)
async def test_a_failed_userinfo_request_fails_the_login_and_keeps_the_groups_of_other_sessions(logins, failure):
    session = await logins.log_in()
    with pytest.raises(CaveauError, match="userinfo"):
        await logins.log_in(userinfo=failure)
    assert await logins.policies(session) == ["family"]


async def test_a_rejected_access_token_is_ignored_only_if_the_id_token_has_all_claims(logins):
    assert await logins.policies(await logins.log_in(userinfo=StubResponse(401), groups=["family"])) == ["family"]
    with pytest.raises(CaveauError, match="status 503"):
        await logins.log_in(userinfo=StubResponse(503), groups=["family"])
    await logins.server.call("update", "auth/oidc/role/r", {"claim_mappings": {"email": "mail"}})
    with pytest.raises(InvalidRequest, match="oidc_skip_userinfo"):
        await logins.log_in(userinfo=StubResponse(401), groups=["family"])
    await logins.configure(oidc_skip_userinfo=True)
    assert (await logins.server.call("read", "auth/oidc/config")).data["oidc_skip_userinfo"] is True
    assert await logins.log_in(userinfo=StubResponse(401))


async def test_signed_userinfo_is_verified(logins):
    def response(token):
        return StubResponse(200, token.encode(), {"Content-Type": "application/jwt; charset=utf-8"})

    assert await logins.policies(await logins.log_in(userinfo=response(logins.sign(groups=["family"])))) == ["family"]
    for token, problem in (
        (logins.sign(aud="other"), "audience"),
        (logins.sign(iss="other"), "different issuer"),
        (logins.sign(sub="bob"), "different user"),
        (jwt.encode({"sub": "ann"}, None, "none"), "validating token"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await logins.log_in(userinfo=response(token))


async def test_an_id_token_for_another_audience_is_rejected_by_default(logins):
    await logins.server.call("update", "auth/oidc/role/r", {"bound_audiences": "api"})
    with pytest.raises(InvalidRequest, match="audience"):
        await logins.log_in(aud="api", azp="app")


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_the_code_of_another_issuer_is_not_sent_to_the_provider(logins, namespace):
    server, honest = logins.server, "https://honest.example"
    if namespace:
        await server.call("update", "sys/namespaces/team")
        await server.call("update", "team/sys/auth/oidc", {"type": "oidc"})
        await server.call("update", "team/auth/oidc/role/r", {"user_claim": "sub", "allowed_redirect_uris": CALLBACK})
        config = {"oidc_discovery_url": logins.stub.address, "oidc_client_id": "app", "oidc_client_secret": "s3cret"}
        await server.call("update", "team/auth/oidc/config", config | {"bound_issuer": honest})
    path, request = f"{namespace}auth/oidc/oidc", {"role": "r", "redirect_uri": CALLBACK}
    url = (await server.call("update", f"{path}/auth_url", request, token="")).data["auth_url"]
    callback = {"code": "c", "state": dict(parse_qsl(urlsplit(url).query))["state"]}
    logins.stub.responses = [StubResponse(400, {"error": "invalid_grant"})]
    with pytest.raises(InvalidRequest, match="different provider"):
        await server.call("read", f"{path}/callback", callback | {"iss": honest}, token="")
    assert "/token" not in [request.path for request in logins.stub.requests]
    with pytest.raises(InvalidRequest, match="invalid_grant"):
        await server.call("read", f"{path}/callback", callback | {"iss": logins.stub.address}, token="")


async def test_the_subject_in_userinfo_must_match_exactly(logins):
    with pytest.raises(InvalidRequest, match="different user"):
        await logins.log_in(sub="7", userinfo=StubResponse(200, {"sub": 7}))


async def test_allow_azp_only_needs_the_audience_bound_and_the_client_as_azp(logins):
    await logins.configure(oidc_allow_azp_only=True)
    with pytest.raises(InvalidRequest, match="audience"):
        await logins.log_in(aud="api", azp="app")
    await logins.server.call("update", "auth/oidc/role/r", {"bound_audiences": "api"})
    assert await logins.log_in(aud="api", azp="app")
    for claims in ({"aud": "api"}, {"aud": "api", "azp": "other"}, {"aud": "other", "azp": "app"}):
        with pytest.raises(InvalidRequest, match="audience"):
            await logins.log_in(**claims)


async def test_groups_in_the_id_token_hide_those_in_userinfo_and_the_log_says_so(logins, caplog):
    for claims in ({}, {"groups": ["family", "work"]}):
        assert await logins.policies(await logins.log_in(**claims)) == ["family"]
    assert "ignoring groups" not in caplog.text
    assert await logins.policies(await logins.log_in(groups=[])) == []
    assert 'the claim "groups" in the ID token takes precedence' in caplog.text
    assert "family" not in caplog.text
