"""TCP sockets in memory, with seeded latency. Asyncio, TLS and aiohttp run on them unmodified."""

import errno
import os
import selectors
import socket
import struct
from collections import deque
from itertools import count

from caveau.lab.shape import Link
from caveau.lab.simulation.loop import NO_PROCESS, SimulatedSelector
from caveau.lab.tcp_model import TcpModel

from .machine import current_machine

_LINK = Link(delay=0.0002, jitter=0.0001)
_WINDOW_BYTES = 1 << 20  # a sender blocks when its peer has not read this much
_FIRST_DESCRIPTOR = 1 << 24  # above all real ones
_FIRST_EPHEMERAL_PORT = 40_000
_ALL_ADDRESSES = ("", "0.0.0.0", "::")
_RealSocket = socket.socket


def _error(number):
    return OSError(number, os.strerror(number))


class Network(SimulatedSelector):
    """The selector of a simulated loop, which reports the events of simulated sockets."""

    current: Network | None = None

    def __init__(self, rng, note):
        """``note`` is called with each event that belongs in the trace."""
        super().__init__()
        self.rng, self.note = rng, note
        self.stopwatch = None  # set once the loop exists
        self.descriptors, self.ports = count(_FIRST_DESCRIPTOR), count(_FIRST_EPHEMERAL_PORT)
        self.sockets: dict[int, SimulatedSocket] = {}
        self.bound: dict[tuple[str, int], SimulatedSocket] = {}
        self.active: dict[int, SimulatedSocket] = {}  # those that may have an event
        self._isolated, self._held = (), []

    def partition(self, machines):
        """Separate these machines from the others, in place of any earlier partition. Clients reach all of them."""
        self._isolated, held, self._held = machines, self._held, []
        for packet in held:
            self.deliver(*packet)

    def deliver(self, sender, receiver, on_arrival, arguments):
        """Deliver a packet, or hold it until the partition ends, which is when TCP would have retransmitted it."""
        if sender and receiver and (sender in self._isolated) != (receiver in self._isolated):
            self._held.append((sender, receiver, on_arrival, arguments))
        else:
            on_arrival(*arguments)

    def register(self, fileobj, events, data=None):
        key = super().register(fileobj, events, data)
        if key.fd in self.sockets:
            self.active[key.fd] = self.sockets[key.fd]
        return key

    def select(self, timeout=None):
        events, keys = [], self.get_map()
        for descriptor, sock in list(self.active.items()):
            if sock.machine and sock.machine.is_paused:
                sock.machine.on_resume.append(self.active.pop(descriptor)._wake)
            elif (key := keys.get(descriptor)) and (ready := key.events & sock.events()):
                events.append((key, ready))
            else:
                del self.active[descriptor]
        blocked = self.stopwatch.take_elapsed()  # the loop itself has waited for a disk
        super().select(blocked if events or blocked else timeout)
        return events

    def find(self, host, port):
        """Return the socket that is bound to an address, or None."""
        return next(filter(None, (self.bound.get((name, port)) for name in (host, *_ALL_ADDRESSES))), None)


