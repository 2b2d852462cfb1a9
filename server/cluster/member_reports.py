"""What the other members of a Raft cluster report about themselves: their seal status, disk ID and handover key."""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from ...common.records import record_class
from ...storage.raft.interface import Server
from ...storage.raft.transport.messages import Greeting
from .local_node import LocalNode
from .node import HANDOVER_FIELD
from .port import HELLO

SEALED_FIELD, DISK_ID_FIELD, INSTANCE_FIELD = "sealed?", "disk_id?", "instance_id?"
_FETCH_TIMEOUT_SECONDS = 3.0


@record_class(frozen=True, slots=True)
class _Report:
    handover_key: bytes
    is_sealed: bool
    disk_id: str


class MemberReports:
    """Keeps the last report of each member, even while it is unreachable."""

    def __init__(self, cluster: LocalNode) -> None:
        self._cluster = cluster
        self._reports: dict[str, _Report] = {}
        self._current: set[str] = set()  # connected and unsealed since their last report
        self._greetings: dict[str, Greeting | None] = {}

    @property
    def sealed(self) -> set[str]:
        """The members that take part in Raft although they are sealed."""
        connected = self._cluster.engine.status.connected
        return {node for node, report in self._reports.items() if report.is_sealed and node in connected}

    async def refresh(self) -> None:
        """Fetch the reports that may have changed. A node disconnects when it is sealed, but not when unsealed."""
        connected, transport = set(self._cluster.engine.status.connected), self._cluster.store.transport
        greetings = {node: transport.greeting_of(node) for node in connected}
        self._current -= {node for node in connected if greetings[node] != self._greetings.get(node)}  # restarted
        self._greetings = greetings
        responded = await self.fetch(connected - self._current)
        self._current = ((self._current & connected) | responded) - self.sealed

    async def fetch(self, nodes: Collection[str]) -> set[str]:
        """Update the reports of ``nodes``, forget those of removed disks, and return the nodes that have responded."""
        cluster, responded = self._cluster, set()

        async def fetch_one(server: Server) -> None:
            with suppress(OSError, ValueError, KeyError):
                fields = await cluster.fetch_json(server, HELLO, _FETCH_TIMEOUT_SECONDS)
                key = bytes.fromhex(fields[HANDOVER_FIELD])
                self._reports[server.id] = _Report(key, fields[SEALED_FIELD], fields[DISK_ID_FIELD])
                responded.add(server.id)

        await asyncio.gather(*[fetch_one(server) for server in self._others if server.id in nodes])
        self._reports = {
            server.id: report
            for server in self._others
            if (report := self._reports.get(server.id)) and server.accepts_disk(report.disk_id)
        }
        return responded & self._reports.keys()

    async def probe(self, server: Server) -> Greeting | None:
        """Return how the member that responds at the server's address greets, or None if it does not respond."""
        with suppress(OSError, ValueError, KeyError):
            fields = await self._cluster.fetch_json(server, HELLO, _FETCH_TIMEOUT_SECONDS)
            if server.accepts_disk(fields[DISK_ID_FIELD]):
                return Greeting(fields["cluster_addr"].removeprefix("https://"), fields[INSTANCE_FIELD])
        return None

    @property
    def _others(self) -> list[Server]:
        status = self._cluster.engine.status
        return [server for server in status.configuration.servers if server.id != status.node]

    async def handover_keys(self) -> dict[str, bytes]:
        await self.fetch({server.id for server in self._others})
        return {node: report.handover_key for node, report in self._reports.items()}

    def unsealed_successor(self) -> str | None:
        """Return the connected voter that is best suited to take over from this leader, unless all are sealed."""
        status = self._cluster.engine.status
        voters = {server.id for server in status.configuration.voters} - self.sealed
        confirmed = {node for node, report in self._reports.items() if not report.is_sealed}
        ranked = [
            (not peer.damaged, peer.id in confirmed, peer.match_index, -peer.seconds_since_contact, peer.id)
            for peer in status.peers
            if peer.connected and peer.id in voters
        ]
        return max(ranked)[-1] if ranked else None

    async def record_disk_ids(self) -> None:
        """Complete the configuration, on the leader. It has no disk IDs if release 0.7.0 or a recovery wrote it."""
        cluster = self._cluster
        if self._others:
            await cluster.record_own_disk_id()
        for server in self._others:
            is_due = not server.disk_id and server.id in self._current and self._disk_id_of(server)
            # The last report may be from a disk that has been replaced since.
            if is_due and await self.fetch({server.id}):
                await cluster.engine.record_disk_id(server, self._disk_id_of(server))

    def _disk_id_of(self, server: Server) -> str:
        return report.disk_id if (report := self._reports.get(server.id)) else ""
