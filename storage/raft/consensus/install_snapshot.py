"""Transfers of complete states: from a leader to nodes that lag behind, and on such a node, installing the state."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from ..log import commands
from ..state_machine.snapshot import RESEND, Receiving, Sending, Source
from ..transport.messages import Message
from .pysyncobj_adapter import heartbeat

if TYPE_CHECKING:
    from .raft import Raft

_log = logging.getLogger(__name__)

_RETAINED = 128 << 20
"""While a state is being sent to a node, the log is kept for it up to this number of bytes. If the log gets longer, the
node will need another state."""


class Transfers:
    """The transfers of one node, in both directions."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._count = 0
        self._making = ""  # the node for which the state is being copied
        self._sending: dict[str, Sending] = {}
        self._receiving: Receiving | None = None
        self._part: tuple[str, Message] | None = None  # the part that is being written
        self._failed: OSError | None = None

    # On the leader

    def begin(self) -> None:
        """Send states to nodes that lag behind. While a state is being staged, they have to wait, because copies do not
        include it."""
        replication = self._raft.replication
        lagging = sorted(node for node, follower in replication.followers.items() if follower.lagging)
        for node in [node for node in self._sending if node not in lagging]:
            self.gone(node)
        for node in lagging:
            sending = self._sending.get(node)
            if sending is not None:
                if not sending.reading and self._raft.now() > sending.sent + RESEND:
                    self._send(node, sending)
            elif not self._making and node in replication.connected and not self._raft.machine.staging:
                self._making = node
                self._raft.copying(self._raft.machine.source, self._made)

    def _made(self, source: object) -> None:
        node, self._making = self._making, ""
        if source is None:
            return
        made: Source = source  # type: ignore[assignment]
        staging = self._raft.machine.staging
        late = 0 < staging <= made.index
        follower = self._raft.replication.followers.get(node)
        waits = self._raft.is_leader and follower is not None and follower.lagging
        if late or not waits or node not in self._raft.replication.connected:
            self._close(made)
            return
        self._count += 1
        sending = self._sending[node] = Sending(made, self._raft.term, self._count)
        self._send(node, sending)

    def _send(self, node: str, sending: Sending) -> None:
        if sending.reading:
            return
        sending.reading = True
        members = commands.configuration(sending.source.members)
        self._raft.background(partial(sending.part, members), partial(self._read, node, sending))

    def _read(self, node: str, sending: Sending, message: Any) -> None:
        sending.reading = False
        if self._sending.get(node) is sending:
            sending.sent = self._raft.now()
            self._raft.outbox.deliver(node, message)
        else:
            self._close(sending.source)

    def needed(self) -> int:
        """The first entry that the log must keep."""
        if not self._sending or self._raft.log.size > _RETAINED:
            return self._raft.log.last
        return min(sending.source.index for sending in self._sending.values())

    def gone(self, node: str) -> None:
        """End the transfer to a node. The next one starts from the beginning."""
        sending = self._sending.pop(node, None)
        if sending is not None and not sending.reading:
            self._close(sending.source)

    def stop(self) -> None:
        """This node no longer leads: end all transfers."""
        for node in list(self._sending):
            self.gone(node)

    def _close(self, source: Source) -> None:
        self._raft.copying(source.close, lambda _: None)

    # Messages

    def answered(self, node: str, message: Message) -> None:
        sending, follower = self._sending.get(node), self._raft.replication.followers.get(node)
        if sending is None or follower is None or message["term"] != self._raft.term:
            return
        if message["number"] != sending.number:
            return
        if message["offset"] < sending.source.size:
            sending.offset = message["offset"]
            self._send(node, sending)
            return
        self._raft.replication.has(node, sending.source.index)
        follower.lagging = False
        self.gone(node)

    def install(self, node: str, message: Message) -> None:
        """A part of a state that the leader sends (``InstallSnapshot`` in the paper)."""
        election, log = self._raft.election, self._raft.log
        if not election.accepts(node, message["term"]):
            return
        election.follow(node, heartbeat(message["term"]))
        index = message["index"]
        if index <= self._raft.replication.commit or log.term(index) == message["last_term"]:
            election.follow(node, heartbeat(message["term"], index))
            self._forget()
            self._acknowledge(node, message, message["size"])
            return
        if self._part is not None:
            return  # only one at a time; this part will be sent again
        if self._receiving is None or not self._receiving.is_of(node, message):
            self._forget()
            if message["offset"]:
                self._acknowledge(node, message, 0)
                return
            self._receiving = Receiving(node, message, self._raft.machine.sink())
        receiving = self._receiving
        write = receiving.take(message)
        if write is None:
            self._acknowledge(node, message, receiving.offset)
            return
        self._part = node, message
        self._raft.work.append(lambda: self._work(write))

    def _work(self, write: Callable[[], None]) -> None:
        """Runs on a thread."""
        assert self._part is not None
        assert self._receiving is not None
        message, receiving = self._part[1], self._receiving
        try:
            write()
            if receiving.whole(message) and receiving.right(message):
                members = commands.members(message["members"], message["members_index"])
                receiving.sink.install(message["index"], message["last_term"], members)
        except OSError as error:
            self._failed = error

    def settle(self) -> None:
        """Called when the work on the thread is done."""
        part, self._part = self._part, None
        if part is None:
            return
        assert self._receiving is not None
        node, message = part
        failed, self._failed = self._failed, None
        if failed is not None:
            _log.error("a state that node %s sends cannot be stored: %s", node, failed)
            self._forget()
        elif not self._receiving.whole(message):
            self._acknowledge(node, message, self._receiving.offset)
        elif not self._receiving.right(message):
            _log.error("a state that node %s has sent is not what it should be: it is to send it again", node)
            self._forget()
            self._acknowledge(node, message, 0)
        else:
            self._receiving = None
            self._raft.installed(message["index"], message["last_term"])
            self._acknowledge(node, message, message["size"])

    def _acknowledge(self, node: str, message: Message, offset: int) -> None:
        ack = {"type": "snapshot_ack", "term": self._raft.term, "number": message["number"], "offset": offset}
        self._raft.outbox.send(node, ack)

    def _forget(self) -> None:
        receiving, self._receiving = self._receiving, None
        if receiving is not None:
            self._raft.work.append(receiving.sink.close)
