"""Fixtures for an in-process server with the engine at ``aws/``, and for a mock AWS as strict as the real one."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from caveau.tests.auth.amazon import ACCOUNT, ENVIRONMENT, Aws, aws
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.server.harness import Server

from .strict import StrictIam

POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
MANAGED = f"arn:aws:iam::{ACCOUNT}:policy/managed"


class Engine:
    """Test harness for the mounted engine and the mock AWS. ``iam`` is the strict middleware in front of ``amazon``."""

    def __init__(self, server: Server, amazon: Aws, iam: StrictIam) -> None:
        self.server, self.amazon, self.iam = server, amazon, iam

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        return (await self.call(op, path, {**(data or {}), **fields})).data

    async def call(self, op: str, path: str, data: dict[str, Any] | None = None, **fields: Any) -> Any:
        return await self.server.call(op, f"aws/{path}", data, **fields)

    async def configure(self, **fields: Any) -> Any:
        keys = {"access_key": self.amazon.server.access_key, "secret_key": self.amazon.server.secret_key}
        endpoints = dict.fromkeys(("iam_endpoint", "sts_endpoint"), self.amazon.endpoint)
        return await self.call("update", "config/root", {**keys, **endpoints, **fields})

    def users(self) -> list[str]:
        """Return the names of the IAM users that the engine has created."""
        return [name for name in self.amazon.iam.users if name.startswith("vault-")]

    async def recovered(self, seconds: float = 60) -> None:
        """Wait until all intents of failed requests are recovered, advancing the clock by ``seconds`` on each poll."""
        async with asyncio.timeout(120):
            while [key for key in await self.server.plain() if "sys/intent/" in key]:
                await asyncio.sleep(0.05)
                self.server.clock.advance(seconds)
                await self.server.reap()


@pytest.fixture(scope="module")
def moto() -> Iterator[tuple[Aws, StrictIam]]:
    with only_loopback(**ENVIRONMENT), aws() as mock_aws:
        yield mock_aws, StrictIam(mock_aws)


@pytest.fixture
def amazon(moto: tuple[Aws, StrictIam]) -> tuple[Aws, StrictIam]:
    mock_aws, strict = moto
    mock_aws.reset()
    strict.reset()
    mock_aws.iam.create_policy("", "/", json.dumps(POLICY), "managed", {})
    return moto


@pytest.fixture
async def engine(amazon: tuple[Aws, StrictIam]) -> AsyncIterator[Engine]:
    server = Server()
    server.clock.now = time.time()  # the mock AWS uses the real time
    await server.start(("aws",))
    harness = Engine(server, *amazon)
    await harness.configure()
    harness.iam.reset()
    yield harness
    await server.seal()
