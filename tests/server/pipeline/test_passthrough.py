"""Which of the caller's credentials an engine receives, and which routes may return ``auth``."""

from base64 import b64encode

import pytest
from caveau.common.errors import CaveauError
from caveau.framework import Auth, Engine, NoParams, Request, Response, read, update
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import Server, enable

JWT = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln"
HEADERS = ("Authorization", "Cookie", "X-Other", "X-Vault-MFA", "X-Vault-Token")


class HeaderEchoEngine(Engine):
    """Echoes the request headers, and returns ``auth`` from both a login route and an authenticated route."""

    @read("headers")
    async def headers(self, req: Request, p: NoParams) -> Response:
        """Return the request headers."""
        return Response(data=dict(req.headers))

    @read("public-headers", auth=False)
    async def public_headers(self, req: Request, p: NoParams) -> Response:
        """Return the request headers, without requiring a token."""
        return Response(data=dict(req.headers))

    @update("login", auth=False)
    async def login(self, req: Request, p: NoParams) -> Response:
        """Log in."""
        return Response(auth=Auth(["admin"]))

    @update("role")
    async def role(self, req: Request, p: NoParams) -> Response:
        """Return ``auth`` from a route that is not a login."""
        return Response(auth=Auth(["admin"]))


@pytest.fixture
async def server():
    server = await Server().start()
    server.core.core_engines["curious"] = HeaderEchoEngine
    for entry in (MountEntry.new("curious/", "curious"), MountEntry.new("curious/", "curious", "auth")):
        await enable(server.tenant, entry.tuned(passthrough_request_headers=HEADERS))
    return server


async def received_header(server, path, name, value, token):
    return (await server.call("read", f"curious/{path}", token=token, headers={name: value})).data.get(name)


@pytest.mark.parametrize("path", ["headers", "public-headers"])
@pytest.mark.parametrize("params", [{}, {"id": "chosen by/hand"}, {"type": "batch"}])
async def test_no_header_with_the_token_reaches_an_engine(server, path, params):
    await server.policy("reader", 'path "curious/*" { capabilities = ["read"] }')
    token = await server.token(["reader"], **params)
    for name, value in (
        ("x-vault-token", token),
        ("x-vault-mfa", "totp:123456"),
        ("authorization", f"Bearer {token}"),
        ("authorization", f"Basic {b64encode(f'user:{token}'.encode()).decode()}"),
        ("cookie", f"a=b; token={token.replace('.', '%2E').replace(' ', '%20')}"),
        ("x-other", f"[{token}]"),
        ("x-other", f"another={server.root}"),
    ):
        assert await received_header(server, path, name, value, token) is None, value


async def test_credentials_for_the_engine_itself_are_passed_on(server):
    for value in ("Negotiate YIIC", f"Bearer {JWT}", "Basic dXNlcjpwYXNz", "Basic é"):
        assert await received_header(server, "headers", "authorization", value, server.root) == value
    assert await received_header(server, "headers", "cookie", "session=1", server.root) == "session=1"
    assert await received_header(server, "public-headers", "authorization", f"Bearer {JWT}", JWT) == f"Bearer {JWT}"


async def test_only_the_login_path_of_an_auth_method_creates_a_token(server):
    for path in ("curious/login", "curious/role", "auth/curious/role"):
        with pytest.raises(CaveauError, match="only on the login path of an auth method"):
            await server.call("update", path)
    assert len((await server.call("list", "auth/token/accessors")).data["keys"]) == 1
    assert "admin" in (await server.call("update", "auth/curious/login", token="")).auth["policies"]
