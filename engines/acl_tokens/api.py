"""The API for ACL tokens of Consul and Nomad (developer.hashicorp.com/consul/api-docs/acl and
developer.hashicorp.com/nomad/api-docs/acl)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import partial
from ssl import SSLContext
from typing import Any
from urllib.parse import quote, urlencode

import orjson

from ...framework.http_client import ConnectError, HttpClient, TransportError
from ...framework.json_api import ApiError
from ...framework.messages import NOTHING
from ...framework.retries import ApiRetries

_FORBIDDEN, _NOT_FOUND = 403, 404
_GONE = re.compile("ACL not found|nonexistent token")  # Consul and Nomad have no status for this
_NO_TOKEN = "failed to parse signed token"  # Nomad answers 500 to texts that cannot be a token
_LONGEST_REASON = 500
_LONGEST_LIST = 256 << 20  # bytes; about half a million tokens


class Refused(ApiError):
    """The request has certainly had no effect."""


class AclApi:
    """Requests to one server with one token. ``service``: Consul or Nomad. ``tls``: None trusts the system's CAs."""

    def __init__(self, service: str, url: str, token: str, tls: SSLContext | None = None) -> None:
        self._service, self._url = service, url
        self._headers = {"Accept": "application/json", f"X-{service}-Token": token}
        self._client = HttpClient(tls or "")

    async def create_token(self, token: Mapping[str, Any]) -> dict[str, Any]:
        """Create a token and return it with its ``AccessorID`` and ``SecretID``. Raises ApiError."""
        created = await self.ask("PUT", "acl/token", token)
        if not isinstance(created, dict) or not created.get("SecretID"):
            raise ApiError(f"{self._service} has answered without a token")
        return created

    async def delete_token(self, accessor: str, place: Mapping[str, str] = NOTHING) -> None:
        """Delete a token, if there is one. ``place``: its namespace and partition. Raises ApiError."""
        try:
            await self.ask("DELETE", f"acl/token/{quote(accessor, safe='')}", place=place)
        except ApiError as error:
            # Consul says the same if it does not know the token of this request
            if not _GONE.search(str(error)) or not await self.is_token_valid():
                raise

    async def create_legacy_token(self, secret: str, name: str, rules: str) -> None:
        """Create a token of Consul with rules of its own. Consul 1.11 and later refuse this. Raises ApiError."""
        await self.ask("PUT", "acl/create", {"ID": secret, "Name": name, "Type": "client", "Rules": rules})

    async def delete_legacy_token(self, secret: str) -> None:
        """Delete such a token, if there is one. Raises ApiError."""
        await self.ask("PUT", f"acl/destroy/{quote(secret, safe='')}")

    async def token_names(self) -> dict[str, str]:
        """Return the accessors of all tokens, by their names. Raises ApiError."""
        tokens = await self.ask("GET", "acl/tokens", longest=_LONGEST_LIST)
        return {token["Name"]: token["AccessorID"] for token in tokens}

    async def bootstrap(self, secret: str) -> str:
        """Create the first token of the server, which may do everything. It gets this ``secret``, unless the server is
        so old that it chooses one itself. Returns the secret. Raises ApiError, also if there was a first token once."""
        created = await self.ask("PUT", "acl/bootstrap", {"BootstrapSecret": secret})
        return str(created["SecretID"])

    async def is_token_valid(self) -> bool:
        """Return whether the server knows the token of these requests. Raises ApiError."""
        try:
            await self.ask("GET", "acl/token/self")
        except ApiError as error:
            if error.answered not in (_FORBIDDEN, _NOT_FOUND) and _NO_TOKEN not in str(error):
                raise
            return False
        return True

    async def ask(
        self, method: str, path: str, body: Mapping[str, Any] | None = None, *, place: Mapping[str, str] = NOTHING,
        longest: int = 1 << 20,
    ) -> Any:  # fmt: skip
        """Send a request and return the JSON value of the answer; None if it is empty. Raises ApiError.

        It is sent again only if the server has refused it because it gets too many requests.
        """
        url = f"{self._url}/v1/{path}" + (f"?{urlencode(place)}" if place else "")
        raw = None if body is None else orjson.dumps(body)
        try:
            response = await self._client.request(
                method, url, headers=self._headers, body=raw, max_body_bytes=longest,
                retries=partial(ApiRetries, repeatable=False),
            )  # fmt: skip
        except TransportError as error:
            kind = Refused if isinstance(error, ConnectError) else ApiError
            raise kind(f"{self._service} cannot be reached: {error}") from None
        if response.status >= 300:
            reason = " ".join(response.body.decode(errors="replace").split())[:_LONGEST_REASON]
            kind = Refused if response.status < 500 else ApiError
            raise kind(f"{self._service} answered {response.status}: {reason}", response.status)
        try:
            return orjson.loads(response.body) if response.body else None
        except ValueError:
            raise ApiError(
                f"{self._service} has answered without JSON: is the address right?", response.status
            ) from None

    async def close(self) -> None:
        await self._client.close()
