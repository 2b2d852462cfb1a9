"""The connection to a client, below HTTP: who the client is, and how fast it reads."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import Any, cast

from .tls import sent_certificates


class ClientSocket(asyncio.Protocol):
    """``transport`` is None when nothing can be sent any more. ``client`` is the client's address, which is empty for a
    Unix socket. ``file`` is the file descriptor of the socket, or -1 if the connection is encrypted.
    ``writing_paused``: the client does not read what was sent, so ``drained`` will wait for it. ``proxied``: the other
    end is a proxy."""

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

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        if not self.proxied:
            self.peername = transport.get_extra_info("peername")
        self.client = address_of(self.peername)
        connected = transport.get_extra_info("socket")
        if connected.family != socket.AF_UNIX:
            with contextlib.suppress(OSError):  # macOS refuses it if the client has already gone
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if transport.get_extra_info("sslcontext") is None:
            self.file = connected.fileno()

    def connection_lost(self, exc: BaseException | None) -> None:
        self.transport = None
        self.resume_writing()

    def close(self) -> None:
        """Close the connection as soon as everything written is sent."""
        if self.transport is not None:
            self.transport.close()
            self.transport = None

    def pause_writing(self) -> None:
        self.writing_paused, self._slow_since = True, self.loop.time()

    def resume_writing(self) -> None:
        self.writing_paused = False
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)

    async def drained(self) -> None:
        """Wait for a client that reads slowly. Raises ConnectionError if it has disconnected."""
        if self.writing_paused and self.transport is not None:
            self._drained = self.loop.create_future()
            try:
                await self._drained
            finally:
                self._drained = None
        if self.transport is None:
            raise ConnectionResetError("the client has closed the connection")

    def set_client(self, client: str, port: int, certificates: tuple[bytes, ...]) -> None:
        """Treat the other end as this client from now on, with the certificates that it has sent."""
        self.client, self._certificates = client, certificates
        self.peername = (client, port) if client else ""

    @property
    def certificates(self) -> tuple[bytes, ...]:
        """The certificates that the TLS client has sent (DER): its own, then those of intermediate CAs."""
        if self._certificates is None:
            tls = None if self.transport is None else self.transport.get_extra_info("ssl_object")
            self._certificates = () if tls is None else sent_certificates(tls)
        return self._certificates


def address_of(peer: object) -> str:
    """The IP address in the peer name of a socket; ``""`` for a Unix socket."""
    if not isinstance(peer, tuple):
        return ""
    address = str(peer[0])
    return address.removeprefix("::ffff:") if "." in address else address  # IPv4 on a dual-stack socket
