"""One connection between two nodes: the peer's identity, the greetings, and length-prefixed frames.

The side that has dialed greets first. The other side greets once it has accepted the connection, so a node that is
rejected never counts itself as connected.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Mapping
from math import inf
from typing import Any, Protocol, cast, override

from ..interface import DiskIdentity
from .base import Receiver, is_on_replication_stream
from .codec import MAX_MESSAGE_BYTES, MalformedMessage, decode, encode
from .messages import DiskClaim, Frame, Greeting, Receipt, Rejection

_log = logging.getLogger("caveau.storage.raft.transport.tls")

ALPN = "caveau-raft/1"
"""The protocol that both sides announce in the handshake, because the same port can serve other protocols too."""

_TCP_USER_TIMEOUT_MILLISECONDS = 10_000
_LENGTH_PREFIX_BYTES = 4
_RECEIPT_INTERVAL_SECONDS = 0.1
_MIN_RECEIPT_BYTES = 1024  # so that a fragment of a heartbeat does not count as progress of the replication stream
_MAX_ADDRESS_LENGTH = 300
_TCP_KEEPALIVE_IDLE_SECONDS, _TCP_KEEPALIVE_INTERVAL_SECONDS = 2, 1
"""Linux counts the idle time towards the user timeout. Unless several probes fit into the rest of it, one lost packet
closes the connection, and with it all others to that peer."""

PeerCertificate = Mapping[str, Any]
"""The format of ``ssl.SSLSocket.getpeercert``."""


def node_id_of(certificate: PeerCertificate) -> str:
    """Return the node ID in a certificate: its only DNS name (RFC 5280 §4.2.1.6). Raises ValueError."""
    names = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "DNS"]
    if len(names) != 1:
        raise ValueError("a node certificate must have exactly one DNS name, which is the node ID")
    return str(names[0])


def disk_id_of(certificate: PeerCertificate) -> str:
    """Return the disk ID in a certificate, which is its subject's organizational unit, or "" if it has none."""
    subject = dict(pair for part in certificate.get("subject", ()) for pair in part)
    return str(subject.get("organizationalUnitName", ""))


def set_tcp_user_timeout(transport: asyncio.BaseTransport) -> None:
    """Make the kernel close a connection whose data stays unacknowledged. Otherwise, TCP's exponential backoff would
    keep it blocked after a network failure for as long again as the failure lasted."""
    connection = transport.get_extra_info("socket")
    if connection is not None and hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _TCP_USER_TIMEOUT_MILLISECONDS)


def _enable_tcp_keepalive(transport: asyncio.BaseTransport) -> None:
    """Keep an idle connection in the tables of NAT routers, and notice if its peer is gone before it is needed."""
    connection = transport.get_extra_info("socket")
    if connection is not None and hasattr(socket, "TCP_KEEPIDLE"):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _TCP_KEEPALIVE_IDLE_SECONDS)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _TCP_KEEPALIVE_INTERVAL_SECONDS)


class ConnectionOwner(Protocol):
    """Implemented by ``TlsTransport``, which documents each member."""

    started: bool
    disk_id: str
    dropped_disks: Collection[DiskIdentity]
    identify: Callable[[PeerCertificate], str]
    receiver: Receiver
    open_connections: dict[PeerConnection, None]
    incoming_streams: dict[str, PeerConnection]

    @property
    def greeting(self) -> Greeting: ...
    def name_of(self, connection: PeerConnection) -> str: ...
    def register(self, connection: PeerConnection) -> None: ...
    def unregister(self, connection: PeerConnection) -> None: ...
    def on_greeting(self, connection: PeerConnection, greeting: Greeting) -> None: ...
    def on_rejection(self, peer: str, rejection: Rejection) -> None: ...


