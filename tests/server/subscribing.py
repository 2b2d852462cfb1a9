"""A client that subscribes to events, as the Vault Secrets Operator does."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import orjson
from caveau.tests.server.overhttp import Client


class Subscriber:
    """A WebSocket event subscription. ``next`` reads one event."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.socket = socket

    async def next(self) -> dict[str, Any]:
        message = await self.socket.receive(10)
        assert message.type is aiohttp.WSMsgType.TEXT, message
        event: dict[str, Any] = orjson.loads(message.data)
        return event

    async def types(self, count: int) -> list[str]:
        """Return the types of the next ``count`` events."""
        return [(await self.next())["data"]["event_type"] for _ in range(count)]

    async def types_and_metadata(self, count: int) -> list[tuple[str, dict[str, str]]]:
        """Return the type and metadata of the next ``count`` events."""
        events = [(await self.next())["data"] for _ in range(count)]
        return [(event["event_type"], event["event"]["metadata"]) for event in events]

    async def closed(self) -> None:
        """Assert that the next message closes the WebSocket."""
        assert (await self.socket.receive(10)).type is aiohttp.WSMsgType.CLOSE


@contextlib.asynccontextmanager
async def subscribed(
    client: Client, pattern: str = "kv*", token: str | None = None, **query: Any
) -> AsyncIterator[Subscriber]:
    """Subscribe to the events that match ``pattern``, by default with the root token.

    The keyword ``at`` selects a namespace and ``headers`` adds request headers. Other keywords are query parameters.
    """
    headers = {"X-Vault-Token": client.server.root if token is None else token, **query.pop("headers", {})}
    url = f"http://{client.listener.address}/v1/{query.pop('at', '')}sys/events/subscribe/{pattern}"
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(url, headers=headers, params={"json": "true", **query}) as socket,
    ):
        yield Subscriber(socket)
