"""Records a node's events as trace rows, which ``experiments.collecting`` assembles.

All times are from the machine's monotonic clock, which all nodes share.
"""

import asyncio
import os
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgpack

from ..storage.raft.interface import Server
from ..storage.raft.transport.base import Receiver, Transport
from ..storage.raft.transport.messages import AppendEntries, AppendEntriesResponse, Message
from .experiments.message_summary import message_types, summarize_message

Record = Callable[[tuple[Any, ...]], object]
"""A function that records a trace row, whose first value is its kind."""

_FLUSH_DELAY_SECONDS = 0.001


class TraceFile:
    """Appends trace rows to a new file. Writes are deferred by a millisecond so as not to delay what is measured, which
    is all that a killed process loses.
    """

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        self._rows: list[tuple[Any, ...]] = []

    def __call__(self, row: tuple[Any, ...]) -> None:
        if not self._rows:
            asyncio.get_running_loop().call_later(_FLUSH_DELAY_SECONDS, self._write)
        self._rows.append(row)

    def _write(self) -> None:
        """Append the buffered trace rows to the file as msgpack, and clear the buffer."""
        rows, self._rows = self._rows, []
        os.write(self._file, b"".join(map(msgpack.packb, rows)))  # a tenth of the time that JSON takes


def read(path: Path, offset: int) -> tuple[list[Sequence[Any]], int]:
    """Return the complete rows from ``offset`` on, and the offset after them."""
    rows = msgpack.Unpacker()
    with path.open("rb") as file:
        file.seek(offset)
        rows.feed(file.read())
    return list(rows), offset + rows.tell()


class TracingTransport:
    """A ``Transport`` wrapper that records messages. It discards those whose types ``drops`` lists for their
    receiver."""

    def __init__(self, node: str, transport: Transport, record: Record, clock: Callable[[], float]) -> None:
        self._node, self._transport, self._record, self._clock = node, transport, record, clock
        self._receiver: Receiver
        self._last_fsync = 0.0
        self._last_request = (0.0, 0.0)  # the ``sent_at`` and the arrival of the latest AppendEntries
        self.drops: Mapping[str, Collection[str]] = {}
        self.set_peers = transport.set_peers
        self.can_send = transport.can_send
        self.count_receipts, self.reconnect = transport.count_receipts, transport.reconnect
        self.close = transport.close

    async def start(self, receiver: Receiver) -> None:
        """Start the wrapped transport, so that incoming messages are traced before they reach ``receiver``."""
        self._receiver = receiver
        await self._transport.start(self)

    def send(self, node: str, message: Message) -> None:
        """Send a message to ``node``, and record a ``sent`` trace row if it is of a traced kind."""
        is_dropped = node in self.drops and not message_types(message).isdisjoint(self.drops[node])
        if row := summarize_message(message, self._node, node, self._clock()):
            # Every response repeats the duration of the last sync, but only the first one has waited for that sync.
            if row.fsync == self._last_fsync:
                row = row._replace(fsync=0.0)
            self._last_fsync = row.fsync or self._last_fsync
            sent_at, arrived_at = self._last_request
            is_latest = isinstance(message, AppendEntriesResponse) and message.sent_at == sent_at
            if is_latest and row.sent - arrived_at < row.fsync:  # that sync was for a snapshot or a vote
                row = row._replace(fsync=0.0)
            self._record(("sent", *row[:-1], is_dropped))
        if not is_dropped:
            self._transport.send(node, message)

    def on_message(self, node: str, message: Message) -> None:
        """Pass a message from ``node`` to the receiver, and record a ``received`` trace row if it is of a traced
        kind.
        """
        if row := summarize_message(message, node, self._node, 0.0, self._clock()):
            self._record(("received", *row))
        if isinstance(message, AppendEntries):
            self._last_request = message.sent_at, self._clock()
        self._receiver.on_message(node, message)

    def on_connection_change(self, node: str, connected: bool) -> None:
        if connected:
            self._record(("opened", self._clock(), self._node, node))
        self._receiver.on_connection_change(node, connected)


class AddressMappingTransport:
    """A ``Transport`` wrapper that replaces each peer's address with that of the link to it."""

    def __init__(self, transport: Transport, addresses: dict[str, str]) -> None:
        self._transport, self._addresses = transport, addresses
        self.start, self.send = transport.start, transport.send
        self.can_send, self.close = transport.can_send, transport.close
        self.count_receipts, self.reconnect = transport.count_receipts, transport.reconnect

    def set_peers(self, others: Sequence[Server]) -> None:
        self._transport.set_peers([Server(peer.id, self._addresses[peer.id], peer.voter) for peer in others])
