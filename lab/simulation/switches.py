"""Raft nodes with one or more of their rules switched off, to show why each rule exists.

These nodes can lose data. They exist only as subclasses in this module, which only the simulation imports, so no
setting or request can activate them in a server.
"""

from __future__ import annotations

from collections.abc import Collection
from math import inf

from ...storage.raft.consensus.election import Election
from ...storage.raft.consensus.reasons import Reason
from ...storage.raft.consensus.replication import Replication
from ..traced_raft import TracedRaft


class _WithoutPreVote(Election):
    def become_pre_candidate(self) -> None:
        """Increment the term and request votes immediately, as in the Raft paper."""
        if self.is_voter and not self._damage.log_incomplete:
            self.become_candidate()
        else:
            super().become_pre_candidate()


class _GrantsNoLease(Election):
    @property
    def _in_lease(self) -> bool:
        """Consider every candidate, even immediately after a heartbeat."""
        return False


class _HoldsNoLease(Replication):
    @property
    def lease_expiry(self) -> float:
        """Never rely on a lease, so that every read waits for a round of heartbeats."""
        return 0.0


class _WithoutCommitRule(Replication):
    def advance_commit_index(self) -> None:
        """Commit whatever a quorum has, even an entry from an earlier term. Figure 8 shows why this is unsafe."""
        self.commit_index = max(self.commit_index, self.quorum_index)


class _WithoutCheckQuorum(Replication):
    _explained_at = -inf

    def _on_quorum_lost(self) -> None:
        """Keep leading, as in the Raft paper."""
        if self._clock() > self._explained_at + self._timeouts.check_quorum:
            self._explained_at = self._clock()
            self._outbox.explain(Reason.QUORUM_NOT_CHECKED)

    def _on_quorum_stalled(self, stalled: list[str], responding: list[str]) -> None:
        """Keep leading."""


_OVERRIDES: dict[str, tuple[type, ...]] = {
    "pre-vote": (_WithoutPreVote,),
    "leases": (_GrantsNoLease, _HoldsNoLease),
    "check-quorum": (_WithoutCheckQuorum,),
    "commit-rule": (_WithoutCommitRule,),
}


def raft_without(rules: Collection[str]) -> type[TracedRaft]:
    """Return a Raft class that ignores these ``rules``, which are names from ``SWITCHES``."""
    overrides = [override for rule in sorted(rules) for override in _OVERRIDES[rule]]

    def combine(base: type) -> type:
        return type(base.__name__, (*(override for override in overrides if issubclass(override, base)), base), {})

    class SwitchedRaft(TracedRaft):
        election_class = combine(Election)
        replication_class = combine(Replication)

    return SwitchedRaft
