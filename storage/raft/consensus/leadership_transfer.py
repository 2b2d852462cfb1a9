"""Hands the leadership to another node, so that the cluster does not have to detect a failure first."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from ..interface import MembershipRefused

if TYPE_CHECKING:
    from .raft import Raft

Done = Callable[[Exception | None], None]


class Handover:
    """During a handover, new proposals wait, because the other node must have all entries before it is told to take
    over."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self._to = ""
        self._until = 0.0
        self._told = False
        self._done: Done | None = None

    def begin(self, node: str | None, done: Done) -> None:
        """``node``: None selects the voter with the most entries. ``done``: called with None when this node no longer
        leads."""
        raft, replication = self._raft, self._raft.replication
        there = [voter for voter in raft.election.voters if voter in replication.connected]
        if not raft.is_leader or self._done is not None:
            done(MembershipRefused("this node does not lead, or is handing over already"))
        elif node is not None and node not in there:
            done(MembershipRefused(f"node {node} is not a voter that is connected"))
        elif not there:
            done(MembershipRefused("no other voter is connected"))
        else:
            self._to = node or max(there, key=lambda voter: (replication.followers[voter].match_index, voter))
            self._until = raft.now() + 2 * raft.timeouts.election
            self._told, self._done = False, done
            replication.handing_over = True

    def advance(self) -> None:
        if self._done is None:
            return
        raft, replication = self._raft, self._raft.replication
        if raft.now() > self._until:
            self.fail(MembershipRefused(f"node {self._to} did not take over in time"))
        elif not self._told and replication.match_index(self._to) == replication.commit == raft.log.last:
            self._told = True
            replication.renounce()
            raft.outbox.deliver(self._to, {"type": "timeout_now", "term": raft.term})

    def lost(self) -> None:
        """This node no longer leads, as intended."""
        self._finish(None)

    def fail(self, error: Exception) -> None:
        if self._done is not None:
            self._raft.replication.handing_over = False
            self._finish(error)

    def _finish(self, error: Exception | None) -> None:
        done, self._done = self._done, None
        if done is not None:
            done(error)
