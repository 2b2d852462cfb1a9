"""The transport between real nodes: length-prefixed messages over mutual TLS.

A peer is identified by its certificate, never by what it sends, and the TLS contexts verify that the certificate
belongs to this cluster. A node dials every member until it has two connections to it, and also uses those that others
have opened. A new node that does not know any members yet can therefore still respond.

The oldest connection carries the replication stream and its responses, and the newest one all other messages, so that a
heartbeat or a vote never waits behind data. A node accepts any message on any connection, so the two sides need not
agree on this. A peer that opens another connection later has lost the earlier ones, so the new one supersedes them.

All connections to a peer lead to one process, which ``Gatekeeper`` chooses.
"""

import asyncio
import logging
import secrets
import ssl
from collections.abc import Callable, Collection, Sequence

from ....common.backoff import Backoff
from ....framework.clients.dialing import connect_tls
from ..interface import DiskIdentity, Server, peer_name
from .base import Receiver, is_on_replication_stream
from .codec import encode
from .connection import ALPN, PeerCertificate, PeerConnection, node_id_of
from .gatekeeper import Gatekeeper
from .messages import AppendEntriesResponse, Greeting, InstallSnapshotResponse, Message, Rejection

_log = logging.getLogger(__name__)

_CONNECT_TIMEOUT_SECONDS = 5.0  # including the TLS handshake
_GREETING_TIMEOUT_SECONDS = 10.0  # the peer may first probe this node's address
_BACKOFF = Backoff(0.1, 2.0)
_MAX_SEND_BUFFER_BYTES = 8 << 20  # per peer
_CONNECTIONS_PER_PEER = 2


def _responds_to_replication_stream(message: Message) -> bool:
    if isinstance(message, AppendEntriesResponse):
        return message.sent_at >= 0  # it is negative for a bare heartbeat
    return isinstance(message, InstallSnapshotResponse)


