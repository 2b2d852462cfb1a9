"""A new server that tests can restart, so that they check what is stored rather than what is cached."""

from collections.abc import AsyncIterator

import pytest
from caveau.tests.server.harness import Server


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    server = await Server().start()
    yield server
    await server.core.stop()


async def restart(server: Server) -> None:
    await server.seal()
    await server.unseal()
