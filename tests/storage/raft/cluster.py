"""Nodes of a cluster in one process, over real sockets and disks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log.disk import Directory, Disk
from caveau.storage.raft.transport.tls import TlsTransport
from caveau.tests.peers import free_port

from .certificates import Authority


class Events:
    """A ``Listener`` that remembers."""

    def __init__(self) -> None:
        self.seen: list[tuple[object, ...]] = []

    def leading(self, term: int) -> None:
        self.seen.append(("leading", term))

    def following(self, term: int, leader: Server | None) -> None:
        self.seen.append(("following", term, leader))

    def applied(self, index: int, keys: Collection[str] | None) -> None:
        self.seen.append(("applied", index, keys))

    def configured(self, configuration: Configuration) -> None:
        self.seen.append(("configured", configuration))

    def failed(self, reason: str) -> None:
        self.seen.append(("failed", reason))


class Cluster:
    patient = False
    """Whether to wait for each other for ten times as long, so that no busy machine changes the leader."""

    def __init__(self, folder: Path, authority: Authority, disk: Callable[[Path], Disk] = Directory) -> None:
        self._folder = folder
        self._disk = disk
        self._authority = authority
        self.ports: dict[str, int] = {}
        self.nodes: dict[str, Driver] = {}
        self.events: dict[str, Events] = {}

    @classmethod
    async def in_folder(cls, folder: Path, disk: Callable[[Path], Disk] = Directory) -> Cluster:
        return cls(folder, await asyncio.to_thread(Authority, folder), disk)

    def address(self, name: str) -> str:
        port = self.ports.setdefault(name, free_port())
        return f"127.0.0.1:{port}"

    async def make(self, name: str) -> Driver:
        self.address(name)
        contexts = await asyncio.to_thread(self._authority.contexts, name)
        transport = TlsTransport(*contexts, ("127.0.0.1", self.ports[name]))
        multiplier = 10 if self.patient else 1
        node = Driver(name, self._folder / name, transport, disk=self._disk, multiplier=multiplier)
        self.nodes[name] = node
        self.events[name] = Events()
        node.subscribe(self.events[name])
        return node

    async def start(self, *names: str) -> Driver:
        """The first leads, and the others are voters."""
        first = await self.make(names[0])
        await first.bootstrap(self.address(names[0]))
        await first.open()
        for name in names[1:]:
            await self.join(name)
        return first

    async def join(self, name: str, voter: bool = True) -> Driver:
        node = await self.make(name)
        await node.open()
        leader = await self.leader()
        await leader.add(Server(name, self.address(name)))
        if voter:
            await until(lambda: node.status.applied >= leader.status.commit - 1)
            await leader.promote(name)
        return node

    async def leader(self) -> Driver:
        await until(lambda: any(node.leading for node in self.nodes.values()))
        return max((n for n in self.nodes.values() if n.leading), key=lambda node: node.status.term)

    async def crash(self, name: str) -> None:
        """As a process that is killed: nothing is finished, and nobody is told."""
        node = self.nodes.pop(name)
        assert node._running is not None
        node._running.cancel()
        await asyncio.gather(node._running, return_exceptions=True)
        await node._transport.close()
        await node._durable.stop()


async def until(condition: Callable[[], bool], seconds: float = 120.0) -> None:
    """Real sockets and disks have real time."""
    async with asyncio.timeout(seconds):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


@pytest.fixture(autouse=True)
async def all_disconnected() -> AsyncIterator[None]:
    """Connections that were being made when both sides closed end by themselves, which takes turns of the loop. Without
    them, some later test would be told of what was left open."""
    yield
    transports = asyncio.get_running_loop()._transports  # type: ignore[attr-defined]

    def done() -> bool:
        names = {task.get_coro().__qualname__ for task in asyncio.all_tasks()}
        accepting = any("accept" in name or "handshake" in name for name in names)
        return not accepting and all(transport._sock is None for transport in list(transports.values()))

    await until(done)


@asynccontextmanager
async def cluster(
    folder: Path, *names: str, disk: Callable[[Path], Disk] = Directory, patient: bool = False
) -> AsyncIterator[Cluster]:
    made = await Cluster.in_folder(folder, disk)
    made.patient = patient
    await made.start(*names)
    try:
        yield made
    finally:
        for node in made.nodes.values():
            await node.close()
