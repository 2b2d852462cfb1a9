"""The interface through which a node sends and receives messages."""

from collections.abc import Sequence
from typing import Protocol

from ..interface import Server
from .messages import AppendEntries, InstallSnapshot, Message

TLS_RECORD_BYTES = 16 << 10
"""A peer cannot read any part of a record before all of it has arrived."""


def is_on_replication_stream(message: Message) -> bool:
    """Return whether a message carries entries or a snapshot, or must stay in order with those that do."""
    return not message.is_bare_heartbeat if isinstance(message, AppendEntries) else isinstance(message, InstallSnapshot)


class Receiver(Protocol):
    """Receives a transport's events on the event loop. The transport has authenticated the peer."""

    def on_message(self, sender: str, message: Message) -> None:
        """Handle a message that the codec has validated."""

    def on_connection_change(self, peer: str, connected: bool) -> None:
        """Handle the opening of the first connection to ``peer``, or the loss of the last one."""


class Connections(Protocol):
    """The part of a ``Transport`` through which a node finds and replaces stalled connections."""

    def count_receipts(self, peer: str) -> int | None:
        """Return a number that changes while a large message is arriving at ``peer``, or None if it is not
        connected."""

    def reconnect(self, peer: str) -> None:
        """Close the connections to ``peer``, report them as lost, and open new ones."""


class Transport(Connections, Protocol):
    """Delivers the messages to a peer intact and at most once, or else reports the connection as lost.

    The replication stream is delivered in order. The other messages, such as heartbeats and votes, do not wait for it.
    """

    async def start(self, receiver: Receiver) -> None:
        """Start to accept and open connections, and report their events to ``receiver``."""

    def set_peers(self, peers: Sequence[Server]) -> None:
        """Maintain connections to these peers, and stop dialing any others."""

    def send(self, peer: str, message: Message) -> None:
        """Send a message, or drop it if ``peer`` is not connected."""

    def can_send(self, peer: str) -> bool:
        """Return whether ``peer`` is connected and reads its messages. The sender limits the replication stream."""
        ...

    async def close(self) -> None:
        """Close all connections. The transport can be started again."""


class NullTransport:
    """The ``Transport`` of a node without peers. It drops every message."""

    async def start(self, receiver: Receiver) -> None: ...

    def set_peers(self, peers: Sequence[Server]) -> None: ...

    def send(self, peer: str, message: Message) -> None: ...

    def can_send(self, peer: str) -> bool:
        return False

    def count_receipts(self, peer: str) -> int | None: ...

    def reconnect(self, peer: str) -> None: ...

    async def close(self) -> None: ...
