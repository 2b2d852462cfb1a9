"""Explains to the operator why nodes reject each other: copies, disks that a recovery has dropped, and other CAs."""

import asyncio
from collections.abc import Callable

from ...storage.raft.transport.gatekeeper import COPY, DROPPED, HAS_COPY
from ...storage.raft.transport.tls import TlsTransport

_UNTRUSTED_SECONDS = 5.0  # members change their CA one after another when another cluster's snapshot is restored
REJOIN_ADVICE = "Stop the node, empty its data directory, and join it again. Do not recover the cluster from it."


def rejection_problems(transport: TlsTransport, node: str, is_leader: Callable[[], bool]) -> dict[str, str]:
    """Return the causes of the problems of the kind ``cluster_rejection``, by subject."""
    # The rejected process is the original if its copy has taken over as after a move. The copy then has the newer data.
    causes = {
        f"copy of {peer}": f"a second process at {host} has the identity of node {peer}, and is rejected. One of "
        f"the two machines is probably a copy of the other: stop the process at {host}"
        for peer, host in transport.gatekeeper.copies().items()
    }
    # The owner watches the leader. It sees the copy of a follower itself, but its own copy dials only the others.
    if is_leader() and (peer := transport.gatekeeper.rejected_by(HAS_COPY)):
        causes[f"copy of {node}"] = (
            f"a second process has the identity of this node, and node {peer} rejects it. One of the two machines is "
            f"probably a copy of the other: run `caveau status` on node {peer}, and stop the process that it names"
        )
    # Neither side of a recovery knows whether it was needed. After a needless one, the other side has the good data.
    for connection in transport.open_connections:
        if connection.peer and connection.identity in transport.dropped_disks:
            lost = connection.identity[0]
            causes[f"old data of {lost}"] = (
                f"node {lost} at {connection.host} was left out when this cluster was recovered, and is ignored. "
                "If the old cluster never lost its quorum, the recovery has cut this node off from it: copy any writes "
                "that this node has accepted since, stop it, and empty its data directory before it joins again. "
                f"Otherwise, stop and empty node {lost}, which may serve outdated secrets"
            )
    if peer := transport.gatekeeper.rejected_by(COPY):
        causes[node] = (
            f"node {peer} rejects this process, because another one is running as node {node}. One of the two "
            "machines is probably a copy of the other: stop this process"
        )
    if peer := transport.gatekeeper.rejected_by(DROPPED):
        causes[node] = (
            f"the cluster was recovered on node {peer} without this node. If the old cluster never lost its quorum, "
            f"copy any writes that node {peer} has accepted since, stop it, and empty its data directory before it "
            "joins again. Otherwise, stop and empty this node, whose data is outdated"
        )
    return causes


def is_rejected(transport: TlsTransport) -> bool:
    return any(transport.gatekeeper.rejected_by(reason) for reason in (COPY, DROPPED))


def untrusted_members(transport: TlsTransport) -> set[str]:
    """Return the members that keep responding with a certificate from a CA that this node does not trust."""
    cutoff = asyncio.get_running_loop().time() - _UNTRUSTED_SECONDS
    return {peer for peer, since in transport.untrusted_since.items() if since <= cutoff}
