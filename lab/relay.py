"""Slow links without privileges: a TCP relay in front of each node delays all data.

    python -m caveau.lab.relay '[["127.0.0.1", 23001, "127.0.0.1", 23002, 0, 1]]'

A route consists of the relay's listen address, the upstream address, and the numbers of the two nodes that it connects.
The relay prints ``ready`` when it is listening, and exits at the end of its standard input.

Each line of input changes links: ``[[0, 1, 0.0005, 0, 0, false, 0]]`` is the link from node 0 to node 1, with the
fields of ``Link``. If all nodes of a product reach a node at the same address, the source node of the route is -1.
``{"4711": 0}`` then declares that process 4711 is node 0, so that the relay can attribute its connections.

The relay itself adds about 0.1 ms per round trip, which the measurements include, and uses some CPU.
"""

import asyncio
import json
import random
import selectors
import sys
from collections import defaultdict, deque
from collections.abc import Mapping
from dataclasses import astuple
from functools import partial
from math import inf
from typing import override

from .shape import Link, Pair
from .sockets import Receiver, find_owner
from .tcp_model import ACK_TIMEOUT_SECONDS, TcpModel
from .throttle import Throttle

Route = tuple[str, int, str, int, int, int]

_MAX_BUFFERED_BYTES = 4 << 20  # buffered on a cut or slow link before the sender is blocked


class Endpoint(Receiver):
    """One side of a relayed connection. It is in the set ``open`` for as long as it is open."""

    def __init__(self, line: TcpModel, open: set[Endpoint]) -> None:
        super().__init__()
        self.line = line
        self._throttle = Throttle(line.link)
        self._open = open
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._buffered: deque[bytes] = deque()  # data sent while the link is cut
        self._is_congested = False
        self._other: Endpoint | None = None
        self.port: asyncio.Future[int] = self._loop.create_future()
        """The port of the process connected to this side."""

    def pause_reading(self) -> None:
        """Stop reading until ``join`` connects the other side."""
        if self._transport is not None:
            self._transport.pause_reading()

    def join(self, other: Endpoint) -> None:
        """Connect the other side and resume reading."""
        self._other = other
        if self._transport is not None:
            self._transport.resume_reading()

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the new transport, resolve ``port`` with the peer's port, and register this endpoint as open."""
        assert isinstance(transport, asyncio.Transport)
        super().connection_made(transport)
        self._transport = transport
        self.port.set_result(transport.get_extra_info("peername")[1])
        self._open.add(self)

    def move(self, link: Link, acks_blocked: bool, open: set[Endpoint]) -> None:
        """Reassign this side to another link, before any data has been sent."""
        self.line.change(link, acks_blocked, self._loop.time())
        self._throttle.change(link)
        self._open.discard(self)
        self._open = open
        open.add(self)

    @override
    def arrived(self, data: bytes, waited: float = 0.0) -> None:
        """Schedule the delivery of received data, or buffer it while the link is cut. Empty data means EOF."""
        at = self.line.delivery_time(self._loop.time() - waited, len(data))
        if at < inf:
            self._loop.call_at(at, self._enqueue, data)
            return
        if not self._buffered:
            self._loop.call_at(self.line.blocked_since + ACK_TIMEOUT_SECONDS, self._time_out, self.line.blocked_since)
        self._buffered.append(data)
        if self._transport is not None and sum(map(len, self._buffered)) > _MAX_BUFFERED_BYTES:
            self._transport.pause_reading()

    @override
    def connection_lost(self, error: Exception | None) -> None:
        """Relay the EOF over the link. The endpoint stays registered as open if it still has buffered data to
        deliver.
        """
        super().connection_lost(error)
        self.arrived(b"")
        if not self._buffered and not self._throttle.queued_bytes:
            self._open.discard(self)

    def update_link(self, link: Link, acks_blocked: bool) -> None:
        """Apply new link properties, and resend the buffered data if the link works again."""
        self._throttle.change(link)
        if not self.line.change(link, acks_blocked, self._loop.time()):
            return
        buffered, self._buffered = self._buffered, deque()
        for data in buffered:
            self.arrived(data)
        if self._transport is None or self._transport.is_closing():
            self._open.discard(self)
        else:
            self._transport.resume_reading()

    def _time_out(self, since: float) -> None:
        """Abort both sides if the link has been blocked continuously from ``since`` until now."""
        if self.line.blocked_since == since:
            for end in (self, self._other):
                if end is not None:
                    end.abort()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _enqueue(self, data: bytes) -> None:
        self._throttle.add(len(data), partial(self._deliver, data))
        if self._throttle.queued_bytes > _MAX_BUFFERED_BYTES:
            self._is_congested = True
            self.pause_reading()

    def _deliver(self, data: bytes) -> None:
        if self._is_congested and self._throttle.queued_bytes <= _MAX_BUFFERED_BYTES and self._transport is not None:
            self._is_congested = False
            self._transport.resume_reading()
        if self._other is not None:
            self._other.write(data)

    def write(self, data: bytes) -> None:
        """Write data to this side's socket, or close it if ``data`` is empty."""
        if self._transport is None or self._transport.is_closing():
            return
        if data:
            self._transport.write(data)
        else:
            self._transport.close()


