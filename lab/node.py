"""A node of a lab cluster: the Raft driver with load generators, but without a server."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ..storage.raft.interface import MembershipRefused, Role, Server
from .clients import Clients, Readers, Writers
from .membership import MembershipChanges
from .trace import Record, TracingTransport
from .traced_raft import TracedDriver


class Node:
    """The commands that the lab can call on a node by name. ``record`` receives its trace rows."""

    def __init__(
        self, name: str, engine: TracedDriver, transport: TracingTransport, record: Record, clock: Callable[[], float]
    ) -> None:
        self._engine, self._transport = engine, transport
        self._membership = MembershipChanges(name, engine)
        self._clients = Clients(name, engine, record, clock)

    async def bootstrap(self, address: str) -> None:
        await self._engine.bootstrap(address)

    async def open(self) -> None:
        await self._engine.open()

    async def add(self, node: str, address: str) -> None:
        """Add a node as a member, and promote it to voter once it has caught up."""
        await self._engine.add(Server(node, address))
        while any(peer.id == node and not peer.caught_up for peer in self._engine.status.peers):
            await asyncio.sleep(0.01)
        while True:
            try:
                return await self._engine.promote(node)
            except MembershipRefused:
                await asyncio.sleep(0.05)

    async def transfer(self, node: str) -> None:
        """Transfer leadership to ``node``."""
        await self._engine.transfer_leadership(node)

    async def state(self) -> dict[str, Any]:
        """Return what the lab needs to know about this node. A ``ready`` leader accepts writes. The ``current`` peers
        have its whole log. ``changing`` means that its latest configuration is not committed."""
        status = self._engine.status
        current = [peer.id for peer in status.peers if peer.connected and peer.match_index == status.last_index]
        return {
            "leading": status.role is Role.LEADER and not status.failure,
            "ready": self._engine.is_leader,
            "term": status.term,
            "peers": [peer.id for peer in status.peers],
            "voters": [voter.id for voter in status.configuration.voters],
            "changing": status.configuration.index > status.commit_index,
            "current": current,
            "stopped": bool(status.failure),
            "removed": status.removed,
        }

    async def instruct(self, drops: Mapping[str, Sequence[str]], members: Mapping[str, str]) -> None:
        """Replace the types of the messages that this node discards, by receiver, and the membership changes that it
        carries out while it leads (see ``MembershipChanges``)."""
        self._transport.drops = drops
        self._membership.request(members)

    async def time_out(self) -> None:
        self._engine.force_election_timeout()

    async def start_transfer(self, node: str) -> None:
        self._engine.start_transfer(node)

    async def snapshot(self) -> None:
        self._engine.raft.force_compaction()
        self._engine.wake()

    async def serve(self, writers: Sequence[Sequence[Any]], readers: Sequence[Sequence[Any]]) -> None:
        """Replace the running clients with these ``Writers`` and ``Readers``, given as plain sequences."""
        self._clients.set_clients([Writers(*fields) for fields in writers], [Readers(*fields) for fields in readers])

    async def values(self, writers: Sequence[int]) -> list[float]:
        """Return the start time of each writer's last write, from a linearizable read."""
        await self._engine.read_index()
        self._clients.record_stages()
        return [self._clients.value(writer) for writer in writers]
