"""A node of a lab cluster: the Raft driver with load generators, but without a server."""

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
    """The commands that the lab can call on a node by name. ``record`` receives its trace rows."""

    def __init__(self, name: str, engine: Driver, record: Record, clock: Callable[[], float] = time.monotonic) -> None:
        self._engine = engine
        self._clients = Clients(name, engine, record, clock)

    async def bootstrap(self, address: str) -> None:
        await self._engine.bootstrap(address)

    async def open(self) -> None:
        await self._engine.open()

    async def add(self, node: str, address: str) -> None:
        """Add a node as a member, and promote it to voter once it has caught up."""
        await self._engine.add(Server(node, address))
        while True:
            try:
                return await self._engine.promote(node)
            except MembershipRefused:
                await asyncio.sleep(0.05)

    async def transfer(self, node: str) -> None:
        """Transfer leadership to ``node``."""
        await self._engine.transfer_leadership(node)

    async def state(self) -> dict[str, Any]:
        """Return whether this node is the leader, its term, and the peers that have its whole log."""
        status = self._engine.status
        current = [peer.id for peer in status.peers if peer.connected and peer.match_index == status.last_index]
        return {"leading": self._engine.is_leader, "term": status.term, "current": current}

    async def serve(self, writers: Sequence[Sequence[Any]], readers: Sequence[Sequence[Any]]) -> None:
        """Replace the running clients with these ``Writers`` and ``Readers``, given as plain sequences."""
        self._clients.set_clients([Writers(*fields) for fields in writers], [Readers(*fields) for fields in readers])

    async def values(self, writers: Sequence[int]) -> list[float]:
        """Return the start time of each writer's last write, from a linearizable read."""
        await self._engine.read_index()
        self._clients.record_stages()
        return [self._clients.value(writer) for writer in writers]
