"""The port on which nodes reach each other, with mutual TLS. ALPN (RFC 7301) selects the protocol.

In a one-shot query, the connection itself is the request: the peer responds with JSON and closes it.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import cast, override

from ...common.records import record_class
from ...framework.concurrency import tasks
from ...framework.stored_record import later_field
from ..http.listening_sockets import BACKLOG, listening_socket

_log = logging.getLogger(__name__)

FORWARD_ALPN = "caveau-forward/1"
"""The protocol with which nodes forward requests to the leader."""
HELLO = "caveau-hello/1"
"""The protocol with which nodes exchange their node info."""
UNSEAL_ALPN = "caveau-open/1"
"""The protocol with which a restarted node requests the root key. The port also serves the Raft protocol, which is in
``storage/raft/transport/tls.py``."""
_HANDSHAKE_TIMEOUT_SECONDS = 5.0
_ACCEPT_RETRY_SECONDS = 1.0  # after ``accept`` fails, e.g. for lack of file descriptors

Factory = Callable[[], asyncio.BaseProtocol]


@record_class(frozen=True, slots=True)
class NodeInfo:
    """What a node reports about itself. ``active_since`` is the Unix time at which it became the leader, or 0 if it is
    not.
    """

    id: str
    hostname: str
    api_addr: str
    cluster_addr: str
    version: str
    active_since: float = 0.0
    certified_names: Sequence[str] = later_field((), ignorable=True)  # those in the certificates of its listeners


class CallbackProtocol(asyncio.Protocol):
    """A protocol that passes each new connection to ``callback``, which must close it or set another protocol."""

    def __init__(self, callback: Callable[[asyncio.Transport], None]) -> None:
        self._callback = callback

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._callback(cast(asyncio.Transport, transport))


class ClusterPort:
    """The listening sockets of the cluster port.

    ``protocols`` maps ALPN names to protocol factories. A factory is called once the peer's certificate is verified and
    available as the transport's ``peercert``.

    This does not use ``asyncio.Server``, which loses the connections that it has just accepted when it is closed. That
    would happen whenever the node is sealed or gets a new certificate.
    """

    def __init__(self, context: ssl.SSLContext) -> None:
        self.protocols: dict[str, Factory] = {}
        self.listens_on_bind = True
        """If false, the system rejects connections until the first call of ``serve``."""
        self._context = context
        self._sockets: list[socket.socket] = []
        self._serving = False
        self._handshakes = tasks.Group()

    def bind(self, host: str, port: int, *, free_bind: bool = False) -> int:
        """Bind a socket to an address ("": all addresses), and return its port number. Raises OSError."""
        sock = listening_socket(host, port, listen=self.listens_on_bind, free_bind=free_bind)
        sock.setblocking(False)
        self._sockets.append(sock)
        number: int = sock.getsockname()[1]
        return number

    def serve(self) -> None:
        """Start accepting connections. ``protocols`` must be complete by now.

        Raises OSError if ``listens_on_bind`` is false and another process has taken the port since.
        """
        self._context.set_alpn_protocols(list(self.protocols))
        self._serving = True
        for listening in self._sockets:
            listening.listen(BACKLOG)
            self._listen(listening)

    def set_context(self, context: ssl.SSLContext) -> None:
        """Use ``context`` for new connections."""
        context.set_alpn_protocols(list(self.protocols))
        self._context = context

    def pause(self) -> None:
        """Stop accepting connections until ``serve`` is called again. New ones wait in the socket's backlog."""
        self._serving = False
        for listening in self._sockets:
            asyncio.get_running_loop().remove_reader(listening)

    def abort_handshakes(self) -> None:
        """Drop the connections that an earlier context is still verifying."""
        for handshake in self._handshakes:
            handshake.cancel()

    def close(self) -> None:
        """Stop accepting connections, and close the listening sockets."""
        self.pause()
        sockets, self._sockets = self._sockets, []
        for sock in sockets:
            sock.close()

    def _listen(self, listening: socket.socket) -> None:
        """Register a socket with the event loop, unless the port has been paused or closed."""
        if self._serving and listening in self._sockets:
            asyncio.get_running_loop().add_reader(listening, self._accept, listening)

    def _accept(self, listening: socket.socket) -> None:
        """Accept one connection and start its TLS handshake. Pause the socket briefly if accepting fails."""
        loop = asyncio.get_running_loop()
        try:
            connection, _ = listening.accept()
        except BlockingIOError, ConnectionAbortedError:
            return  # the other side has already disconnected
        except OSError as error:
            _log.error("failed to accept a cluster connection: %s", error.strerror)
            loop.remove_reader(listening)
            loop.call_later(_ACCEPT_RETRY_SECONDS, self._listen, listening)
            return
        connection.setblocking(False)
        self._handshakes.spawn(self._handshake(connection))

    async def _handshake(self, connection: socket.socket) -> None:
        """Perform the TLS handshake and dispatch the connection. Failed handshakes are ignored."""
        with contextlib.suppress(OSError, TimeoutError):  # an ssl.SSLError is an OSError
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: CallbackProtocol(self._dispatch),
                connection,
                ssl=self._context,
                ssl_handshake_timeout=_HANDSHAKE_TIMEOUT_SECONDS,
            )

    def _dispatch(self, transport: asyncio.Transport) -> None:
        """Pass a new connection to the protocol that was negotiated with ALPN, or abort it if there is none."""
        factory = self.protocols.get(transport.get_extra_info("ssl_object").selected_alpn_protocol())
        if factory is None:
            transport.abort()
            return
        protocol = factory()
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
