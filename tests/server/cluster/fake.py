"""An in-process cluster without Raft. All nodes share one log, and the test chooses the leader."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from caveau.common.errors import OutcomeUnknown
from caveau.framework.storage import Batch
from caveau.server.cluster.port import NodeInfo
from caveau.server.cluster.request_forwarder import FORWARDED_LISTENER
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.http.edge.edge import Edge
from caveau.storage.inmem import InmemStore
from caveau.storage.raft.interface import Configuration, Listener, NotLeader, Role, Server, Status
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server import harness
from caveau.tests.server.overhttp import Client, serving


class Log:
    """The committed entries and the current leader, shared by all nodes."""

    def __init__(self) -> None:
        self.entries: list[Batch] = []
        self.engines: list[Engine] = []
        self.leader: Engine | None = None
        self.term = 0

    def set_leader(self, engine: Engine | None) -> None:
        """Make ``engine`` the leader (None for no leader), as if the previous leader had not noticed in time."""
        old, self.leader = self.leader, engine
        self.term += 1
        if old is not None:
            old.notify_leadership_lost()
        for node in self.engines:
            if node is not engine:
                node.notify(lambda listener: listener.on_follower(self.term, engine and engine.server))
                if node.awake:
                    asyncio.get_running_loop().call_soon(node.catch_up)
        if engine is not None:
            engine.catch_up()
            engine.notify(lambda listener: listener.on_leader_ready(self.term))

    def append(self, batch: Batch) -> int:
        self.entries.append(dict(batch))
        for node in self.engines:
            if node.awake and node is not self.leader:
                asyncio.get_running_loop().call_soon(node.catch_up)
        return len(self.entries)


class Engine:
    """A fake Raft driver: one node's view of the log. It receives committed entries only while ``awake`` is true."""

    def __init__(self, log: Log, name: str) -> None:
        self._log = log
        self.table = InmemStore()
        self.server = Server(name, f"{name}:8201")
        self.last_applied = 0
        self.awake = True
        self.reached = asyncio.Event()
        self.read_index_requests = 0  # the number of ReadIndex requests
        self.removed = False
        self.outcome_unknown = False  # If true, proposals are stored but fail with OutcomeUnknown.
        self._listeners: list[Listener] = []
        log.engines.append(self)

    def notify(self, callback: Callable[[Listener], None]) -> None:
        for listener in self._listeners:
            callback(listener)

    def notify_leadership_lost(self) -> None:
        """Notify the listeners that this node is now a follower."""
        leader = self._log.leader
        self.notify(lambda listener: listener.on_follower(self._log.term, leader and leader.server))

    def remove(self) -> None:
        self.removed = True
        self.notify(lambda listener: listener.on_failure("this node was removed"))

    def catch_up(self) -> None:
        """Apply the committed entries that this node is missing, and wake those waiting for them."""
        new, start = self._log.entries[self.last_applied :], self.last_applied
        for batch in new:
            self.table.commit(batch)
        self.last_applied += len(new)
        if new:
            keys = {key for batch in new for key in batch}
            self.notify(lambda listener: listener.on_applied(start + len(new), keys))
        reached, self.reached = self.reached, asyncio.Event()
        reached.set()

    # The Driver interface

    @property
    def status(self) -> Status:
        role = Role.LEADER if self.is_leader else Role.FOLLOWER
        last = len(self._log.entries)
        members = Configuration(tuple(node.server for node in self._log.engines), 1)
        return Status(
            self.server.id,
            role,
            self._log.term,
            self.leader,
            0,
            last,
            last,
            self.last_applied,
            members,
            removed=self.removed,
        )

    @property
    def leader(self) -> Server | None:
        return self._log.leader and self._log.leader.server

    @property
    def is_leader(self) -> bool:
        return self._log.leader is self

    @property
    def has_lease(self) -> bool:
        return self.is_leader

    @property
    def can_read_locally(self) -> bool:
        return self.is_leader and self.last_applied == len(self._log.entries)

    def leader_timed_out(self, leader: str) -> bool:
        return False

    async def transfer_leadership(self, node: str | None = None) -> None:
        self._log.set_leader(next(node for node in self._log.engines if node is not self))

    def subscribe(self, listener: Listener) -> None:
        self._listeners.append(listener)

    def propose(self, batch: Batch) -> asyncio.Future[int]:
        done: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if not self.is_leader:
            done.set_exception(NotLeader(self.leader))
            return done
        index = self._log.append(batch)
        if self.outcome_unknown:
            done.set_exception(OutcomeUnknown("lost"))
            self._log.set_leader(None)
            return done
        self.table.commit(batch)
        self.last_applied = index
        asyncio.get_running_loop().call_soon(lambda: done.done() or done.set_result(index))
        return done

    async def fetch_read_index(self) -> int:
        self.read_index_requests += 1
        if self._log.leader is None:
            raise NotLeader(None)
        return len(self._log.entries)

    async def read_index(self) -> int:
        index = await self.fetch_read_index()
        await self.wait_until_applied(index)
        return index

    async def wait_until_applied(self, index: int) -> None:
        while self.last_applied < index:
            await self.reached.wait()


