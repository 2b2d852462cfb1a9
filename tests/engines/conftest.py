"""Fixtures that run an engine on a real in-memory store, and call it as the request pipeline does."""

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import pytest
from caveau.common.clock import FakeClock
from caveau.framework.engine import Context, Engine
from caveau.framework.formats.jsontext import dumps, loads
from caveau.framework.messages import Request, Response
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.prefix import PrefixView
from caveau.storage.transactions.store import Store
from caveau.tests.server.harness import Server


class PlaintextBarrier:
    """A barrier that does not encrypt."""

    def encrypt_batch(self, writes):
        return dict(writes)

    async def encrypt_large(self, key, value):
        return value

    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        return ciphertext


@dataclass
class FakeClient:
    cubbyhole: str = "area"
    accessor: str = "accessor"
    display_name: str = "token"
    entity_id: str = ""
    client_id: str = "client"
    policies: tuple[str, ...] = ()
    meta: Mapping[str, str] = field(default_factory=dict)


@dataclass
class ClientResponse:
    """A response as a client would see it."""

    status: int
    data: Any = None
    warnings: list[str] = field(default_factory=list)
    lease_duration: int = 0
    body: bytes | None = None


class Mount:
    """A mounted engine. Call it with an operation and a path. Errors are raised, not rendered."""

    def __init__(self, factory: Callable[[Context], Engine], clock: FakeClock, **options: str) -> None:
        self.clock = clock
        self.factory = factory
        self.store = Store(InmemStore(), PlaintextBarrier())
        self.client: FakeClient | None = FakeClient()
        self.engine = factory(Context(options=options, clock=clock))
        self.view = PrefixView(self.store, "m/")

    async def remount(self, factory: Callable[[Context], Engine], **options: str) -> None:
        """Replace the engine but keep the storage, as after a change of the mount's options."""
        self.engine = factory(Context(options=options, clock=self.clock))
        await self.store.run(lambda txn: self.engine.setup(PrefixView(txn, "m/")))

    async def __call__(self, op: str, path: str, data: Any = None, /, **fields: Any) -> ClientResponse:
        body = {**(data or {}), **fields}
        route, captures = self.engine.match(op, path)
        params, warnings = self.engine.load(route, captures, body)

        async def handle(view: Any) -> Any:
            req = Request(op, path, PrefixView(view, "m/"), body, client=self.client)
            return await getattr(self.engine, route.handler)(req, params)

        result = await (self.store.run(handle) if route.writes else handle(self.store))
        if not isinstance(result, Response):
            result = Response(data=result)
        empty = result.data is None and result.body is None and not (warnings or result.warnings)
        value = None if result.data is None else loads(dumps(result.data))
        return ClientResponse(result.status or (204 if empty else 200), value, [*warnings, *result.warnings],
                      result.lease_duration, result.body)  # fmt: skip

    async def exists(self, path: str) -> bool:
        """Run the existence check: return whether a write would need the update capability rather than create."""
        route, captures = self.engine.match("update", path)
        assert route.exists
        params, _ = self.engine.load(route, captures, {})
        req = Request("update", path, PrefixView(self.store, "m/"), client=self.client)
        return await getattr(self.engine, route.exists)(req, params)

    async def keys(self) -> list[str]:
        """Return every key in the mount's storage, sorted."""
        keys, folders = [], ["m/"]
        while folders:
            folder = folders.pop()
            for name in await self.store.list(folder):
                (folders if name.endswith("/") else keys).append(folder + name)
        return sorted(key.removeprefix("m/") for key in keys)


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def mount(clock: FakeClock) -> Callable[..., Mount]:
    """Return a function that mounts an engine on a fresh store, as in ``mount(factory, version="2")``."""
    return lambda factory, **options: Mount(factory, clock, **options)


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    """An unsealed server without mounts, for use as the target of a migration."""
    server = await Server().start()
    yield server
    await server.core.stop()
