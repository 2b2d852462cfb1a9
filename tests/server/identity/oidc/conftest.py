"""A server with the user Ada, who is in a group, and an OIDC client that she is allowed to log in to."""

import base64
import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import jwt
import pytest
from caveau.framework import Response
from caveau.tests.server.identity.conftest import IdentityServer

CALLBACK = "https://app/cb"
VERIFIER = "v" * 43
CHALLENGE = base64.urlsafe_b64encode(hashlib.sha256(VERIFIER.encode()).digest()).rstrip(b"=").decode()


def unverified_claims(token: str) -> dict[str, Any]:
    """Return the claims of a JWT without verifying its signature."""
    return jwt.decode(token, options={"verify_signature": False})


@dataclass
class Provider:
    """Drives the OIDC provider as a client and its user would. ``ada`` is the user's token, and ``id`` is her entity
    ID.
    """

    server: IdentityServer
    ada: str
    id: str
    group: str
    client: dict[str, Any]

    async def authorize(self, *, token: str | None = None, provider: str = "default", **params: Any) -> Response:
        body = {
            "response_type": "code",
            "client_id": self.client["client_id"],
            "redirect_uri": CALLBACK,
            "scope": "openid",
            "state": "s",
        }
        body = {name: value for name, value in (body | params).items() if value is not None}
        path = f"identity/oidc/provider/{provider}/authorize"
        return await self.server.call("update", path, body, self.ada if token is None else token)

    async def code(self, **params: Any) -> str:
        return (await self.authorize(**params)).data["code"]

    async def exchange(self, code: str, *, provider: str = "default", basic: str = "", **params: Any) -> Response:
        """Call the token endpoint. ``basic`` is the ``id:secret`` pair for HTTP Basic authentication."""
        body = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": CALLBACK,
            "client_id": self.client["client_id"],
            "client_secret": self.client.get("client_secret", ""),
        }
        body = {name: value for name, value in (body | params).items() if value is not None}
        headers = {"Authorization": "Basic " + base64.b64encode(basic.encode()).decode()} if basic else {}
        return await self.server.call("update", f"identity/oidc/provider/{provider}/token", body, "", headers=headers)

    async def tokens(self, **params: Any) -> dict[str, Any]:
        """Log in to the client, and return the token response. ``params`` are for the authorization request."""
        return (await self.exchange(await self.code(**params))).data

    async def refresh(self, tokens: dict[str, Any], **params: Any) -> dict[str, Any]:
        """Use the refresh token of a token response, and return the next token response or the error."""
        grant = {"grant_type": "refresh_token", "refresh_token": tokens["refresh_token"], "redirect_uri": None}
        return (await self.exchange("", **grant | params)).data

    async def userinfo(self, access_token: str, provider: str = "default", **headers: str) -> Response:
        headers = {"Authorization": f"Bearer {access_token}"} | headers
        return await self.server.call("read", f"identity/oidc/provider/{provider}/userinfo", token=access_token,
                                      headers=headers)  # fmt: skip

    async def add_login_alias(self, entity_id: str) -> str:
        """Add the alias that a real login would have created, and return its ID."""
        alias = {"name": entity_id, "mount_accessor": self.server.accessor(), "canonical_id": entity_id}
        return (await self.server.write("entity-alias", **alias))["id"]

    async def register(self, name: str = "app", **params: Any) -> dict[str, Any]:
        """Register an OIDC client and use it for subsequent requests."""
        await self.server.write(
            f"oidc/client/{name}", **({"redirect_uris": CALLBACK, "assignments": "allow_all"} | params)
        )
        self.client = await self.server.read(f"oidc/client/{name}")
        return self.client


@pytest.fixture
async def provider() -> AsyncIterator[Provider]:
    server = await IdentityServer().prepare()
    id_ = await server.entity("ada", metadata={"mail": "ada@example.com"})
    group = await server.group("dev", member_entity_ids=[id_])
    await server.policy("tokens", 'path "identity/oidc/token/*" { capabilities = ["read"] }')
    oidc = Provider(server, await server.token_of(id_, "default", "tokens"), id_, group, {})
    await oidc.server.write("oidc/key/fast", algorithm="ES256", allowed_client_ids="*")
    await oidc.register(key="fast")
    yield oidc
    await server.core.stop()