class SimulatedSocket:
    """The part of ``socket.socket`` that non-blocking TCP code uses."""

    type, proto = socket.SOCK_STREAM, socket.IPPROTO_TCP

    def __new__(cls, family=socket.AF_INET, type=socket.SOCK_STREAM, proto=0, fileno=None):
        # A module that is first imported during a simulation may keep its reference to this class.
        if Network.current is None or fileno is not None:
            return _RealSocket(family, type, proto, fileno)
        assert (type, family) in ((cls.type, socket.AF_INET), (cls.type, socket.AF_INET6)), "only TCP is simulated"
        return super().__new__(cls)

    def __init_subclass__(cls):
        raise AssertionError(f"import {cls.__module__} before the simulation starts")

    def __init__(self, family=socket.AF_INET, type=socket.SOCK_STREAM, proto=0, fileno=None):
        self.family = socket.AddressFamily(family)
        self.machine = current_machine.get()
        self._network = network = Network.current
        self._descriptor = next(network.descriptors)
        network.sockets[self._descriptor] = self
        self._line = TcpModel(_LINK, network.rng)
        self._address = "0.0.0.0", 0
        self._timeout = None
        self._backlog: deque[SimulatedSocket] | None = None
        self._peer: SimulatedSocket | None = None
        self._received = bytearray()
        self._unread = 0  # bytes that were sent to this socket, including those on their way
        self._at_eof = self._is_shut_down = self._resets_on_close = False
        self._error = 0

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.close()

    def events(self):
        readable = self._backlog or self._received or self._at_eof or self._error
        writable = self._error or (self._peer is not None and self._peer._unread < _WINDOW_BYTES)
        return selectors.EVENT_READ * bool(readable) | selectors.EVENT_WRITE * bool(writable)

    def _wake(self):
        if self._descriptor > 0:
            self._network.active[self._descriptor] = self

    def _transmit(self, on_arrival, *arguments):
        """Call ``on_arrival`` after the latency of the link, in order with what was transmitted earlier."""
        stopwatch = self._network.stopwatch
        self._network.note(self._descriptor, on_arrival.__name__)
        if not stopwatch.loop.is_closed():
            arrival = self._line.delivery_time(stopwatch.clock(), 0)
            receiver = self._peer or self._network.find(*arguments[0])  # without a peer, it is connecting
            packet = self.machine, receiver and receiver.machine, on_arrival, arguments
            stopwatch.loop.call_at(arrival, self._network.deliver, *packet, context=NO_PROCESS)

    # Options and addresses

    def fileno(self):
        return self._descriptor

    def setblocking(self, is_blocking):
        self._timeout = None if is_blocking else 0.0

    def settimeout(self, seconds):
        self._timeout = seconds

    def gettimeout(self):
        return self._timeout

    def setsockopt(self, level, option, value):
        if (level, option) == (socket.SOL_SOCKET, socket.SO_LINGER):
            self._resets_on_close = struct.unpack("ii", value) == (1, 0)

    def getsockopt(self, level, option):
        return self._error if option == socket.SO_ERROR else 0

    def getsockname(self):
        return self._address

    def getpeername(self):
        if self._peer is None:
            raise _error(errno.ENOTCONN)
        return self._peer._address

    # Connecting

    def bind(self, address):
        host, port = address[0], address[1] or next(self._network.ports)
        if self._network.find(host, port):
            raise _error(errno.EADDRINUSE)
        self._address = host, port
        self._network.bound[self._address] = self

    def listen(self, backlog=0):
        self._backlog = self._backlog or deque()

    def accept(self):
        if not self._backlog:
            raise _error(errno.EAGAIN)
        connection = self._backlog.popleft()
        return connection, connection.getpeername()

    def connect(self, address):
        assert self._timeout == 0, "a simulated socket cannot block"
        self._address = "127.0.0.1", next(self._network.ports)
        self._transmit(self._on_connect, address[:2])
        raise _error(errno.EINPROGRESS)

    def _on_connect(self, address):
        listening = self._network.find(*address)
        if listening is None or listening._backlog is None:
            self._on_error(errno.ECONNREFUSED)
        elif self._descriptor > 0:
            self._peer = accepted = SimulatedSocket(self.family)
            accepted._address, accepted._peer, accepted.machine = address, self, listening.machine
            listening._backlog.append(accepted)
            listening._wake()
            self._wake()

    # Data

    def send(self, data):
        if self._error or self._is_shut_down:
            raise _error(self._error or errno.EPIPE)
        data = bytes(memoryview(data)[: _WINDOW_BYTES - self._peer._unread])
        if self._peer._unread >= _WINDOW_BYTES:
            raise _error(errno.EAGAIN)
        self._peer._unread += len(data)
        if self.machine and self.machine.has_crashed:
            self._transmit(self._peer._on_error, errno.ECONNRESET)
        else:
            self._transmit(self._peer._on_data, data)
        return len(data)

    def sendmsg(self, buffers):
        return self.send(b"".join(buffers))

    def _on_data(self, data):
        if self._descriptor < 0:
            self._transmit(self._peer._on_error, errno.ECONNRESET)
        else:
            self._received += data
            self._wake()

    def recv(self, size, flags=0):
        data = bytes(self._received[:size])
        if not (data or self._at_eof):
            raise _error(self._error or errno.EAGAIN)
        if not flags & socket.MSG_PEEK:
            del self._received[:size]
            self._unread -= len(data)
            self._peer._wake()
        return data

    def recv_into(self, buffer):
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    # Closing

    def shutdown(self, how):
        if self._peer is not None and not self._is_shut_down:
            self._is_shut_down = True
            self._transmit(self._peer._on_eof)

    def close(self):
        if self._descriptor < 0:
            return
        if self._received or (self._resets_on_close and self._peer):  # as in Linux, unread data causes a reset
            self._transmit(self._peer._on_error, errno.ECONNRESET)
        else:
            self.shutdown(socket.SHUT_WR)
        for connection in self._backlog or ():
            connection.close()
        if self._network.bound.get(self._address) is self:
            del self._network.bound[self._address]
        del self._network.sockets[self._descriptor]
        self._descriptor = -1

    def _on_eof(self):
        if not (self.machine and self.machine.loses_closes):
            self._at_eof = True
            self._wake()

    def _on_error(self, number):
        if not (self.machine and self.machine.loses_closes):
            self._error = number
            self._wake()