class Store:
    """The physical store of one node."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    async def open(self) -> None: ...

    async def close(self) -> None: ...

    async def get(self, key: str) -> bytes | None:
        await asyncio.sleep(0)
        return await self.engine.table.get(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        await asyncio.sleep(0)
        return await self.engine.table.list(prefix, after, limit)

    def commit(self, batch: Batch) -> Awaitable[Any]:
        return self.engine.propose(batch)


class Link:
    """Connections between nodes, without TLS. ``members`` controls whether forwarding peers count as members."""

    must_redirect, receives_changes, is_stalled = False, True, False

    def __init__(self, log: Log, engine: Engine, ports: dict[str, asyncio.Server]) -> None:
        self._log = log
        self._engine = engine
        self._ports = ports
        self._protocol: Callable[[], asyncio.BaseProtocol]
        self.members = True
        self.connections = 0

    def set_forwarding_protocol(self, protocol: Callable[[], asyncio.BaseProtocol]) -> None:
        self._protocol = protocol

    async def listen(self) -> None:
        loop = asyncio.get_running_loop()
        self._ports[self._engine.server.id] = await loop.create_server(self._protocol, "127.0.0.1", 0)

    def find_member(self, transport: asyncio.BaseTransport) -> Server | None:
        return self._engine.server if self.members else None

    def is_outdated(self, transport: asyncio.BaseTransport) -> bool:
        return False

    def missing_voters(self) -> tuple[Server, ...]:
        return ()

    async def step_down(self) -> None:
        await self._engine.transfer_leadership()

    async def fetch_node_info(self, server: Server, *, again: bool = True) -> NodeInfo | None:
        return NodeInfo(server.id, server.id, f"http://{server.id}:8200", "", "")

    async def connect_to_leader(self, protocol: Callable[[], Any]) -> Any:
        leader = self._log.leader
        if leader is None:
            raise NotLeader(None)
        self.connections += 1
        port = self._ports[leader.server.id].sockets[0].getsockname()[1]
        return await asyncio.get_running_loop().create_connection(protocol, "127.0.0.1", port)


class Node(harness.Server):
    """One server of the cluster, and a client of its listener."""

    client: Client

    def __init__(self, log: Log, name: str, ports: dict[str, asyncio.Server], clock: Any, **config: Any) -> None:
        super().__init__()
        self.engine = Engine(log, name)
        self.clock = clock
        self.core = Core(
            ServerConfig(api_addr=f"http://{name}:8200", **config), Store(self.engine), ShamirSeal(), clock=clock
        )
        assert self.core.role is not None
        self.link = Link(log, self.engine, ports)
        self.link.handle_forwarded = Edge(self.core, FORWARDED_LISTENER, between_nodes=True).handle
        self.core.role.start_forwarding(self.link)
        self.ask = self._request

    async def _request(self, verb: str, path: str, body: Any = None, token: str | None = None, **headers: Any) -> Any:
        return await self.client.request(verb, f"/v1/{path}", body, token, **headers)


class Cluster:
    """Nodes ``a``, ``b`` and so on. The first is the initial leader."""

    def __init__(self, nodes: list[Node], log: Log) -> None:
        self.nodes = nodes
        self.log = log

    def set_leader(self, number: int | None) -> None:
        """Make the node with this index the leader, or leave the cluster without one if it is None."""
        self.log.set_leader(None if number is None else self.nodes[number].engine)

    async def wait_until_settled(self) -> None:
        """Wait until all nodes have finished their transitions to active or standby."""
        for node in self.nodes:
            leadership = node.core.role
            assert leadership is not None
            await leadership._switcher.wait_until_ready()


@contextlib.asynccontextmanager
async def cluster(size: int = 2, **config: Any) -> AsyncIterator[Cluster]:
    """Run an unsealed cluster of ``size`` nodes with a KV version 2 mount."""
    log, ports = Log(), dict[str, asyncio.Server]()
    nodes: list[Node] = []
    async with contextlib.AsyncExitStack() as stack:
        for number in range(size):
            clock = nodes[0].clock if nodes else harness.FakeClock()
            node = Node(log, "abcdefg"[number], ports, clock, **config)
            nodes.append(node)
            await node.link.listen()
        log.set_leader(nodes[0].engine)
        await nodes[0].start(("kv-v2",))
        for node in nodes:
            node.root, node.keys = nodes[0].root, nodes[0].keys
            if node is not nodes[0]:
                node.engine.catch_up()
                await node.unseal()
            node.client = await stack.enter_async_context(serving(node))
        try:
            yield Cluster(nodes, log)
        finally:
            for node in nodes:
                await node.core.stop()
            for port in ports.values():
                port.close()
