"""The status of a node and what it knows about the other nodes."""

from __future__ import annotations

from .consensus.raft import Raft
from .interface import Peer, Status


def status(raft: Raft, failure: str, *, removed: bool) -> Status:
    replication, log, now = raft.replication, raft.log, raft.now()
    peers: tuple[Peer, ...] = ()
    if raft.is_leader:
        peers = tuple(
            Peer(
                id=node,
                connected=node in replication.connected,
                match=follower.match_index,
                silent=max(now - follower.heard, 0.0),
                round_trip=follower.round_trip,
                fsync=None if follower.round_trip is None else follower.fsync,
            )
            for node, follower in sorted(replication.followers.items())
        )
    return Status(
        node=raft.node,
        role=raft.role,
        term=raft.term,
        leader=raft.leader,
        first=log.first,
        last=log.last,
        commit=replication.commit,
        applied=raft.applied,
        configuration=log.members,
        before=None if log.agreed is log.members else log.agreed,
        pending=len(raft.proposals),
        peers=peers,
        connected=frozenset(replication.connected),
        failure=failure,
        removed=removed,
    )
