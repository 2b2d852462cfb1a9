"""Nodes of a cluster in one process, with TLS and real files."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log.disk import Directory, Disk
from caveau.storage.raft.transport.tls import TlsTransport
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import eventually

from .certificates import CertificateAuthority


class RecordingListener:
    """A ``Listener`` that records all events."""

    def __init__(self) -> None:
        self.events: list[tuple[object, ...]] = []

    def on_leader_ready(self, term: int) -> None:
        self.events.append(("leading", term))

    def on_follower(self, term: int, leader: Server | None) -> None:
        self.events.append(("following", term, leader))

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        self.events.append(("applied", index, keys))

    def on_configuration_change(self, configuration: Configuration) -> None:
        self.events.append(("configured", configuration))

    def on_failure(self, reason: str) -> None:
        self.events.append(("failed", reason))


class Cluster:
    long_timeouts = False
    """Makes all timeouts ten times as long, so that a busy machine causes no election."""

    def __init__(self, directory: Path, ca: CertificateAuthority, disk: Callable[[Path], Disk] = Directory) -> None:
        self._directory = directory
        self._disk = disk
        self._ca = ca
        self.ports: dict[str, int] = {}
        self.nodes: dict[str, Driver] = {}
        self.listeners: dict[str, RecordingListener] = {}

    @classmethod
    async def create(cls, directory: Path, disk: Callable[[Path], Disk] = Directory) -> Cluster:
        return cls(directory, await asyncio.to_thread(CertificateAuthority, directory), disk)

    def address(self, name: str) -> str:
        port = self.ports.setdefault(name, free_port())
        return f"127.0.0.1:{port}"

    async def create_node(self, name: str) -> Driver:
        """Create the driver for ``name``, without opening it."""
        self.address(name)
        contexts = await asyncio.to_thread(self._ca.contexts, name)
        transport = TlsTransport(*contexts, ("127.0.0.1", self.ports[name]))
        multiplier = 10 if self.long_timeouts else 1
        node = Driver(name, self._directory / name, transport, disk=self._disk, multiplier=multiplier)
        self.nodes[name] = node
        self.listeners[name] = RecordingListener()
        node.subscribe(self.listeners[name])
        return node

    async def start(self, *names: str) -> Driver:
        """Bootstrap a cluster that the first node leads, and join the others as voters."""
        first = await self.create_node(names[0])
        await first.bootstrap(self.address(names[0]))
        await first.open()
        for name in names[1:]:
            await self.join(name)
        return first

    async def join(self, name: str, voter: bool = True) -> Driver:
        node = await self.create_node(name)
        await node.open()
        leader = await self.leader()
        await leader.add(Server(name, self.address(name)))
        if voter:
            await eventually(lambda: node.status.last_applied >= leader.status.commit_index - 1)
            await leader.promote(name)
        return node

    async def leader(self) -> Driver:
        await eventually(lambda: any(node.is_leader for node in self.nodes.values()))
        return max((n for n in self.nodes.values() if n.is_leader), key=lambda node: node.status.term)

    async def crash(self, name: str) -> None:
        """Stop a node as if its process were killed, without flushing or notifying anything."""
        node = self.nodes.pop(name)
        assert node._supervisor._task is not None
        node._supervisor._task.cancel()
        await asyncio.gather(node._supervisor._task, return_exceptions=True)
        await node._transport.close()
        await node._storage.stop()


@pytest.fixture(autouse=True)
async def all_disconnected() -> AsyncIterator[None]:
    """Wait after each test until its half-open connections have closed, so that no later test gets their warnings."""
    yield
    transports = asyncio.get_running_loop()._transports  # type: ignore[attr-defined]

    def done() -> bool:
        names = {task.get_coro().__qualname__ for task in asyncio.all_tasks()}
        accepting = any("accept" in name or "handshake" in name for name in names)
        return not accepting and all(transport._sock is None for transport in list(transports.values()))

    await eventually(done)


@asynccontextmanager
async def cluster(
    directory: Path, *names: str, disk: Callable[[Path], Disk] = Directory, long_timeouts: bool = False
) -> AsyncIterator[Cluster]:
    test_cluster = await Cluster.create(directory, disk)
    test_cluster.long_timeouts = long_timeouts
    await test_cluster.start(*names)
    try:
        yield test_cluster
    finally:
        for node in test_cluster.nodes.values():
            await node.close()
