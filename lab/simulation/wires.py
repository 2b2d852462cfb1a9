"""Connections between simulated nodes: a ``Network``, and a ``Transport`` for each node."""

import asyncio
import random
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextvars import Context, copy_context
from functools import partial
from itertools import permutations
from math import inf

from ...storage.raft.interface import Server
from ...storage.raft.transport.base import TLS_RECORD_BYTES, Receiver, is_on_replication_stream
from ...storage.raft.transport.codec import decode, encode
from ...storage.raft.transport.messages import AppendEntries, AppendEntriesResponse, Message
from ..shape import Link, Pair
from ..tcp_model import ACK_TIMEOUT_SECONDS, TcpModel
from ..throttle import Throttle
from .loop import NO_PROCESS

_HANDSHAKE_TRIPS = 4  # one-way trips before a TLS connection is usable
_MAX_BUFFERED_BYTES = 8 << 20  # queued for a peer before sending to it pauses
_PROCESSING_SECONDS = 5e-5  # per message
_MAX_DUPLICATE_DELAYS_SECONDS = (0.001, 0.3, 3.0)


class Wire:
    """One direction of a connection. ``buffered`` is data that cannot be delivered yet. ``ended`` means that one of the
    two processes has exited. The replication stream has a queue of its own, but shares losses with the other messages.
    """

    def __init__(self, line: TcpModel) -> None:
        self.line = line
        self.throttle = Throttle(line.link)
        self.replication_throttle = Throttle(line.link)
        self.ended = False
        self.is_replication_stalled = False
        self.buffered: deque[tuple[bytes, bool]] = deque()


