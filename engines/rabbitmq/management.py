"""Client for the RabbitMQ management API (rabbitmq.com/docs/http-api-reference)."""

import asyncio
from base64 import b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from ...common.errors import InvalidRequest
from ...framework.clients.http_client import HttpClient
from ...framework.clients.json_api import ApiError, request_json
from .connection import RootCredentials
from .roles import Role

_MAX_CONCURRENT_REQUESTS = 16


class ManagementClient:
    """Sends management API requests as the root user, with limited concurrency."""

    def __init__(self) -> None:
        self._client = HttpClient()
        self._semaphore = asyncio.Semaphore(_MAX_CONCURRENT_REQUESTS)  # Waiting for a slot has no timeout here.

    async def close(self) -> None:
        await self._client.close()

    async def verify_admin(self, login: RootCredentials) -> None:
        """Raise InvalidRequest unless the root user can log in and is an administrator."""
        user = await self._request(login, "GET", "whoami")
        if "administrator" not in (user.get("tags") or ()):
            raise InvalidRequest(f"the user {login.username!r} needs the tag administrator")

    async def user_exists(self, login: RootCredentials, username: str) -> bool:
        """Return whether the RabbitMQ user ``username`` exists."""
        return await self._get_user(login, username) is not None

    async def create_user(self, login: RootCredentials, username: str, password: str, role: Role) -> None:
        """Create a user with the tags, virtual host permissions and topic permissions of ``role``."""
        await self._request(login, "PUT", _path("users", username), {"password": password, "tags": role.tags})
        for vhost, permissions in role.vhosts.items():
            await self._request(login, "PUT", _path("permissions", vhost, username), permissions)
        for vhost, exchanges in role.vhost_topics.items():
            for exchange, permissions in exchanges.items():
                path = _path("topic-permissions", vhost, username)
                await self._request(login, "PUT", path, {"exchange": exchange, **permissions})

    async def delete_user(self, login: RootCredentials, username: str) -> None:
        """Delete a user, if there is one. RabbitMQ then closes its connections."""
        try:
            await self._request(login, "DELETE", _path("users", username))
        except ApiError as error:
            if error.upstream_status != 404:
                raise
            await self.verify_admin(login)  # A proxy without RabbitMQ behind it also returns 404.

    async def change_password(self, login: RootCredentials, password: str) -> None:
        """Set the root user's password, keeping its tags."""
        user = await self._get_user(login, login.username)
        if user is None:
            raise InvalidRequest(
                f"RabbitMQ has no password for {login.username!r}: the user is authenticated by an external service"
            )
        path = _path("users", login.username)
        await self._request(login, "PUT", path, {"password": password, "tags": user["tags"]})

    async def _get_user(self, login: RootCredentials, username: str) -> dict[str, Any] | None:
        """Return RabbitMQ's record of a user, or None if it does not exist."""
        try:
            return await self._request(login, "GET", _path("users", username))
        except ApiError as error:
            if error.upstream_status != 404:
                raise
            return None

    async def _request(
        self, login: RootCredentials, method: str, path: str, body: Mapping[str, Any] | None = None
    ) -> dict[str, Any]:
        """Send a request and return the JSON response, trying the next password after a 401. Raises ApiError."""
        url = f"{login.uri.rstrip('/')}/api/{path}"
        async with self._semaphore:
            *others, last = login.passwords
            for password in others:
                try:
                    return await self._send(login.username, password, method, url, body)
                except ApiError as error:
                    if error.upstream_status != 401:
                        raise
            return await self._send(login.username, last, method, url, body)

    async def _send(
        self, username: str, password: str, method: str, url: str, body: Mapping[str, Any] | None
    ) -> dict[str, Any]:
        """Send one request with basic authentication, and return the JSON response."""
        credentials = b64encode(f"{username}:{password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}"}
        return await request_json(
            self._client, "RabbitMQ", method, url, body=body, headers=headers, retries={"most": 2}
        )


def _path(*names: str) -> str:
    """Join URL-quoted segments into an API path."""
    return "/".join(quote(name, safe="") for name in names)
