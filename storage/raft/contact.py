"""Keeps a node in touch with the others while its disk takes long, and after its process did not run for a while.

Otherwise a memory card that hesitates for a second, or a busy processor, would cost the leadership, and every client
would wait for an election.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from .consensus.raft import Raft
from .interface import MembershipRefused
from .transport.messages import Message

_PATIENCE = 5.0  # seconds
_LOOK = 0.01


class Contact:
    """For one node, whose rounds wait for the disk."""

    def __init__(self, raft: Raft, clock: Callable[[], float]) -> None:
        self._raft = raft
        self._clock = clock
        self._waiting = False
        self._began = self._next = 0.0
        self._timer: asyncio.TimerHandle

    async def during(self, work: asyncio.Future[object]) -> None:
        """Wait for ``work``, which holds up the current round."""
        self._began = self._clock()
        self._schedule()
        self._waiting = True
        try:
            await work
        finally:
            self._waiting = False
            self._timer.cancel()
            self.resumed(self._next)

    async def wait_for_others(self, node: str) -> None:
        """Before ``node`` goes, wait until a majority of the other voters has just answered. Raises MembershipRefused.

        Otherwise the leader would lose its role with the change: for a moment, because a busy machine has kept one of
        them silent, or for good, because the cluster has no majority without ``node``.
        """
        replication, until = self._raft.replication, self._clock() + _PATIENCE
        while self._raft.is_leader:
            now = self._clock()
            fresh = now - self._raft.timeouts.give_up / 2
            others = {name: each for name, each in replication.followers.items() if each.voter and name != node}
            silent = [name for name, each in others.items() if name not in replication.connected or each.heard <= fresh]
            if 2 * len(silent) < len(others) + 1:
                return
            if now > until:
                raise MembershipRefused(
                    f"the cluster would have no majority without node {node}, because it does not hear from"
                    f" {', '.join(silent)}: first start what is missing, or remove it"
                )
            await asyncio.sleep(_LOOK)

    def _schedule(self) -> None:
        pause = self._raft.timeouts.heartbeat
        self._next = self._clock() + pause
        self._timer = asyncio.get_running_loop().call_later(pause, self._beat)

    def _beat(self) -> None:
        self.resumed(self._next)
        if self._next - self._began < self._raft.timeouts.hesitation:
            self._raft.beat()
        self._schedule()

    def resumed(self, due: float) -> None:
        """This process was to continue at ``due``. If it did not run until later, the others were not silent."""
        late = self._clock() - due
        if late > self._raft.timeouts.heartbeat:
            self._raft.slept(late)

    def received(self, node: str, message: Message) -> None:
        """A message has arrived that has to wait for the next round."""
        waits = self._waiting and self._clock() > self._began + self._raft.timeouts.heartbeat
        if waits and message["type"] == "append_entries":
            self._raft.replication.still_here(node, message)