class Relays:
    """The relays of all routes. Each listens on the first address of its route and forwards to the second."""

    def __init__(self, routes: list[Route], rng: random.Random) -> None:
        self._routes = routes
        self._rng = rng
        self._links: defaultdict[Pair, Link] = defaultdict(Link)
        self._ends: defaultdict[Pair, set[Endpoint]] = defaultdict(set)
        self._processes: dict[int, int] = {}
        self._dialing: set[asyncio.Task[None]] = set()
        self._listening: list[asyncio.Server] = []

    async def start(self) -> None:
        """Start listening on the address of every route."""
        loop = asyncio.get_running_loop()
        for listen_host, port, host, upstream_port, source, target in self._routes:
            accept = partial(self._accept, host, upstream_port, (source, target), port)
            self._listening.append(await loop.create_server(accept, listen_host, port))

    def close(self) -> None:
        """Stop listening, and abort all relayed connections."""
        for server in self._listening:
            server.close()
        for ends in self._ends.values():
            for end in set(ends):
                end.abort()

    def change(self, links: Mapping[Pair, Link]) -> None:
        """Apply new link properties to existing and future connections."""
        self._links |= links
        for source, target in {*links, *((target, source) for source, target in links)}:
            for end in set(self._ends[source, target]):
                end.update_link(self._links[source, target], self._links[target, source].cut)

    def register_processes(self, processes: Mapping[int, int]) -> None:
        """Register which node each process ID belongs to."""
        self._processes |= processes

    def _create_endpoint(self, pair: Pair) -> Endpoint:
        """Create an endpoint that delays data according to the link from the first node of ``pair`` to the second. Its
        acknowledgements are blocked if the reverse link is cut.
        """
        acks_blocked = self._links[pair[::-1]].cut
        return Endpoint(TcpModel(self._links[pair], self._rng, acks_blocked), self._ends[pair])

    def _accept(self, host: str, port: int, pair: Pair, relay_port: int) -> Endpoint:
        """Accept a connection on ``relay_port`` and start connecting to the upstream address."""
        near = self._create_endpoint(pair)
        task = asyncio.create_task(self._dial(near, host, port, pair, relay_port))
        self._dialing.add(task)
        task.add_done_callback(self._dialing.discard)
        return near

    async def _dial(self, near: Endpoint, host: str, port: int, pair: Pair, relay_port: int) -> None:
        """Connect upstream and join both sides. If the route has no fixed source, find it from the client's process."""
        client = await near.port
        near.pause_reading()
        try:
            _, far = await asyncio.get_running_loop().create_connection(
                lambda: self._create_endpoint(pair[::-1]), host, port
            )
        except OSError:
            near.write(b"")
            return
        if pair[0] < 0 and self._processes:
            process = find_owner(client, relay_port, self._processes)
            if process is None:  # it has exited or is not registered yet, and will reconnect
                near.abort()
                far.abort()
                return
            source, target = self._processes[process], pair[1]
            forward, reverse = self._links[source, target], self._links[target, source]
            near.move(forward, reverse.cut, self._ends[source, target])
            far.move(reverse, forward.cut, self._ends[target, source])
        far.join(near)
        near.join(far)


def encode_link_changes(links: Mapping[Pair, Link]) -> str:
    """Encode link changes as a line of input for the relay process."""
    return json.dumps([[*pair, *astuple(link)] for pair, link in links.items()]) + "\n"


async def main(routes: str) -> None:
    """Start relays for the JSON ``routes`` and print ``ready``. Then apply link changes and process registrations from
    standard input until it closes.
    """
    relays = Relays([tuple(route) for route in json.loads(routes)], random.Random(1))
    await relays.start()
    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        if isinstance(command, dict):
            relays.register_processes({int(process): node for process, node in command.items()})
        else:
            relays.change({(source, target): Link(*link) for source, target, *link in command})
    relays.close()


if __name__ == "__main__":
    # select(2) has microsecond resolution, while epoll and uvloop round timeouts to milliseconds.
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selectors.SelectSelector())) as runner:
        runner.run(main(sys.argv[1]))
