"""Sends a complete state to a node that needs entries which are no longer in the log. It is sent in parts, and verified
by its SHA-256.

The sender waits for the answer to each part before it sends the next, so a slow disk on the receiver slows down only
the transfer. The received data is synced as it arrives and stored next to the current state. It replaces that state
only when it is complete and correct. An aborted transfer changes nothing, and has to start again.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import field
from typing import Protocol

from ....framework.records import dataclass
from ..interface import Configuration
from ..transport.messages import Message

PART = 1 << 20
"""Size of a part in bytes."""
RESEND = 5.0
"""A part without an answer is sent again after this number of seconds."""


class Source(Protocol):
    """A copy of the state at one index, which does not change any more."""

    index: int
    term: int
    members: Configuration
    size: int

    def read(self, offset: int, size: int) -> bytes: ...

    def close(self) -> None: ...


class Sink(Protocol):
    """Receives a state and stores it next to the current one. All methods are called on a thread."""

    def write(self, data: bytes) -> None:
        """Append data, and sync. Raises OSError."""
        ...

    def install(self, index: int, term: int, members: Configuration) -> None:
        """Replace the current state, durably. Raises OSError if this is not the announced state."""
        ...

    def close(self) -> None:
        """Release the received data, which is no longer needed or already installed."""
        ...


@dataclass(slots=True)
class Sending:
    """The transfer to one node, on the leader."""

    source: Source
    term: int
    number: int  # counts the transfers of this leader
    offset: int = 0
    sent: float = 0.0
    reading: bool = False  # a thread is reading the next part
    digest: hashlib._Hash = field(default_factory=hashlib.sha256)
    hashed: int = 0

    def part(self, members: bytes) -> Message:
        """Read the next part from the disk. Call this on a thread."""
        source = self.source
        data = source.read(self.offset, PART)
        if self.offset == self.hashed:
            self.digest.update(data)
            self.hashed += len(data)
        whole = self.offset + len(data) == source.size
        return {
            "type": "snapshot",
            "term": self.term,
            "number": self.number,
            "index": source.index,
            "last_term": source.term,
            "members": members,
            "members_index": source.members.index,
            "size": source.size,
            "offset": self.offset,
            "data": data,
            "sha256": self.digest.digest() if whole else b"",
        }


class Receiving:
    """The transfer from the leader, on a node that lags behind."""

    def __init__(self, node: str, message: Message, sink: Sink) -> None:
        self.key = _key(node, message)
        self.sink = sink
        self.offset = 0
        self._digest = hashlib.sha256()

    def is_of(self, node: str, message: Message) -> bool:
        return self.key == _key(node, message)

    def take(self, message: Message) -> Callable[[], None] | None:
        """If this is the next part, return the function that stores it, to be called on a thread. Otherwise return
        None."""
        data = message["data"]
        if message["offset"] != self.offset or self.offset + len(data) > message["size"]:
            return None
        self._digest.update(data)
        self.offset += len(data)
        return lambda: self.sink.write(data)

    def whole(self, message: Message) -> bool:
        return bool(self.offset == message["size"])

    def right(self, message: Message) -> bool:
        """Whether the received state is the same as the sender's."""
        return bool(self._digest.digest() == message["sha256"])


def _key(node: str, message: Message) -> tuple[str, int, int]:
    return node, message["term"], message["number"]
