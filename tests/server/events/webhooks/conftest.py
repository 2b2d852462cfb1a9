"""Fixtures for a server with a KV engine, and for a local HTTP server that receives its webhooks."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import orjson
import pytest
from aiohttp import web
from caveau.server.events.webhooks import delivery
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

HOOK = "sys/events/webhooks/chat"


@dataclass(frozen=True)
class Posted:
    """A webhook request as the receiver got it."""

    headers: Mapping[str, str]
    body: bytes

    @property
    def event(self) -> Any:
        return orjson.loads(self.body)["data"]


@dataclass
class Receiver:
    """A fake webhook receiver, which queues the requests it gets in ``posted``.

    It responds with the statuses in ``statuses``, and then with 204. While it is ``down``, it returns 503, queues
    nothing, and counts the requests in ``refused``.
    """

    url: str = ""
    down: bool = False
    refused: int = 0
    retry_after: str = "0"
    statuses: list[int] = field(default_factory=list)
    posted: asyncio.Queue[Posted] = field(default_factory=asyncio.Queue)

    async def receive(self, request: web.Request) -> web.Response:
        if self.down:
            self.refused += 1
            return web.Response(status=503, headers={"Retry-After": self.retry_after})
        self.posted.put_nowait(Posted(dict(request.headers), await request.read()))
        return web.Response(status=self.statuses.pop(0) if self.statuses else 204)

    async def next(self) -> Posted:
        async with asyncio.timeout(30):
            return await self.posted.get()

    async def paths(self, count: int) -> list[str]:
        """Wait for ``count`` events and return their paths."""
        return [(await self.next()).event["event"]["metadata"]["path"] for _ in range(count)]


async def write(server: Server, *names: str, **options: Any) -> None:
    """Write secrets, and wait until their events have been queued for the matching webhooks."""
    for name in names:
        await server.call("update", f"kv-v2/data/{name}", {"data": {}}, **options)
    await server.tenant.namespaces.events.wait_until_distributed()
    if server.core.webhooks is not None and (accepting := server.core.webhooks._persist_task) is not None:
        await asyncio.wait([accepting])


async def wait_for_pending(server: Server, count: int) -> None:
    """Wait until exactly ``count`` events are pending for the webhook ``HOOK``."""

    async def has_count() -> bool:
        return (await server.call("read", HOOK)).data["pending"] == count

    await eventually(has_count)


async def write_and_fail_delivery(server: Server, receiver: Receiver, *names: str) -> None:
    """Take the receiver down, write secrets, and wait until the delivery of each event has failed once."""
    receiver.down, receiver.refused = True, 0
    await write(server, *names)
    delivery = server.core.webhooks.delivery(server.tenant.namespace, "chat")

    async def failed() -> bool:
        return receiver.refused == len(names) and not delivery._posting

    await eventually(failed)


@contextlib.asynccontextmanager
async def _serve(receiver: Receiver) -> AsyncIterator[None]:
    app = web.Application()
    app.router.add_post("/{name}", receiver.receive)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    receiver.url = f"http://127.0.0.1:{runner.addresses[0][1]}/events"
    yield
    await runner.cleanup()


@pytest.fixture
async def receiver(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Receiver]:
    monkeypatch.setattr(delivery, "_POLL_INTERVAL_SECONDS", 0.02)  # Poll often, because tests advance the fake clock.
    receiver = Receiver()
    async with _serve(receiver):
        yield receiver


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    server = await Server().start(("kv-v2",))
    yield server
    if not server.core.sealed:
        await server.seal()
