"""Messages on their way to other nodes."""

from __future__ import annotations

from collections.abc import Callable

from ..log.raft_log import Log
from ..transport.messages import Message


class Outbox:
    """Most messages promise something that has to survive a crash. So they wait until the log is on disk."""

    def __init__(self, log: Log, deliver: Callable[[str, Message], None]) -> None:
        """``deliver``: passes a message to the transport."""
        self.deliver = deliver
        self.fsynced = 0.0
        """Duration of this node's last sync in seconds."""
        self._log = log
        self._waiting: list[tuple[str, Message]] = []

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def send(self, node: str, message: Message) -> None:
        """Send a message as soon as the log is on disk."""
        self._waiting.append((node, message))

    def release(self) -> None:
        """Called when the log is on disk."""
        self._log.promising = False
        waiting, self._waiting = self._waiting, []
        for node, message in waiting:
            if message["type"] == "next_node_idx":
                message["fsync"] = self.fsynced  # the sync that this answer has waited for
            self.deliver(node, message)