class PeerConnection(asyncio.Protocol):
    """One TLS connection to a peer, opened by either side."""

    def __init__(self, owner: ConnectionOwner, expected_peer: str | None) -> None:
        self._owner = owner
        self._expected_peer = expected_peer
        self._buffer = bytearray()
        self._transport: asyncio.Transport | None = None
        self._loop = asyncio.get_running_loop()
        self._next_receipt_at = -inf
        self._has_greeted = self._is_rejected = False
        self.peer = ""  # see ``peer_name``; empty until the connection is accepted
        self.host = ""  # the peer's IP address
        self.identity = "", ""  # the node ID and the disk ID, from its certificate or its ``DiskClaim``
        self.greeting: Greeting | None = None
        self.receipts = 0
        self.opened_at, self.received_at = inf, -inf
        self.accepted = self._loop.create_future()
        self.lost = self._loop.create_future()

    @property
    def is_inbound(self) -> bool:
        return self._expected_peer is None

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the greetings, or abort the connection if the peer's identity or ALPN protocol is unexpected."""
        stream = cast(asyncio.Transport, transport)
        if not self._owner.started or self.lost.done():  # the attempt was cancelled, but the handshake continued
            stream.abort()
            return
        tls, certificate = stream.get_extra_info("ssl_object"), stream.get_extra_info("peercert") or {}
        try:
            peer = self._owner.identify(certificate)
            if self._expected_peer not in (None, peer):
                raise ValueError(f"found node {peer} at the address of {self._expected_peer}")
            if tls is None or tls.selected_alpn_protocol() != ALPN:
                raise ValueError("the peer did not negotiate the Raft protocol")
        except ValueError as error:
            _log.warning("rejected a cluster connection: %s", error)
            stream.abort()
            return
        set_tcp_user_timeout(stream)
        _enable_tcp_keepalive(stream)
        self._transport, self.identity, self.opened_at = stream, (peer, disk_id_of(certificate)), self._loop.time()
        self.host = str((stream.get_extra_info("peername") or ("",))[0])
        self._owner.open_connections[self] = None
        if not self.is_inbound:
            self._greet()

    def _greet(self) -> None:
        self._has_greeted = True
        if self._owner.disk_id:  # first, so that the peer knows whose greeting it judges
            self.send(encode(DiskClaim(self._owner.disk_id)))
        self.send(encode(self._owner.greeting))

    @property
    def is_open(self) -> bool:
        return self._transport is not None and not self._is_rejected

    def accept(self) -> None:
        """Greet the peer if it has dialed, and register the connection. Idempotent."""
        if self.is_open and not self.accepted.done():
            self.accepted.set_result(None)
            if not self._has_greeted:
                self._greet()
            self._owner.register(self)

    def reject(self, rejection: Rejection) -> None:
        """Close the connection after the peer has been sent the reason."""
        if self._transport is not None and self.is_open:
            self.send(encode(rejection))
            self._is_rejected = True
            self._transport.close()
            self._owner.unregister(self)

    @override
    def data_received(self, data: bytes) -> None:
        self._buffer += data
        self.received_at = self._loop.time()
        self._decode_frames()

    def _decode_frames(self) -> None:
        """Pass the messages of all complete frames to the receiver. A malformed or oversized frame closes the
        connection."""
        buffer, offset = self._buffer, 0
        try:
            while self.is_open and len(buffer) - offset >= _LENGTH_PREFIX_BYTES:
                length = int.from_bytes(buffer[offset : offset + _LENGTH_PREFIX_BYTES], "big")
                if length > MAX_MESSAGE_BYTES:
                    raise MalformedMessage(f"the message is too large: {length} bytes")
                end = offset + _LENGTH_PREFIX_BYTES + length
                if len(buffer) < end:
                    break
                self._handle_frame(decode(bytes(memoryview(buffer)[offset + _LENGTH_PREFIX_BYTES : end])))
                offset = end
        except MalformedMessage as error:
            _log.error("node %s sent a malformed message: %s", self.identity[0], error)
            self.close()
            return
        del buffer[:offset]
        if len(buffer) >= _MIN_RECEIPT_BYTES and (now := self._loop.time()) >= self._next_receipt_at:
            self._next_receipt_at = now + _RECEIPT_INTERVAL_SECONDS
            self.send(encode(Receipt()))

    def _handle_frame(self, frame: Frame | None) -> None:
        if isinstance(frame, Receipt):
            self.receipts += 1
        elif isinstance(frame, Greeting):
            if len(frame.address) > _MAX_ADDRESS_LENGTH or not frame.address.isprintable() or self.greeting:
                raise MalformedMessage("invalid greeting")
            self.greeting = frame
            self._owner.on_greeting(self, frame)
        elif isinstance(frame, DiskClaim):
            self._accept_claim(frame.disk_id)
        elif isinstance(frame, Rejection):
            self._owner.on_rejection(self.identity[0], frame)
        elif frame is not None and not self.peer:
            raise MalformedMessage("a message has arrived before the greetings were exchanged")
        elif frame is not None and self.identity not in self._owner.dropped_disks:
            if is_on_replication_stream(frame):
                self._owner.incoming_streams[self.peer] = self
            self._owner.receiver.on_message(self.peer, frame)

    def _accept_claim(self, disk_id: str) -> None:
        """A claim holds only for this connection, because the member's own disk may have the same certificate."""
        if self.greeting:  # which was judged under the identity without the claim
            raise MalformedMessage("a disk claim has arrived after the greeting")
        name = self._owner.name_of(self)
        self.identity = self.identity[0], self.identity[1] or disk_id
        if self._owner.name_of(self) != name:
            _log.warning("node %s has started on a replaced disk", name)

    @override
    def connection_lost(self, error: Exception | None) -> None:
        """Unregister the connection, and resolve ``lost``. Idempotent."""
        self._transport = None
        self._owner.open_connections.pop(self, None)
        self._owner.unregister(self)
        if not self.lost.done():
            self.lost.set_result(None)

    def send(self, data: bytes) -> None:
        """Write ``data`` as one length-prefixed frame."""
        if self._transport is not None:
            # ``writelines`` would encrypt the two parts one by one, which takes longer than to join them.
            self._transport.write(len(data).to_bytes(_LENGTH_PREFIX_BYTES, "big") + data)

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes in the send buffer."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def close(self) -> None:
        """Abort the connection, and discard buffered data."""
        self._buffer.clear()
        # Abort only once. An error of a second attempt would replace the cancellation of ``_dial``.
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort()
