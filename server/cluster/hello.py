"""One-shot queries between nodes. The connection itself is the request: the peer responds with JSON and closes it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast

from ...framework.records import dataclass


@dataclass(frozen=True, slots=True)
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


class CallbackProtocol(asyncio.Protocol):
    """A protocol that passes each new connection to ``callback``, which must close it or set another protocol."""

    def __init__(self, callback: Callable[[asyncio.Transport], None]) -> None:
        self._callback = callback

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._callback(cast(asyncio.Transport, transport))
