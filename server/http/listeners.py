"""Listeners that serve HTTP over TCP, with or without TLS, or over a Unix socket.

``bind`` reserves the address, so that errors surface before anything else starts. ``serve`` starts handling requests.
TLS connections are accepted here instead of by the event loop, for two reasons. Each connection gets the current
context, so new certificates take effect without closing existing connections. In addition, clients that use plain HTTP
on a TLS port get an explanation.
"""

import asyncio
import contextlib
import errno
import logging
import resource
import socket
import ssl
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from ...common.logs.floods import FloodSummary
from ...framework.concurrency import tasks
from ..access.requests.request import InFlightRequest
from ..config import ConfigError, ListenerConfig, join_address
from ..config.directives import reloadable_settings
from .accept_queue import AcceptQueue
from .client_socket import address_of
from .connection import Handler, Server
from .listening_sockets import BACKLOG, tcp_socket, unix_socket
from .proxy_protocol import read_proxy_header
from .system_memory import system_memory
from .tls import FileStats, ServerContext, check_dates, server_context, stat_tls_files

_log = logging.getLogger("caveau.server.listeners")

_RESERVED_FILES = 64  # file descriptors kept free for storage, logs and audit files
_SYSTEM_MEMORY_BYTES = system_memory()  # This reads files, which the event loop must not wait for.
_MEMORY_PER_CONNECTION_BYTES = 512 << 10  # A busy TLS connection takes up to half of this.
_TLS_HANDSHAKE = 0x16  # the first byte of a TLS record with a handshake
_ACME_ALPN = b"\x0aacme-tls/1"  # ALPN wire encoding
_MAX_RECORD_BYTES = 5 + (16 << 10)  # including the header
_MAX_PEEK_ATTEMPTS = 100
_PLAIN_HTTP_RESPONSE = (
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n"
    b"Client sent an HTTP request to an HTTPS server.\n"
)


