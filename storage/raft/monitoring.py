"""How the rest of Caveau observes a node: its events and its status."""

import asyncio
from collections.abc import Collection

from .consensus.progress import FollowerState
from .consensus.raft import Raft
from .interface import Configuration, Listener, Peer, Server, Status
from .transport.base import Transport


class EventDispatcher:
    """The ``Listener`` that forwards a node's events to all subscribers. It also tracks whether the node is a ready
    leader, and keeps the transport's peers in line with the configuration."""

    def __init__(self, transport: Transport, node_id: str) -> None:
        self._transport, self._node_id = transport, node_id
        self.listeners: list[Listener] = []
        self.is_ready_leader = False
        self.ready_or_failed = asyncio.Event()

    def reset(self) -> None:
        """Forget the node's previous role before it is opened again. The subscribers stay."""
        self.is_ready_leader = False
        self.ready_or_failed.clear()

    def on_leader_ready(self, term: int) -> None:
        """Mark the node as a ready leader, and forward the event."""
        self.is_ready_leader = True
        self.ready_or_failed.set()
        for listener in self.listeners:
            listener.on_leader_ready(term)

    def on_follower(self, term: int, leader: Server | None) -> None:
        """Mark the node as not leading, and forward the event."""
        self.is_ready_leader = False
        for listener in self.listeners:
            listener.on_follower(term, leader)

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        for listener in self.listeners:
            listener.on_applied(index, keys)

    def on_configuration_change(self, configuration: Configuration) -> None:
        """Connect the transport to the other members, and forward the event."""
        self._transport.set_peers([server for server in configuration.servers if server.id != self._node_id])
        for listener in self.listeners:
            listener.on_configuration_change(configuration)

    def on_failure(self, reason: str) -> None:
        """Mark the node as not leading, release a waiting ``Driver.open``, and forward the event."""
        self.is_ready_leader = False
        self.ready_or_failed.set()
        for listener in self.listeners:
            listener.on_failure(reason)


def node_status(raft: Raft, failure: str, *, removed: bool) -> Status:
    """Collect a node's role, indexes and configuration, and on the leader the progress of its peers."""
    replication, log, now = raft.replication, raft.log, raft.clock()
    peers: tuple[Peer, ...] = ()
    if raft.is_leader:
        peers = tuple(
            Peer(
                id=peer,
                connected=peer in replication.connected,
                match_index=progress.match_index,
                seconds_since_contact=max(now - progress.last_contact, 0.0),
                round_trip=progress.last_response.round_trip if progress.last_response else None,
                fsync=progress.last_response.fsync if progress.last_response else None,
                damaged=raft.damage.of_peer(peer).state_damaged or raft.damage.of_peer(peer).log_incomplete,
                caught_up=replication.is_caught_up(peer),
                needs_snapshot=progress.state is FollowerState.SNAPSHOT,
                seconds_without_progress=now - progress.advanced_at if progress.match_index < log.last_index else 0.0,
            )
            for peer, progress in sorted(replication.progress.items())
        )
    return Status(
        node=raft.node_id,
        role=raft.role,
        term=raft.term,
        leader=raft.leader,
        first_index=log.first_index,
        last_index=log.last_index,
        commit_index=replication.commit_index,
        last_applied=log.last_applied,
        configuration=log.configuration,
        previous_configuration=None if log.applied_configuration is log.configuration else log.applied_configuration,
        pending=len(raft.proposals),
        peers=peers,
        connected=frozenset(replication.connected),
        failure=failure,
        removed=removed,
        state_damaged=raft.damage.state_damaged,
        log_incomplete=raft.damage.log_incomplete,
    )
