"""Client for the ACL token APIs of Consul and Nomad (developer.hashicorp.com/consul/api-docs/acl and
developer.hashicorp.com/nomad/api-docs/acl).
"""

import re
from collections.abc import Mapping
from functools import partial
from ssl import SSLContext
from typing import Any
from urllib.parse import quote, urlencode

import orjson

from ...framework.clients.http_client import ConnectError, HttpClient, TransportError
from ...framework.clients.json_api import ApiError
from ...framework.clients.retries import ApiRetries
from ...framework.messages import NOTHING

_FORBIDDEN, _NOT_FOUND = 403, 404
# The status differs between products and versions, and a 404 may also come from a proxy.
_TOKEN_NOT_FOUND = re.compile("ACL not found|Cannot find token to delete|nonexistent token")
_MALFORMED_TOKEN = "failed to parse signed token"  # Nomad returns 500 for a malformed token.
_MAX_REASON_LENGTH = 500
_MAX_TOKEN_LIST_BYTES = 256 << 20  # bytes; about half a million tokens


class RequestRejected(ApiError):
    """The request was rejected or never sent, so it definitely had no effect."""


class AclApi:
    """API client for one server, authenticated with one token.

    ``service`` is "Consul" or "Nomad". If ``tls`` is None, the system's CAs are trusted.
    """

    def __init__(self, service: str, url: str, token: str, tls: SSLContext | None = None) -> None:
        self._service, self.url = service, url
        self._headers = {"Accept": "application/json", f"X-{service}-Token": token}
        self._client = HttpClient(tls or "")

    async def create_token(self, token: Mapping[str, Any]) -> dict[str, Any]:
        """Create a token and return it with its ``AccessorID`` and ``SecretID``. Raises ApiError."""
        created = await self.request("PUT", "acl/token", token)
        if not isinstance(created, dict) or not created.get("SecretID"):
            raise ApiError(f"{self._service} responded without a token")
        return created

    async def delete_token(self, accessor: str, scope: Mapping[str, str] = NOTHING) -> None:
        """Delete a token if it exists. ``scope`` has its namespace and partition. Raises ApiError."""
        try:
            await self.request("DELETE", f"acl/token/{quote(accessor, safe='')}", place=scope)
        except ApiError as error:
            # Consul returns the same error if the token that authenticates this request is unknown.
            if not _TOKEN_NOT_FOUND.search(str(error)) or not await self.is_token_valid():
                raise

    async def has_token(self, accessor: str, scope: Mapping[str, str] = NOTHING) -> bool:
        """Return whether the server confirms that a token exists. Raises ApiError."""
        try:
            return bool(await self.request("GET", f"acl/token/{quote(accessor, safe='')}", place=scope))
        except ApiError as error:
            if error.upstream_status not in (_FORBIDDEN, _NOT_FOUND) or not await self.is_token_valid():
                raise
            return False

    async def has_legacy_token(self, secret: str) -> bool:
        """Return whether a legacy Consul token exists. Raises ApiError."""
        return bool(await self.request("GET", f"acl/info/{quote(secret, safe='')}"))

    async def create_legacy_token(self, secret: str, name: str, rules: str) -> None:
        """Create a legacy Consul token with inline rules. Raises ApiError; Consul 1.11 and later reject this."""
        await self.request("PUT", "acl/create", {"ID": secret, "Name": name, "Type": "client", "Rules": rules})

    async def delete_legacy_token(self, secret: str) -> None:
        """Delete a legacy Consul token if it exists. Raises ApiError."""
        await self.request("PUT", f"acl/destroy/{quote(secret, safe='')}")

    async def accessors_by_name(self) -> dict[str, str]:
        """Return a mapping from name to accessor for all tokens. Raises ApiError."""
        tokens = await self.request("GET", "acl/tokens", longest=_MAX_TOKEN_LIST_BYTES)
        return {token["Name"]: token["AccessorID"] for token in tokens}

    async def bootstrap(self, secret: str) -> str:
        """Bootstrap the ACL system, and return the secret of the initial management token.

        The token gets ``secret``, unless the server is too old to support that and generates its own. Raises ApiError,
        for example if the ACL system has already been bootstrapped.
        """
        created = await self.request("PUT", "acl/bootstrap", {"BootstrapSecret": secret})
        return str(created["SecretID"])

    async def is_token_valid(self) -> bool:
        """Return whether the server accepts the token of this client. Raises ApiError."""
        try:
            await self.request("GET", "acl/token/self")
        except ApiError as error:
            if error.upstream_status not in (_FORBIDDEN, _NOT_FOUND) and _MALFORMED_TOKEN not in str(error):
                raise
            return False
        return True

    async def request(
        self, method: str, path: str, body: Mapping[str, Any] | None = None, *, place: Mapping[str, str] = NOTHING,
        longest: int = 1 << 20,
    ) -> Any:  # fmt: skip
        """Send a request and return the decoded JSON response, or None if the body is empty.

        The request is retried only if it was rate limited. Raises RequestRejected if it definitely had no effect, and
        ApiError for other failures.
        """
        url = f"{self.url}/v1/{path}" + (f"?{urlencode(place)}" if place else "")
        raw = None if body is None else orjson.dumps(body)
        try:
            response = await self._client.request(
                method, url, headers=self._headers, body=raw, max_body_bytes=longest,
                retries=partial(ApiRetries, repeatable=False),
            )  # fmt: skip
        except TransportError as error:
            error_type = RequestRejected if isinstance(error, ConnectError) else ApiError
            raise error_type(f"{self._service} cannot be reached: {error}") from None
        if response.status >= 300:
            reason = " ".join(response.body.decode(errors="replace").split())[:_MAX_REASON_LENGTH]
            error_type = RequestRejected if response.status < 500 else ApiError
            raise error_type(f"{self._service} returned {response.status}: {reason}", response.status)
        try:
            return orjson.loads(response.body) if response.body else None
        except ValueError:
            raise ApiError(f"{self._service} did not respond with JSON: check the address", response.status) from None

    async def close(self) -> None:
        await self._client.close()