class Listener:
    """An active ``listener`` block."""

    def __init__(self, config: ListenerConfig) -> None:
        self.config = config
        self.address = config.address  # after bind, with the actual port if it is configured as 0
        self._socket: socket.socket | None = None
        self.validity: tuple[float, float] | None = None  # of the certificate in use
        self.reload_error = ""  # why the certificate files could not be loaded again
        self._tls: ServerContext | None = None
        self._files: FileStats = []  # the files from which the certificates were read
        self._server: Server | None = None
        self._accepting: asyncio.AbstractServer | asyncio.Task[None] | None = None
        self._reloads = self._reloaded = 0  # sequence numbers of the last reload started and applied
        self._pending_config: ListenerConfig | None = None  # of a reload in progress, which a later one must not undo
        self._failed_handshakes = FloodSummary(lambda count, _: _log.info("%d more handshakes have failed", count))
        self._handshakes = tasks.Group()
        self._unix_inode = 0
        # whether the PROXY protocol is enabled
        self._uses_proxy_protocol = config.type == "tcp" and bool(config.proxy_protocol_behavior)
        self._requests_client_certs = bool(config.tls_client_ca_file)  # whether client certificates are requested
        self.try_hand_off: Callable[[socket.socket], bool] | None = None
        """Offers a new connection to a worker process, and returns whether it was taken. Set this before ``serve``."""
        self.acme_challenge_context: ssl.SSLContext | None = None
        """The TLS context for clients that request tls-alpn-01 validation (RFC 8737)."""
        self.on_lost: Callable[[], None] = lambda: None
        """Called when a connection is closed. Set this before ``start_handling``."""

    @property
    def url(self) -> str:
        return f"{self.config.scheme}://{self.address}"

    def bind(self, early_sockets: dict[str, socket.socket] | None = None) -> None:
        """Load the certificates and bind the address, before the event loop runs. Raises ConfigError on failure.

        If ``early_sockets`` (see ``bind_early``) has a socket for the address, the listener removes and uses it.
        """
        if self.config.type == "unix":
            self._socket = unix_socket(self.config)
            self._unix_inode = Path(self.address).stat().st_ino
        else:
            self.load_certificates()
            self._socket = (early_sockets or {}).pop(self.address, None) or tcp_socket(self.config)
            host, port, *_ = self._socket.getsockname()
            self.address = join_address(host, port)
        self._socket.setblocking(False)

    def load_certificates(self) -> None:
        """Load the TLS certificates, if the listener uses TLS. Raises ConfigError if they are unusable."""
        if self.config.scheme == "https":
            self._files = stat_tls_files(self.config)
            self._tls = server_context(self.config)
            self.validity = check_dates(self.config)

    def start_handling(self, handler: Handler) -> None:
        """Start serving the connections passed to ``add_connection``, without accepting any. ``handler`` must not
        raise.
        """
        self._server = Server(handler, self.config, self.config.max_connections or _default_connection_limit())
        self._server.on_lost = self.on_lost
        self._server.start()

    async def serve(self, handler: Handler) -> None:
        """Start accepting connections on the bound address, and serve them with ``handler``, which must not raise."""
        assert self._socket is not None
        self.start_handling(handler)
        loop, server = asyncio.get_running_loop(), self._server
        assert server is not None
        queue = AcceptQueue(self._socket)

        def on_accepted() -> asyncio.BaseProtocol:
            queue.accepted += 1
            return server()

        if self._tls is not None or self.try_hand_off is not None or self._uses_proxy_protocol:
            accepting = loop.create_task(self._accept(self._socket, queue, server), name=f"accept {self.url}")
            self._accepting = tasks.essential(accepting)
        elif self.config.type == "unix":
            self._accepting = await loop.create_unix_server(on_accepted, sock=self._socket, backlog=BACKLOG)
        else:
            self._accepting = await loop.create_server(on_accepted, sock=self._socket, backlog=BACKLOG)

    @property
    def connections(self) -> int:
        """The number of open connections, including those still in their handshake."""
        return 0 if self._server is None else len(self._handshakes) + len(self._server.connections)

    def update_config(self, new: ListenerConfig) -> None:
        """Apply the settings that SIGHUP can change, except for TLS (see ``reload``). Call ``set_handler``
        afterwards.
        """
        settings = reloadable_settings(new)
        self.config = replace(self.config, **{name: settings[name] for name in settings if not name.startswith("tls_")})

    def set_handler(self, handler: Handler) -> None:
        """Handle all future requests with ``handler``, including those on open connections."""
        assert self._server is not None
        self._server.reconfigure(handler, self.config)

    def in_flight_requests(self, now: float) -> Iterator[InFlightRequest]:
        """Yield the requests that are being handled. ``now`` is in seconds since the epoch."""
        for connection in () if self._server is None else self._server.connections:
            if request := connection.in_flight_request(now):
                yield request

    async def reload(self, changed: ListenerConfig | None = None) -> None:
        """Reload the TLS certificates for new connections, using the TLS settings of ``changed`` if it is given.

        On failure, raises ConfigError and keeps the old certificates and settings. The path of a certificate that the
        server obtains through ACME does not change; if its names change, it is soon renewed.
        """
        if self._tls is None:
            return
        self._reloads += 1
        number = self._reloads
        old, new = self.config, changed or self._pending_config or self.config
        settings = {name: value for name, value in reloadable_settings(new).items() if name.startswith("tls_")}
        if old.tls_acme_domains and new.tls_acme_domains:
            settings |= {"tls_cert_file": old.tls_cert_file, "tls_key_file": old.tls_key_file}
        config = replace(old, **settings)
        self._pending_config = new
        try:
            context = await self._read_tls_files(config)
            validity = await asyncio.to_thread(check_dates, config)
        except (ConfigError, OSError) as error:
            self.reload_error = str(error)
            raise
        finally:
            if number == self._reloads:
                self._pending_config = None
        if number > self._reloaded:  # otherwise a later reload finished first, with newer files
            self._reloaded, self._tls, self.config = number, context, replace(self.config, **settings)
            self.validity, self.reload_error = validity, ""

    async def _read_tls_files(self, config: ListenerConfig) -> ServerContext:
        """Create a TLS context from the files that ``config`` names. Raises ConfigError.

        OpenSSL reads the certificate and its key in two steps, even from one file. If a renewal replaces the file in
        between, they do not match although no file was ever wrong, so the files are read once more.
        """
        files = self._files = await asyncio.to_thread(stat_tls_files, config)
        try:
            return await asyncio.to_thread(server_context, config)
        except ConfigError:
            current_files = self._files = await asyncio.to_thread(stat_tls_files, config)
            if current_files == files:
                raise
        return await asyncio.to_thread(server_context, config)

    def has_new_files(self) -> bool:
        """Return whether the certificate files have changed since they were loaded."""
        return self._tls is not None and self._files != stat_tls_files(self.config)

    def request_client_certificates(self) -> None:
        """Request a certificate from TLS clients from now on, because an auth method can use it.

        Open connections are closed after their next response, because no certificate was requested from their clients.
        """
        if self._requests_client_certs or self.config.scheme != "https":
            return
        self._requests_client_certs = True
        for connection in () if self._server is None else self._server.connections:
            connection.closes_next = True

    def disable_keep_alive(self) -> None:
        """Close each connection after its next response."""
        if self._server is not None:
            self._server.closing = True

    async def stop(self, seconds: float = 10.0) -> None:
        """Stop accepting connections, let current requests finish within ``seconds``, and close everything."""
        if isinstance(self._accepting, asyncio.Task):
            await tasks.cancel_and_wait(self._accepting)
        elif self._accepting is not None:
            self._accepting.close()
        await tasks.cancel_and_wait(*self._handshakes)
        if self._server is not None:
            await self._server.drain(seconds)
        await asyncio.to_thread(self.close)

    def close(self) -> None:
        """Release the address of a listener that is not serving. Use ``stop`` for one that is."""
        if self._socket is not None:
            self._socket.close()
        if self._unix_inode:
            with contextlib.suppress(OSError):  # another server may have replaced the socket
                if Path(self.address).stat().st_ino == self._unix_inode:
                    Path(self.address).unlink()
            self._unix_inode = 0

    async def _accept(self, listening: socket.socket, queue: AcceptQueue, server: Server) -> None:
        """Accept connections until cancelled, and hand each to a worker process, serve it, or reject it at the
        limit.
        """
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listening)
            except OSError as error:
                if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM):
                    _log.error("cannot accept connections on %s: %s", self.url, error.strerror)
                    await asyncio.sleep(0.5)  # wait for closing connections to free descriptors
                continue
            queue.accepted += 1
            if self.try_hand_off is not None and self.acme_challenge_context is None and self.try_hand_off(connection):
                connection.close()
            elif self.connections >= server.limit:
                server.log_refusal()
                connection.close()
            else:
                self.add_connection(connection)

    def add_connection(self, connection: socket.socket) -> None:
        """Start serving an accepted socket, beginning with its handshake."""
        assert self._server is not None
        self._handshakes.spawn(self._handshake(connection, self._server))

    async def _handshake(self, connection: socket.socket, server: Server) -> None:
        """Read the PROXY header and perform the TLS handshake as configured, then pass the connection to ``server``."""
        loop = asyncio.get_running_loop()
        if self._tls is None and not self._uses_proxy_protocol:
            await loop.connect_accepted_socket(server, connection)
            return
        timeout = self.config.http_read_header_timeout or self.config.http_read_timeout or None
        client = _peer_address(connection)  # later, the connection may be closed
        protocol_factory: Callable[[], asyncio.BaseProtocol] = server
        handed_over = False
        try:
            connection.setblocking(False)
            async with asyncio.timeout(timeout):
                first = await peek_first_byte(connection)
                if self._uses_proxy_protocol:
                    protocol_factory = partial(server, await read_proxy_header(connection, client, self.config))
                    first = await peek_first_byte(connection)
                if self._tls is None:
                    handed_over = True
                    await loop.connect_accepted_socket(protocol_factory, connection)
                elif first == _TLS_HANDSHAKE:
                    context: ssl.SSLContext = self._tls
                    if self.acme_challenge_context is not None and _ACME_ALPN in await peek_client_hello(connection):
                        context = self.acme_challenge_context
                    elif self._requests_client_certs:
                        context = await _with_client_certificates(self._tls)
                    handed_over = True  # from now on, the transport closes the connection
                    await loop.connect_accepted_socket(
                        protocol_factory, connection, ssl=context, ssl_handshake_timeout=timeout
                    )
                elif chr(first).isupper():
                    await reject_plain_http(connection)
        except (OSError, TimeoutError, EOFError) as error:  # ssl.SSLError is an OSError
            reason = "timed out" if isinstance(error, TimeoutError) else "the client has closed the connection"
            stage = "connection" if self._tls is None else "TLS handshake"
            if self._failed_handshakes.admit():
                _log.info("%s with %s failed: %s", stage, client, str(error) or reason)
            self.on_lost()
        finally:
            if not handed_over:
                connection.close()