class Wires:
    """The simulated ``Network``, which manages the connections between the nodes."""

    max_reconnect_seconds = 2.0
    """The maximum delay before a node retries connecting to an unreachable peer."""

    def __init__(self, nodes: int, rng: random.Random, stresses: Collection[str] = ()) -> None:
        self._reorders = "reordering" in stresses
        self._duplicates = "duplicates" in stresses
        if "fast-reconnect" in stresses:
            self.max_reconnect_seconds = 0.1
        self._rng = rng
        self._loop = asyncio.get_running_loop()
        self._links = dict.fromkeys(permutations(range(nodes), 2), Link())
        self._nodes: dict[int, SimulatedTransport] = {}  # the running nodes
        self._wires: dict[Pair, Wire] = {}  # the open connections
        self._dialing: set[Pair] = set()

    # Network

    def command_prefix(self, node: int) -> list[str]:
        return []

    def listen_address(self, node: int, service: str) -> tuple[str, int]:
        return service, node

    direct_address = listen_address

    def peer_address(self, node: int, service: str, source: int = -1) -> tuple[str, int]:
        return service, node

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def register_process(self, node: int, process: int) -> None: ...

    async def set_links(self, links: Mapping[Pair, Link]) -> None:
        self.change_links(links)

    def change_links(self, links: Mapping[Pair, Link]) -> None:
        """Change the conditions of the given links, and resend the data buffered on those that are unblocked."""
        self._links |= links
        for pair, link in links.items():
            wire, acks_blocked = self._wires.get(pair), self._links[pair[::-1]].cut
            if wire is not None:
                NO_PROCESS.copy().run(wire.throttle.change, link)
                NO_PROCESS.copy().run(wire.replication_throttle.change, link)
            if wire is not None and wire.line.change(link, acks_blocked, self._loop.time()):
                buffered, wire.buffered = wire.buffered, deque()
                for data, is_replication in buffered:
                    self.send(*pair, data, is_replication)

    def stall(self, pair: Pair) -> None:
        """Deliver nothing more on the replication stream of the current connection."""
        if wire := self._wires.get(pair):
            wire.is_replication_stalled = True

    # For the transports

    def join(self, number: int, node: SimulatedTransport) -> None:
        """Register a node that has started, and connect it to the others."""
        self._nodes[number] = node
        self.dial_peers(number)

    def leave(self, number: int) -> None:
        """Unregister a node whose process has exited. What it has sent still arrives, and then the connection
        closes.
        """
        if self._nodes.pop(number, None):
            now = self._loop.time()
            for (source, target), wire in list(self._wires.items()):
                if source == number:
                    at = min(wire.line.delivery_time(now, 0), now + ACK_TIMEOUT_SECONDS)
                    self._loop.call_at(at, self._time_out, (source, target), wire, context=NO_PROCESS)
                if number in (source, target):
                    wire.ended = True

    def dial_peers(self, number: int) -> None:
        """Connect a node to the running nodes after its peers have changed."""
        for other in sorted(self._nodes):
            if other != number:
                self._dial(number, other)

    def has_room(self, pair: Pair) -> bool:
        """Return whether the connection is open and has buffer space."""
        wire = self._wires.get(pair)
        return wire is not None and wire.throttle.queued_bytes < _MAX_BUFFERED_BYTES

    def count_receipts(self, pair: Pair) -> int:
        """Return how many TLS records of the current message on the replication stream have arrived."""
        wire = self._wires.get(pair)
        return 0 if wire is None else int(wire.replication_throttle.partial_bytes // TLS_RECORD_BYTES)

    def send(self, source: int, target: int, data: bytes, is_replication: bool) -> None:
        """Schedule the delivery of ``data``, or buffer it while the link is blocked.

        Drop it if there is no connection.
        """
        pair = source, target
        wire = self._wires.get(pair)
        if wire is None or (is_replication and wire.is_replication_stalled):
            return
        now = self._loop.time()
        at = wire.line.delivery_time(now, len(data))
        if at < inf:
            if self._reorders and self._rng.random() < 0.3:
                at += self._rng.uniform(0, 0.05)
            arrive = partial(self._arrive, pair, wire, data)
            throttle = wire.replication_throttle if is_replication else wire.throttle
            self._loop.call_at(at + _PROCESSING_SECONDS, throttle.add, len(data), arrive, context=NO_PROCESS)
            if self._duplicates and self._rng.random() < _chance_of_duplicate(data):
                at += self._rng.uniform(0, self._rng.choice(_MAX_DUPLICATE_DELAYS_SECONDS))
                self._loop.call_at(at + _PROCESSING_SECONDS, arrive, context=NO_PROCESS)
            return
        if not wire.buffered:
            since = wire.line.blocked_since
            self._loop.call_at(since + ACK_TIMEOUT_SECONDS, self._time_out, pair, wire, since, context=NO_PROCESS)
        wire.buffered.append((data, is_replication))

    def _arrive(self, pair: Pair, wire: Wire, data: bytes) -> None:
        """Deliver data to the target node of ``pair``. It is dropped if the connection ``wire`` has been replaced or
        the receiver has exited.
        """
        source, target = pair
        ended = wire.ended and source in self._nodes  # the sender is running, so the receiver has exited
        if self._wires.get(pair) is wire and target in self._nodes and not ended:
            self._nodes[target].arrive(source, data)

    def _time_out(self, pair: Pair, wire: Wire, since: float | None = None) -> None:
        """Close the connection if it is still this wire and, with ``since``, has been blocked continuously since
        then.
        """
        if self._wires.get(pair) is wire and since in (None, wire.line.blocked_since):
            self.disconnect(pair)

    def _dial(self, a: int, b: int, pause: float = 0.0) -> None:
        """Schedule a connection attempt between two nodes after ``pause`` and the handshake time, unless one is
        pending.
        """
        pair = min(a, b), max(a, b)
        if pair not in self._dialing:
            self._dialing.add(pair)
            round_trip = self._links[pair].delay + self._links[pair[::-1]].delay
            self._loop.call_at(
                self._loop.time() + pause + _HANDSHAKE_TRIPS / 2 * round_trip, self._connect, pair, context=NO_PROCESS
            )

    def _connect(self, pair: Pair) -> None:
        """Complete a connection attempt if both nodes are running and one wants it. Retry later if the link is cut."""
        self._dialing.discard(pair)
        a, b = pair
        if not (a in self._nodes and b in self._nodes and (self._nodes[a].has_peer(b) or self._nodes[b].has_peer(a))):
            return
        if before := self._wires.get(pair):
            if not before.ended:
                return
            self.disconnect(pair)
        if self._links[pair].cut or self._links[pair[::-1]].cut:
            self._dial(a, b, self._rng.random() * self.max_reconnect_seconds)
            return
        for direction in (pair, pair[::-1]):
            self._wires[direction] = Wire(TcpModel(self._links[direction], self._rng))
        for node, other in (pair, pair[::-1]):
            self._nodes[node].connected(other, True)

    def disconnect(self, pair: Pair) -> None:
        """Close a connection, notify the nodes that are still running, and schedule a reconnect."""
        for node, other in (pair, pair[::-1]):
            if self._wires.pop((node, other), None) is not None and node in self._nodes:
                self._nodes[node].connected(other, False)
        self._dial(*pair, self._rng.random() * self.max_reconnect_seconds)


def _chance_of_duplicate(data: bytes) -> float:
    """Prefer the rare messages, such as votes and snapshots, to those that a cluster sends all the time."""
    return 0.1 if isinstance(decode(data), AppendEntries | AppendEntriesResponse) else 0.7


class SimulatedTransport:
    """The ``Transport`` of a simulated node. ``names`` lists all nodes by number. The node's ``clock`` can be ahead of
    the event loop's.
    """

    def __init__(self, wires: Wires, names: Sequence[str], node: str, clock: Callable[[], float]) -> None:
        self._wires, self._names, self._clock = wires, names, clock
        self._number = names.index(node)
        self._others: set[int] = set()
        self._receiver: Receiver
        self._context: Context

    async def start(self, receiver: Receiver) -> None:
        """Join the simulated network, and pass incoming messages to ``receiver``."""
        self._receiver, self._context = receiver, copy_context()
        self._wires.join(self._number, self)

    def set_peers(self, others: Sequence[Server]) -> None:
        """Replace the set of peers, and start connecting to them."""
        self._others = {self._names.index(other.id) for other in others}
        self._wires.dial_peers(self._number)

    def send(self, node: str, message: Message) -> None:
        """Encode a message and send it to ``node``. If this node's clock is ahead of the event loop, it is sent at that
        later time.
        """
        loop = asyncio.get_running_loop()
        arguments = self._number, self._names.index(node), encode(message), is_on_replication_stream(message)
        if (now := self._clock()) > loop.time():
            loop.call_at(now, self._wires.send, *arguments, context=NO_PROCESS)
        else:
            self._wires.send(*arguments)

    def can_send(self, node: str) -> bool:
        return self._wires.has_room((self._number, self._names.index(node)))

    def count_receipts(self, node: str) -> int:
        return self._wires.count_receipts((self._number, self._names.index(node)))

    def reconnect(self, node: str) -> None:
        self._wires.disconnect((self._number, self._names.index(node)))

    async def close(self) -> None:
        self._wires.leave(self._number)

    # For the wires

    def has_peer(self, other: int) -> bool:
        return other in self._others

    def arrive(self, source: int, data: bytes) -> None:
        if isinstance(message := decode(data), Message):
            self._call_soon(self._receiver.on_message, self._names[source], message)

    def connected(self, other: int, is_connected: bool) -> None:
        self._call_soon(self._receiver.on_connection_change, self._names[other], is_connected)

    def _call_soon(self, callback: Callable[..., None], *args: object) -> None:
        """Schedule a callback in this node's simulated process."""
        asyncio.get_running_loop().call_soon(callback, *args, context=self._context)
