"""Fixtures for an in-process server with the rabbitmq engine, and for a real RabbitMQ."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from typing import Any

import pytest
from caveau.tests.server.harness import Server
from caveau.tests.support.rabbitmq import PASSWORD, RabbitMq

_numbers = itertools.count()


class Broker:
    """Test harness for the mounted engine and RabbitMQ. ``root`` is a RabbitMQ user that may create users."""

    def __init__(self, server: Server, node: RabbitMq) -> None:
        self.server, self.node, self.root = server, node, f"admin{next(_numbers)}"
        self.settings = {"connection_uri": node.uri, "username": self.root, "password": PASSWORD}

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        response = await self.server.call(op, f"rabbitmq/{path}", {**(data or {}), **fields})
        return response.data

    async def ask(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request directly to RabbitMQ's management API."""
        return await asyncio.to_thread(self.node, method, path, body)

    async def login(self, user: dict[str, str]) -> bool:
        return await asyncio.to_thread(self.node.login, user["username"], user["password"])

    async def users(self) -> list[str]:
        return await asyncio.to_thread(self.node.users)

    async def settled(self) -> None:
        """Wait until no intents are left to recover."""
        await self.server.wait_for_intents()


@pytest.fixture
async def broker(rabbitmq: RabbitMq) -> AsyncIterator[Broker]:
    harness = Broker(await Server().start(("rabbitmq",)), rabbitmq)
    await asyncio.to_thread(rabbitmq.create_admin, harness.root)
    await harness("update", "config/connection", harness.settings)
    await harness("update", "roles/web", tags="management", vhosts={"/": {"read": ".*"}})
    yield harness
    with contextlib.suppress(Exception):
        await harness.server.call("update", "sys/leases/revoke-prefix/rabbitmq", {"sync": True})
        await harness.server.seal()
