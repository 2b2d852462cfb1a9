"""Carries out the ``add`` and ``remove`` statements of an experiment, on whichever node is the leader."""

import asyncio
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress

from ..common.errors import StoreError
from ..storage.raft.interface import MembershipRefused, Server
from .traced_raft import TracedDriver

_RETRY_INTERVAL_SECONDS = 0.05
_CHECKS_PER_EXPLANATION = 20  # a healthy learner catches up sooner, and needs no explanation


class MembershipChanges:
    """The requested changes, as one node knows them. Every node has all of them, so a new leader completes the changes
    that the previous one has left unfinished."""

    def __init__(self, node: str, engine: TracedDriver) -> None:
        self._node, self._engine = node, engine
        self._addresses: Mapping[str, str] = {}
        self._lagging_checks: Counter[str] = Counter()
        self._task: asyncio.Task[None] | None = None

    def request(self, addresses: Mapping[str, str]) -> None:
        """Replace the requested changes. A node with an address is to become a voter, and one with "" is to leave."""
        self._addresses = addresses
        if addresses and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._reconcile())

    async def _reconcile(self) -> None:
        while self._addresses:
            for node in list(self._addresses):
                if self._engine.is_leader and node in self._addresses:
                    try:
                        with suppress(StoreError):  # after either error, this leader or the next one tries again
                            await self._advance(node, self._addresses[node])
                    except MembershipRefused as error:
                        self._engine.raft.record_decision("membership", f"postpones a membership change: {error}")
            await asyncio.sleep(_RETRY_INTERVAL_SECONDS)

    async def _advance(self, node: str, address: str) -> None:
        """Take the next step of one change, if any is left."""
        engine, status = self._engine, self._engine.status
        member = status.configuration.find(node)
        if not address:
            if node == self._node:
                await engine.transfer_leadership()  # a leader cannot remove itself
            elif member is not None:
                await engine.remove(node)
        elif member is None:
            await engine.add(Server(node, address))
        elif not member.voter and any(peer.id == node and peer.caught_up for peer in status.peers):
            await engine.promote(node)
        elif not member.voter:
            self._lagging_checks[node] += 1
            if self._lagging_checks[node] % _CHECKS_PER_EXPLANATION == 0:
                raise MembershipRefused(f"the learner {node} has not caught up with the log")
