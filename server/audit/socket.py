"""``socket``: sends entries as lines over TCP or a Unix socket, or as datagrams over UDP."""

import socket
from collections.abc import Sequence
from typing import Self, override

from ...common.errors import InvalidRequest
from ...framework.clients.dialing import connect_blocking
from ...framework.wire import is_port
from . import datagrams
from .options import Options


class SocketDevice(datagrams.SocketDeviceBase):
    """Writes audit entries to a TCP, UDP or Unix socket.

    ``timeout`` applies separately to connecting and to writing. ``max_bytes`` limits the size of a datagram; with 0,
    only the system's limit applies.
    """

    def __init__(self, kind: str, address: str, timeout: float, max_bytes: int = 0) -> None:
        self._kind, self._address, self._timeout, self._max_bytes = kind, address, timeout, max_bytes

    @classmethod
    def from_options(cls, options: Options) -> Self:
        """Create an unconnected device from its options. Raises InvalidRequest if they are invalid."""
        address = options.text("address", None)
        kind = options.text("socket_type", "tcp", choices=("tcp", "udp", "unix"))
        timeout = options.seconds("write_timeout", 2.0, least=0.001, most=3.0)
        max_bytes = datagrams.message_bytes(options) if kind == "udp" else 0
        options.finish()
        if kind != "unix":
            host_and_port(address)
        return cls(kind, address, timeout, max_bytes)

    @override
    def start_networking(self) -> None:
        """Connect to the configured address, replacing any existing socket. Raises OSError on failure."""
        self.close()
        if self._kind == "unix":
            self.connect([(socket.AF_UNIX, socket.SOCK_STREAM, self._address)], self._timeout)
        elif self._kind == "udp":
            addresses = socket.getaddrinfo(*host_and_port(self._address), type=socket.SOCK_DGRAM)
            self.connect([(family, kind, address) for family, kind, _, _, address in addresses], self._timeout)
        else:
            self._socket = connect_blocking(host_and_port(self._address), self._timeout)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    @override
    def write(self, entries: Sequence[bytes]) -> None:
        """Send the entries, reconnecting once if the connection has failed. A timeout is not retried."""
        if self._socket is None or self._is_peer_closed(self._socket):
            self.start_networking()
        try:
            self._send(entries)
        except TimeoutError:
            self.close()  # part of a line may have been sent
            raise
        except OSError:
            self.start_networking()
            self._send(entries)

    def _send(self, entries: Sequence[bytes]) -> None:
        """Send the entries over the connected socket, as separate datagrams for UDP. On OSError, close the socket and
        re-raise.
        """
        assert self._socket is not None
        try:
            if self._kind == "udp":
                for entry in entries:
                    datagrams.send(self._socket.send, b"", entry.rstrip(b"\n"), b"\n", max_bytes=self._max_bytes)
            else:
                self._socket.sendall(b"".join(entries))
        except OSError:
            self.close()
            raise

    def _is_peer_closed(self, peer: socket.socket) -> bool:
        """Return whether the peer has closed the connection. Data written after that would be lost silently."""
        if self._kind == "udp":
            return False
        peer.setblocking(False)
        try:
            return peer.recv(1 << 16) == b""
        except BlockingIOError, InterruptedError:
            return False
        except OSError:
            return True
        finally:
            peer.settimeout(self._timeout)


def host_and_port(address: str) -> tuple[str, int]:
    """Parse ``host:port`` or ``[ipv6]:port``. Raises InvalidRequest if the address is malformed."""
    host, colon, port = address.rpartition(":")
    if not colon or not host or not is_port(port):
        raise InvalidRequest(f"address {address[:128]!r} is not HOST:PORT")
    return host.removeprefix("[").removesuffix("]"), int(port)
