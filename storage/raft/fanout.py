"""Passes the events of a replica on to all listeners."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from .interface import Configuration, Listener, Server
from .transport.base import Transport


class Fanout:
    """The ``Listener`` of the replica. It informs the other listeners, and tells the transport which nodes to connect
    to."""

    def __init__(self, transport: Transport, node: str) -> None:
        self._transport, self._node = transport, node
        self.others: list[Listener] = []
        self.leads = False
        self.decided = asyncio.Event()  # set when a node without others leads or has failed

    def leading(self, term: int) -> None:
        self.leads = True
        self.decided.set()
        for other in self.others:
            other.leading(term)

    def following(self, term: int, leader: Server | None) -> None:
        self.leads = False
        for other in self.others:
            other.following(term, leader)

    def applied(self, index: int, keys: Collection[str] | None) -> None:
        for other in self.others:
            other.applied(index, keys)

    def configured(self, configuration: Configuration) -> None:
        self._transport.reach([server for server in configuration.servers if server.id != self._node])
        for other in self.others:
            other.configured(configuration)

    def failed(self, reason: str) -> None:
        self.leads = False
        self.decided.set()
        for other in self.others:
            other.failed(reason)
