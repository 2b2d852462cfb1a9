"""The transport layer of a client connection: the client's identity, and write flow control."""

import asyncio
import contextlib
import socket
import sys
from typing import Any, cast, override

from .tls import sent_certificates

_MAX_UNSENT_BYTES = 64 << 10
# Portable builds of Python, such as conda-forge's, use Linux headers that are too old to have this constant.
_TCP_NOTSENT_LOWAT = 25 if sys.platform == "linux" else getattr(socket, "TCP_NOTSENT_LOWAT", -1)


class ClientSocket(asyncio.Protocol):
    """The asyncio protocol underneath an HTTP connection.

    ``transport`` is None once nothing more can be sent. ``client`` is the client's address, empty for a Unix socket.
    ``file`` is the socket's file descriptor, or -1 if the connection is encrypted. ``writing_paused`` is true while the
    client is not reading, so that ``drained`` will wait. ``proxied`` is true if the peer is a proxy.
    """

    __slots__ = (
        "_certificates", "_drained", "_slow_since", "client", "file", "loop", "peername", "proxied", "transport",
        "writing_paused",
    )  # fmt: skip

    def __init__(self, loop: asyncio.AbstractEventLoop, behind_proxy: tuple[str, int] | None) -> None:
        """``behind_proxy`` has the address and port of the client if the other end is a proxy."""
        self.loop = loop
        self.transport: asyncio.Transport | None = None
        self.peername: Any = behind_proxy
        self.proxied = behind_proxy is not None
        self.client = ""
        self.file = -1
        self.writing_paused = False
        self._drained: asyncio.Future[None] | None = None
        self._slow_since = 0.0
        self._certificates: tuple[bytes, ...] | None = None

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Record the transport and the client's address, and enable TCP keepalive. Without TLS, also record the
        socket's file descriptor.
        """
        self.transport = cast("asyncio.Transport", transport)
        if not self.proxied:
            self.peername = transport.get_extra_info("peername")
        self.client = address_of(self.peername)
        connected = transport.get_extra_info("socket")
        if connected.family != socket.AF_UNIX:
            with contextlib.suppress(OSError):  # this fails on macOS if the client has already disconnected
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if transport.get_extra_info("sslcontext") is None:
            self.file = connected.fileno()

    @override
    def connection_lost(self, exc: BaseException | None) -> None:
        """Drop the transport, and wake any task that is waiting for the write buffer to drain."""
        self.transport = None
        self.resume_writing()

    def close(self) -> None:
        """Close the connection as soon as everything written is sent."""
        if self.transport is not None:
            self.transport.close()
            self.transport = None

    def limit_unsent_data(self) -> None:
        """Keep the buffers for unsent data small, so that ``drained`` returns whenever the client has read a little.

        The kernel would otherwise accept megabytes at a time, and a slow client would look like one that has stopped.
        """
        assert self.transport is not None
        self.transport.set_write_buffer_limits(_MAX_UNSENT_BYTES)
        if (connected := self.transport.get_extra_info("socket")) is not None:
            with contextlib.suppress(OSError):  # a Unix socket, or a system without this option
                connected.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _MAX_UNSENT_BYTES)

    @override
    def pause_writing(self) -> None:
        self.writing_paused, self._slow_since = True, self.loop.time()

    @override
    def resume_writing(self) -> None:
        """Mark the connection as writable again, and wake any task that is waiting for the write buffer to drain."""
        self.writing_paused = False
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)

    async def drained(self) -> None:
        """Wait until a slow client has read the buffered data. Raises ConnectionError if it has disconnected."""
        if self.writing_paused and self.transport is not None:
            self._drained = self.loop.create_future()
            try:
                await self._drained
            finally:
                self._drained = None
        if self.transport is None:
            raise ConnectionResetError("the client has closed the connection")

    def set_client(self, client: str, port: int, certificates: tuple[bytes, ...]) -> None:
        """Attribute later requests on this connection to the given client address and certificates."""
        self.client, self._certificates = client, certificates
        self.peername = (client, port) if client else ""

    @property
    def certificates(self) -> tuple[bytes, ...]:
        """The certificates that the TLS client sent (DER): its own, then those of intermediate CAs."""
        if self._certificates is None:
            tls = None if self.transport is None else self.transport.get_extra_info("ssl_object")
            self._certificates = () if tls is None else sent_certificates(tls)
        return self._certificates


def address_of(peer: object) -> str:
    """Return the IP address in a socket's peer name, or an empty string for a Unix socket."""
    if not isinstance(peer, tuple):
        return ""
    address = str(peer[0])
    return address.removeprefix("::ffff:") if "." in address else address  # IPv4 on a dual-stack socket
