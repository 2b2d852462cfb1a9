"""Links for users without special rights: a TCP relay in front of each node, which delays all data.

    python -m caveau.lab.relay '[["127.0.0.1", 23001, "127.0.0.1", 23002, 0, 1]]'

A route consists of the address where the relay listens, the address behind it, and the numbers of the nodes that it
connects. The relay prints ``ready`` when it listens, and ends with its standard input. Each line of input changes
links: ``[[0, 1, 0.0005, 0, 0, false]]`` is the link from node 0 to node 1, with the fields of ``Link``. If the nodes of
a program all know each other by the same address, the first node of a route is -1. ``{"4711": 0}`` then says that the
process 4711 is node 0, so that the relay recognizes its connections. The bandwidth is unlimited. The relay itself takes
about 0.1 ms for each round trip, and part of a processor. Measured round trips include this."""

from __future__ import annotations

import asyncio
import json
import random
import selectors
import sys
from collections import defaultdict, deque
from collections.abc import Mapping
from functools import partial
from math import inf

from .line import UNANSWERED, Line
from .shape import Link, Pair
from .sockets import Receiver, owner

Route = tuple[str, int, str, int, int, int]

_FULL = 4 << 20  # bytes that a sender can send over a link that is cut, before it has to wait


class End(Receiver):
    """One side of a connection that is relayed. ``open``: where it is while it is."""

    def __init__(self, line: Line, open: set[End]) -> None:
        super().__init__()
        self.line = line
        self._open = open
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._held: deque[bytes] = deque()  # what has entered a link that is cut
        self._other: End | None = None
        self.port: asyncio.Future[int] = self._loop.create_future()
        """Of the program at this side."""

    def wait(self) -> None:
        """Read nothing until there is another side."""
        if self._transport is not None:
            self._transport.pause_reading()

    def join(self, other: End) -> None:
        self._other = other
        if self._transport is not None:
            self._transport.resume_reading()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        super().connection_made(transport)
        self._transport = transport
        self.port.set_result(transport.get_extra_info("peername")[1])
        self._open.add(self)

    def move(self, link: Link, deaf: bool, open: set[End]) -> None:
        """It has turned out to be on another link, before anything was sent."""
        self.line.change(link, deaf, self._loop.time())
        self._open.discard(self)
        self._open = open
        open.add(self)

    def arrived(self, data: bytes, waited: float = 0.0) -> None:
        """Nothing: the end."""
        at = self.line.leaves(self._loop.time() - waited, len(data))
        if at < inf:
            self._loop.call_at(at, self._over, data)
            return
        if not self._held:
            self._loop.call_at(self.line.stuck + UNANSWERED, self._give_up, self.line.stuck)
        self._held.append(data)
        if self._transport is not None and sum(map(len, self._held)) > _FULL:
            self._transport.pause_reading()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self.arrived(b"")
        if not self._held:
            self._open.discard(self)

    def changed(self, link: Link, deaf: bool) -> None:
        if not self.line.change(link, deaf, self._loop.time()):
            return
        held, self._held = self._held, deque()
        for data in held:
            self.arrived(data)
        if self._transport is None or self._transport.is_closing():
            self._open.discard(self)
        else:
            self._transport.resume_reading()

    def _give_up(self, since: float) -> None:
        if self.line.stuck == since:
            for end in (self, self._other):
                if end is not None:
                    end.abort()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _over(self, data: bytes) -> None:
        if self._other is not None:
            self._other.put(data)

    def put(self, data: bytes) -> None:
        """Nothing: the end."""
        if self._transport is None or self._transport.is_closing():
            return
        if data:
            self._transport.write(data)
        else:
            self._transport.close()


class Relays:
    """Each listens at the first address of its route, for the second."""

    def __init__(self, routes: list[Route], chance: random.Random) -> None:
        self._routes = routes
        self._chance = chance
        self._links: defaultdict[Pair, Link] = defaultdict(Link)
        self._ends: defaultdict[Pair, set[End]] = defaultdict(set)
        self._processes: dict[int, int] = {}
        self._dialing: set[asyncio.Task[None]] = set()
        self._listening: list[asyncio.Server] = []

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        for at, port, host, behind, source, target in self._routes:
            accept = partial(self._accept, host, behind, (source, target), port)
            self._listening.append(await loop.create_server(accept, at, port))

    def close(self) -> None:
        for server in self._listening:
            server.close()
        for ends in self._ends.values():
            for end in set(ends):
                end.abort()

    def change(self, links: Mapping[Pair, Link]) -> None:
        """From now on, old and new connections have these links."""
        self._links |= links
        for source, target in {*links, *((target, source) for source, target in links)}:
            for end in set(self._ends[source, target]):
                end.changed(self._links[source, target], self._links[target, source].cut)

    def recognize(self, processes: Mapping[int, int]) -> None:
        """``processes``: the nodes by the number of their processes."""
        self._processes |= processes

    def _end(self, pair: Pair) -> End:
        deaf = self._links[pair[::-1]].cut
        return End(Line(self._links[pair], self._chance, deaf), self._ends[pair])

    def _accept(self, host: str, port: int, pair: Pair, at: int) -> End:
        """``at``: the relay's own port."""
        near = self._end(pair)
        task = asyncio.create_task(self._dial(near, host, port, pair, at))
        self._dialing.add(task)
        task.add_done_callback(self._dialing.discard)
        return near

    async def _dial(self, near: End, host: str, port: int, pair: Pair, at: int) -> None:
        client = await near.port
        near.wait()
        try:
            _, far = await asyncio.get_running_loop().create_connection(lambda: self._end(pair[::-1]), host, port)
        except OSError:
            near.put(b"")
            return
        if pair[0] < 0 and self._processes:
            process = owner(client, at, self._processes)
            if process is None:  # it has ended, or is not known yet: it will try again
                near.abort()
                far.abort()
                return
            source, target = self._processes[process], pair[1]
            there, back = self._links[source, target], self._links[target, source]
            near.move(there, back.cut, self._ends[source, target])
            far.move(back, there.cut, self._ends[target, source])
        far.join(near)
        near.join(far)


def changes(links: Mapping[Pair, Link]) -> str:
    """A line of input."""
    return json.dumps([[*pair, link.delay, link.jitter, link.loss, link.cut] for pair, link in links.items()]) + "\n"


async def main(routes: str) -> None:
    relays = Relays([tuple(route) for route in json.loads(routes)], random.Random(1))
    await relays.start()
    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        order = json.loads(line)
        if isinstance(order, dict):
            relays.recognize({int(process): node for process, node in order.items()})
        else:
            relays.change({(source, target): Link(*link) for source, target, *link in order})
    relays.close()


if __name__ == "__main__":
    # select(2) wakes within microseconds of the time asked for; epoll, and uvloop, count in milliseconds.
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selectors.SelectSelector())) as runner:
        runner.run(main(sys.argv[1]))
