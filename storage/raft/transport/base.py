"""The interface for sending messages to other nodes and receiving them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from ..interface import Server
from .messages import Message


class Receiver(Protocol):
    """Receives events on the event loop. The transport has verified the identity of ``node``."""

    def received(self, node: str, message: Message) -> None: ...

    def connected(self, node: str, is_there: bool) -> None: ...


class Transport(Protocol):
    """Messages to a node arrive in order, complete and at most once; otherwise the connection is reported as lost."""

    async def start(self, receiver: Receiver) -> None: ...

    def reach(self, others: Sequence[Server]) -> None:
        """Keep connections to these nodes, and to no others."""
        ...

    def send(self, node: str, message: Message) -> None:
        """Send a message. It is dropped if there is no connection."""
        ...

    def room(self, node: str) -> bool:
        """Whether more can be sent immediately, or too much is already queued."""
        ...

    async def close(self) -> None: ...


class Alone:
    """The ``Transport`` of a node without others."""

    async def start(self, receiver: Receiver) -> None: ...

    def reach(self, others: Sequence[Server]) -> None: ...

    def send(self, node: str, message: Message) -> None: ...

    def room(self, node: str) -> bool:
        return False

    async def close(self) -> None: ...
