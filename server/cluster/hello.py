"""Questions between nodes. Connecting is the whole question: the answer is JSON, and then the connection is closed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast

from ...framework.records import dataclass


@dataclass(frozen=True, slots=True)
class Description:
    """``active_since``: when the node became the leader, in seconds since the epoch; 0 if it does not lead."""

    id: str
    hostname: str
    api_addr: str
    cluster_addr: str
    version: str
    active_since: float = 0.0


class Answering(asyncio.Protocol):
    """The node that is asked. ``answer`` gets the connection, and closes it or gives it another protocol."""

    def __init__(self, answer: Callable[[asyncio.Transport], None]) -> None:
        self._answer = answer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._answer(cast(asyncio.Transport, transport))
