"""Keeps the addresses in the Raft configuration current, on the leader.

A member that has moved still works, because it connects to the others. But two such members cannot reach each other,
which nobody would notice until they have to elect a leader.
"""

import logging
from dataclasses import replace

from ...storage.raft.interface import Server
from .local_node import LocalNode

_log = logging.getLogger(__name__)

_RETRY_INTERVAL_SECONDS = 10.0


class MemberAddresses:
    def __init__(self, cluster: LocalNode) -> None:
        self._cluster = cluster
        self._retry_at: dict[Server, float] = {}
        self.failures: dict[str, str] = {}
        """A message for each member that has moved, and is reachable at neither of its addresses."""

    async def update(self) -> None:
        """Record the address that this node or another member advertises, if it is new."""
        cluster, moved = self._cluster, {}
        for member in cluster.engine.status.configuration.servers:
            is_self = member.id == cluster.node
            address = cluster.address if is_self else cluster.store.transport.advertised_address(member.id)
            if address and address != member.address:
                moved[replace(member, address=address)] = member
        self._retry_at = {new: self._retry_at.get(new, cluster.clock.monotonic()) for new in moved}
        self.failures = {new.id: self.failures[new.id] for new in moved if new.id in self.failures}
        for new, old in moved.items():
            if cluster.clock.monotonic() < self._retry_at[new]:
                continue
            if await self._has_moved(old, new):
                await cluster.engine.change_address(new.id, new.address)
                _log.info("node %s has moved from %s to %s", new.id, old.address, new.address)
            else:
                self._retry_at[new] = cluster.clock.monotonic() + _RETRY_INTERVAL_SECONDS

    async def _has_moved(self, old: Server, new: Server) -> bool:
        """Return whether the member presents its certificate at the new address. A copy of a member cannot take over
        while the original still runs at the old one."""
        at_old, at_new = await self._cluster.fetch_node_info(old), await self._cluster.fetch_node_info(new)
        self.failures.pop(new.id, None)
        if at_old is None and at_new is None:
            self.failures[new.id] = (
                f"node {new.id} has left {old.address}, but cannot be reached at {new.address}: check its cluster_addr"
            )
        return at_new is not None and at_old in (None, at_new)
