"""Fixtures for an in-process Caveau with the Consul or Nomad engine, and for the Consul or Nomad server behind it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from functools import cache
from typing import Any

import pytest
from caveau.framework import Response
from caveau.tests.server.harness import Server
from caveau.tests.support.acl_servers import AclServer, FakeConsul, FakeNomad, run_fake_server, run_real_server


class AclHarness:
    """Test harness for the mounted engine and for ``peer``, the Consul or Nomad server that it manages."""

    def __init__(self, server: Server, peer: Any) -> None:
        self.server, self.peer, self.mount = server, peer, peer.service.lower()

    async def call(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Response:
        return await self.server.call(op, f"{self.mount}/{path}", {**(data or {}), **fields})

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        return (await self.call(op, path, data, **fields)).data

    async def revoke(self, response: Response) -> None:
        await self.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})

    async def accepts(self, secret: str) -> bool:
        return await asyncio.to_thread(self.peer.accepts, secret)

    async def tokens(self) -> dict[str, dict[str, Any]]:
        return await asyncio.to_thread(self.peer.tokens)

    async def settled(self) -> None:
        """Wait until no intents are left to recover."""
        await self.server.wait_for_intents()


@contextlib.asynccontextmanager
async def start_harness(peer: AclServer) -> AsyncIterator[AclHarness]:
    """Start Caveau with the engine for ``peer`` mounted, and seal it on exit."""
    server = await Server().start((peer.service.lower(),))
    yield AclHarness(server, peer)
    with contextlib.suppress(Exception):
        await server.seal()


@pytest.fixture(scope="session")
def real_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], AclServer]]:
    """Return a function that starts a real Consul or Nomad server on first use."""
    with contextlib.ExitStack() as stack:

        @cache
        def start(service: str) -> AclServer:
            return stack.enter_context(run_real_server(service, tmp_path_factory.mktemp(service)))

        yield start


_SERVER_KINDS = ["described", pytest.param("real", marks=pytest.mark.long)]


@pytest.fixture(params=_SERVER_KINDS)
def any_consul(request: pytest.FixtureRequest, real_server: Callable[[str], AclServer]) -> Iterator[AclServer]:
    """A fake Consul server and, in long runs, a real one."""
    if request.param == "real":
        yield real_server("Consul")
    else:
        with run_fake_server(FakeConsul) as server:
            server.bootstrap()
            yield server


@pytest.fixture(params=_SERVER_KINDS)
def any_nomad(request: pytest.FixtureRequest, real_server: Callable[[str], AclServer]) -> Iterator[AclServer]:
    """A fake Nomad server and, in long runs, a real one."""
    if request.param == "real":
        yield real_server("Nomad")
    else:
        with run_fake_server(FakeNomad) as server:
            server.bootstrap()
            yield server


@pytest.fixture
def consul_server() -> Iterator[FakeConsul]:
    with run_fake_server(FakeConsul) as server:
        yield server


@pytest.fixture
def nomad_server() -> Iterator[FakeNomad]:
    with run_fake_server(FakeNomad) as server:
        yield server


@pytest.fixture
async def consul(consul_server: FakeConsul) -> AsyncIterator[AclHarness]:
    """The engine and a Consul server without tokens. Writing ``config/access`` bootstraps it."""
    async with start_harness(consul_server) as tokens:
        yield tokens


@pytest.fixture
async def nomad(nomad_server: FakeNomad) -> AsyncIterator[AclHarness]:
    """The engine and a Nomad server without tokens. Writing ``config/access`` bootstraps it."""
    async with start_harness(nomad_server) as tokens:
        yield tokens