class TlsTransport:
    """A ``Transport`` over mutual TLS."""

    receiver: Receiver

    def __init__(
        self,
        client: ssl.SSLContext,
        server: ssl.SSLContext,
        listen: tuple[str, int] | None = None,
        identify: Callable[[PeerCertificate], str] = node_id_of,
    ) -> None:
        """Both contexts must present this node's certificate and verify the peer's; raises ValueError if they do not
        require one. Without a host and port in ``listen``, the caller accepts connections and passes them to
        ``protocol``. ``identify`` returns the node ID in a certificate, or raises ValueError."""
        for context in (client, server):
            if context.verify_mode is not ssl.CERT_REQUIRED:
                raise ValueError("nodes must use mutual TLS")
            context.set_alpn_protocols([ALPN])
        self.identify = identify
        self.address = ""
        """The ``host:port`` that this node advertises on new connections."""
        self.disk_id = ""
        """If set, this node sends a ``DiskClaim`` on new connections."""
        self.instance_id = secrets.token_hex(16)
        """Distinguishes this process from a copy that has the same files."""
        self.dropped_disks: Collection[DiskIdentity] = ()
        """See ``Configuration.dropped_disks``. Their messages are discarded."""
        self.untrusted_since: dict[str, float] = {}
        """The peers whose address responds with a certificate from another CA, and the loop's time since when."""
        self.gatekeeper = Gatekeeper(self)
        self.open_connections: dict[PeerConnection, None] = {}
        """Includes those that have not been accepted. They are ordered, so that a seed reproduces a simulated run."""
        self._client, self._server = client, server
        self._listen = listen
        self._listener: asyncio.Server | None = None
        self._connections: dict[str, list[PeerConnection]] = {}
        self.incoming_streams: dict[str, PeerConnection] = {}
        """The connection that each peer has last used for its replication stream."""
        self._dialing: dict[str, tuple[str, asyncio.Task[None]]] = {}
        self._peers: Sequence[Server] = ()
        self.started = False  # and not closed yet

    @property
    def greeting(self) -> Greeting:
        return Greeting(self.address, self.instance_id)

    def set_contexts(self, client: ssl.SSLContext, server: ssl.SSLContext) -> None:
        """Use these contexts for new connections."""
        self._client, self._server = client, server

    async def start(self, receiver: Receiver) -> None:
        """Start to listen and to dial the peers. Raises OSError if the port is not available."""
        self.receiver = receiver
        self.started = True
        loop = asyncio.get_running_loop()
        if self._listen is not None:
            host, port = self._listen
            self._listener = await loop.create_server(
                self.protocol, host, port, ssl=self._server, ssl_handshake_timeout=_CONNECT_TIMEOUT_SECONDS
            )
        self.set_peers(self._peers)

    def protocol(self) -> PeerConnection:
        """Create the protocol for a connection that was accepted with this transport's server context."""
        return PeerConnection(self, None)

    def set_peers(self, peers: Sequence[Server]) -> None:
        """Start to dial new peers and new addresses, and disconnect from the peers that were removed or replaced."""
        self._peers = peers
        if not self.started:
            return
        self._reconnect_renamed()
        addresses = {server.id: server.address for server in peers}
        for peer, (address, task) in list(self._dialing.items()):
            if addresses.get(peer) != address:
                task.cancel()
                del self._dialing[peer]
                self.untrusted_since.pop(peer, None)
            if peer not in addresses:
                for connection in self._connections.get(peer, ()):
                    connection.close()
        for peer, address in addresses.items():
            if peer not in self._dialing:
                self._dialing[peer] = address, asyncio.create_task(self._dial(peer, address))

    def set_dropped_disks(self, disks: Collection[DiskIdentity]) -> None:
        self.dropped_disks = disks
        self._reconnect_renamed()

    def _reconnect_renamed(self) -> None:
        for peer, connections in list(self._connections.items()):
            if any(self.name_of(connection) != peer for connection in connections):
                self.reconnect(peer)

    def send(self, peer: str, message: Message) -> None:
        """Send a message to ``peer``, or drop it if there is no connection."""
        connections = self._connections.get(peer)
        if not connections:
            return
        connection = connections[0 if is_on_replication_stream(message) else -1]
        if _responds_to_replication_stream(message):
            # Under packet loss, one delayed connection then does not hold up the responses for both. The response also
            # repeats TCP's acknowledgement, without which the leader would back off although its data has arrived.
            connection = self.incoming_streams.get(peer, connection)
        connection.send(encode(message))

    def can_send(self, peer: str) -> bool:
        """Return whether ``peer`` is connected and its send buffer is below the limit."""
        connections = self._connections.get(peer)
        return connections is not None and connections[-1].buffered_bytes < _MAX_SEND_BUFFER_BYTES

    def count_receipts(self, peer: str) -> int | None:
        connections = self._connections.get(peer)
        return connections[0].receipts if connections else None

    def greeting_of(self, peer: str) -> Greeting | None:
        connections = self._connections.get(peer)
        return connections[0].greeting if connections else None

    def advertised_address(self, peer: str) -> str:
        """Return the address that a connected peer claims to have, or "" if it has named none."""
        return greeting.address if (greeting := self.greeting_of(peer)) else ""

    def reconnect(self, peer: str) -> None:
        if connections := self._connections.get(peer):
            connections[0].close()
            self.unregister(connections[0])

    def reconnect_all(self) -> None:
        for connection in list(self.open_connections):
            connection.close()
            self.unregister(connection)

    async def close(self) -> None:
        """Stop listening and dialing, abort all connections, and wait until they are closed."""
        self.started = False
        if self._listener is not None:
            self._listener.close()
            self._listener = None
        tasks = [*(task for _, task in self._dialing.values()), *self.gatekeeper.tasks]
        self._dialing.clear()
        self.untrusted_since.clear()
        for task in tasks:
            task.cancel()
        connections = list(self.open_connections)
        for connection in connections:
            connection.close()
        await asyncio.gather(*tasks, *(connection.lost for connection in connections), return_exceptions=True)

    # Called by the connections and the gatekeeper

    def name_of(self, connection: PeerConnection) -> str:
        return peer_name(self._peers, *connection.identity, dropped=self.dropped_disks)

    def on_greeting(self, connection: PeerConnection, greeting: Greeting) -> None:
        self.gatekeeper.judge(connection, greeting)

    def on_rejection(self, peer: str, rejection: Rejection) -> None:
        self.gatekeeper.on_rejected_by(peer, rejection)

    def member(self, peer: str) -> Server | None:
        return next((server for server in self._peers if server.id == peer), None)

    def connections_to(self, peer: str) -> Sequence[PeerConnection]:
        return self._connections.get(peer, ())

    def register(self, connection: PeerConnection) -> None:
        """Add an authenticated connection, and notify the receiver if it is the first one to its peer."""
        connection.peer = self.name_of(connection)
        self.untrusted_since.pop(connection.peer, None)
        # A peer dials only while it lacks a connection. If this node has had enough for longer than a handshake can
        # take, the two did not just dial at the same time: the peer's ends are gone, and no reset has arrived here.
        cutoff = connection.opened_at - _CONNECT_TIMEOUT_SECONDS
        established = sum(other.opened_at < cutoff for other in self._connections.get(connection.peer, ()))
        if connection.is_inbound and established >= _CONNECTIONS_PER_PEER:
            self.reconnect(connection.peer)
        connections = self._connections.setdefault(connection.peer, [])
        connections.append(connection)
        if len(connections) == 1:
            self.receiver.on_connection_change(connection.peer, True)

    def unregister(self, connection: PeerConnection) -> None:
        """Close the other connections to the same peer too, and notify the receiver, because messages may be lost."""
        connections = self._connections.get(connection.peer, [])
        if connection not in connections:  # this was already called
            return
        del self._connections[connection.peer]
        self.incoming_streams.pop(connection.peer, None)
        for other in connections:
            if other is not connection:
                other.close()
        self.receiver.on_connection_change(connection.peer, False)

    async def _dial(self, peer: str, address: str) -> None:
        """Reconnect to ``peer`` with exponential backoff whenever a connection is missing, until cancelled."""
        attempt = 1
        while self.started:
            connections = self._connections.get(peer, ())
            if connections:
                lost = connections[-1].lost
                # Back off from a peer that closes each connection immediately.
                await asyncio.sleep(_BACKOFF.delay(1))
                if lost.done():
                    await asyncio.sleep(_BACKOFF.delay(attempt))
                    attempt += 1
                    continue
                if len(connections) >= _CONNECTIONS_PER_PEER:
                    attempt = 1
                    await asyncio.wait([lost])
                    continue
            count = len(connections)
            try:
                await self._connect(peer, address)
            except Exception as error:  # nothing else would connect to this peer again
                _log.debug("node %s at %s cannot be reached: %s", peer, address, error)
                if not isinstance(error, ssl.SSLCertVerificationError):
                    self.untrusted_since.pop(peer, None)
                elif peer not in self.untrusted_since:
                    self.untrusted_since[peer] = asyncio.get_running_loop().time()
                    _log.warning(
                        "failed to verify the certificate of node %s at %s: %s", peer, address, error.verify_message
                    )
            if len(self._connections.get(peer, ())) <= count:
                await asyncio.sleep(_BACKOFF.delay(attempt))
                attempt += 1

    async def _connect(self, peer: str, address: str) -> None:
        """Make one attempt to connect to ``peer``, and wait for its greeting. If another disk responds under its node
        ID, return only when that connection is lost."""
        host, _, port = address.rpartition(":")
        host = host.strip("[]")
        connection = PeerConnection(self, peer)
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_SECONDS):
                await connect_tls(lambda: connection, host, int(port), self._client)
            async with asyncio.timeout(_GREETING_TIMEOUT_SECONDS):
                await asyncio.wait([connection.accepted, connection.lost], return_when=asyncio.FIRST_COMPLETED)
        except BaseException:
            # The connection may have just been made. uvloop then closes it, without notifying the protocol.
            connection.close()
            connection.connection_lost(None)
            raise
        if connection.peer not in ("", peer):
            # It may be the leader. Closing this connection, or opening more, would interrupt its replication stream.
            await asyncio.wait([connection.lost])
