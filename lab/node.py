"""A node of a cluster that is studied: the raft engine, with clients but without a server around it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Any

from ..storage.raft.driver import Driver
from ..storage.raft.interface import MembershipRefused, Server
from .clients import Clients, Readers, Writers
from .trace import Record


class Node:
    """``record``: takes what happens."""

    def __init__(self, name: str, engine: Driver, record: Record, clock: Callable[[], float] = time.monotonic) -> None:
        self._engine = engine
        self._clients = Clients(name, engine, record, clock)

    async def bootstrap(self, address: str) -> None:
        await self._engine.bootstrap(address)

    async def open(self) -> None:
        await self._engine.open()

    async def add(self, node: str, address: str) -> None:
        """Make it a member, and a voter once it has caught up."""
        await self._engine.add(Server(node, address))
        while True:
            try:
                return await self._engine.promote(node)
            except MembershipRefused:
                await asyncio.sleep(0.05)

    async def transfer(self, node: str) -> None:
        """Let ``node`` lead."""
        await self._engine.transfer_leadership(node)

    async def state(self) -> dict[str, Any]:
        """Whether it leads, and which nodes have everything that it has."""
        status = self._engine.status
        current = [peer.id for peer in status.peers if peer.connected and peer.match_index == status.last_index]
        return {"leading": self._engine.is_leader, "term": status.term, "current": current}

    async def serve(self, writers: Sequence[Sequence[Any]], readers: Sequence[Sequence[Any]]) -> None:
        """Begin with these ``Writers`` and ``Readers``, and end the ones before."""
        self._clients.serve([Writers(*each) for each in writers], [Readers(*each) for each in readers])

    async def values(self, writers: Sequence[int]) -> list[float]:
        """What a current read finds of these writers."""
        await self._engine.read_index()
        self._clients.record_stages()
        return [self._clients.value(each) for each in writers]