async def _with_client_certificates(context: ServerContext) -> ssl.SSLContext:
    """Return the variant of ``context`` that requests client certificates, creating it on first use.

    Returns ``context`` itself if client certificates are disabled, or if it already requires and verifies them.
    """
    if context.with_client_certificates is None and context.files is not None:
        await asyncio.to_thread(context.prepare)
    return context.with_client_certificates or context


def _peer_address(connection: socket.socket) -> str:
    """Return the peer's address for log messages."""
    try:
        return address_of(connection.getpeername())
    except OSError:  # the client has disconnected
        return "a client"


def _default_connection_limit() -> int:
    """Return the default connection limit, derived from the process's memory and its limit on open files."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    by_files = soft - _RESERVED_FILES if soft != resource.RLIM_INFINITY else 1 << 20
    return max(min(by_files, _SYSTEM_MEMORY_BYTES // _MEMORY_PER_CONNECTION_BYTES), 16)


async def peek_first_byte(connection: socket.socket) -> int:
    """Wait for the client's first byte and return it without consuming it. Raises EOFError if the client
    disconnects.
    """
    while True:
        with contextlib.suppress(BlockingIOError):
            if not (data := connection.recv(1, socket.MSG_PEEK)):
                raise EOFError("closed by the client")
            return data[0]
        loop, ready = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(connection, ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(connection)


async def peek_client_hello(connection: socket.socket) -> bytes:
    """Return the client's first TLS record, or as much of it as arrives within a second, without consuming it."""
    record = b""
    for _ in range(_MAX_PEEK_ATTEMPTS):
        record = connection.recv(_MAX_RECORD_BYTES, socket.MSG_PEEK)
        if len(record) >= 5 + int.from_bytes(record[3:5]):
            break
        await asyncio.sleep(0.01)
    return record


async def reject_plain_http(connection: socket.socket) -> None:
    """Send a 400 response to a client that uses plain HTTP on a TLS port."""
    connection.recv(64 << 10)  # closing with unread data would reset the connection and lose the response
    await asyncio.get_running_loop().sock_sendall(connection, _PLAIN_HTTP_RESPONSE)
    connection.shutdown(socket.SHUT_WR)
