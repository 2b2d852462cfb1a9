"""Fixtures shared by the tests of several auth methods."""

import socket
from collections.abc import AsyncIterator, Iterator

import pytest
from caveau.tests.server.harness import Server


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    """An unsealed server without auth methods, into which those of another server can be migrated."""
    unsealed = await Server().start()
    yield unsealed
    await unsealed.core.stop()


@pytest.fixture
def hanging() -> Iterator[str]:
    """The URL of a service that accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}/"
