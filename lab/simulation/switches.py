"""Raft nodes with one or more of their rules switched off, to show why each rule exists.

These nodes can lose data. They exist only as subclasses in this module, which only the simulation imports, so no
setting or request can activate them in a server.
"""

from collections.abc import Collection
from dataclasses import replace
from math import inf
from typing import Any, override
from unittest.mock import patch

from ...storage.raft.consensus.election import Election
from ...storage.raft.consensus.membership import ConfigurationChange
from ...storage.raft.consensus.proposals import Proposal, Proposals
from ...storage.raft.consensus.reasons import Reason
from ...storage.raft.consensus.replication import Replication
from ...storage.raft.log.raft_log import RaftLog
from ...storage.raft.transport.messages import AppendEntries, PreVote, RequestVote
from ..traced_raft import TracedRaft


class _WithoutPreVote(Election):
    @override
    def become_pre_candidate(self) -> None:
        """Increment the term and request votes immediately, as in the Raft paper."""
        if self.is_voter and not self._damage.log_incomplete:
            self.become_candidate()
        else:
            super().become_pre_candidate()


class _GrantsNoLease(Election):
    @property
    @override
    def _in_lease(self) -> bool:
        """Consider every candidate, even immediately after a heartbeat."""
        return False


class _HoldsNoLease(Replication):
    @property
    @override
    def lease_expiry(self) -> float:
        """Never rely on a lease, so that every read waits for a round of heartbeats."""
        return 0.0


class _WithoutCommitRule(Replication):
    @override
    def advance_commit_index(self) -> None:
        """Commit whatever a quorum has, even an entry from an earlier term. Figure 8 shows why this is unsafe."""
        self.commit_index = max(self.commit_index, self.quorum_index)


class _WithoutCheckQuorum(Replication):
    _explained_at = -inf

    @override
    def _on_quorum_lost(self) -> None:
        """Keep leading, as in the Raft paper."""
        if self._clock() > self._explained_at + self._timeouts.check_quorum:
            self._explained_at = self._clock()
            self._outbox.explain(Reason.QUORUM_NOT_CHECKED)

    @override
    def _on_quorum_stalled(self, stalled: list[str], responding: list[str]) -> None:
        """Keep leading."""


class _UnsavedVote(RaftLog):
    @override
    def save_term_and_vote(self, term: int, voted_for: str | None) -> None:
        if term != self.current_term:
            super().save_term_and_vote(term, None)
        self.voted_for = voted_for


class _AckBeforeFlush(Replication):
    @override
    def _respond(self, leader: str, request: AppendEntries, *, success: bool, next_index: int, conflict: bool) -> None:
        with patch.object(self._outbox, "send_after_sync", self._outbox.send_now):
            super()._respond(leader, request, success=success, next_index=next_index, conflict=conflict)


class _VoteForAnyLog(Election):
    """Treats each candidate's log as equal to its own."""

    @override
    def handle_request_vote(self, candidate: str, request: RequestVote) -> None:
        term, index = self.required_log
        super().handle_request_vote(candidate, replace(request, last_log_term=term, last_log_index=index))

    @override
    def handle_pre_vote(self, sender: str, request: PreVote) -> None:
        term, index = self.required_log
        super().handle_pre_vote(sender, replace(request, last_log_term=term, last_log_index=index))


class _StaleMatchIndex(Replication):
    @override
    def start_leading(self) -> None:
        previous = self.progress
        super().start_leading()
        for peer, progress in self.progress.items():
            progress.match_index = min(previous[peer].match_index, self._log.last_index)


class _AppendWithoutCheck(Replication):
    @override
    def handle_append_entries(self, leader: str, request: AppendEntries) -> None:
        own_term = self._log.term_at(request.prev_log_index)
        super().handle_append_entries(leader, replace(request, prev_log_term=own_term or request.prev_log_term))


class _ReadWithoutLease(Replication):
    @property
    @override
    def lease_expiry(self) -> float:
        return inf


class _TwoMembershipChanges(Proposals):
    @override
    def _prepare_configuration_change(self, proposal: Proposal, change: ConfigurationChange) -> bool:
        """Make the latest configuration look committed."""
        with patch.object(self._log, "_configurations", [replace(self._log.configuration, index=0)]):
            return super()._prepare_configuration_change(proposal, change)


class _EarlyMembershipChange(Proposals):
    @override
    def _prepare_configuration_change(self, proposal: Proposal, change: ConfigurationChange) -> bool:
        with patch.object(Replication, "has_committed_in_term", True):
            return super()._prepare_configuration_change(proposal, change)


OVERRIDES: dict[str, tuple[type, ...]] = {
    "pre-vote": (_WithoutPreVote,),
    "leases": (_GrantsNoLease, _HoldsNoLease),
    "check-quorum": (_WithoutCheckQuorum,),
    "commit-rule": (_WithoutCommitRule,),
    "commit-old-term": (_WithoutCommitRule,),
    "unsaved-vote": (_UnsavedVote,),
    "ack-before-flush": (_AckBeforeFlush,),
    "vote-for-any-log": (_VoteForAnyLog,),
    "stale-match-index": (_StaleMatchIndex,),
    "append-without-check": (_AppendWithoutCheck,),
    "read-without-lease": (_ReadWithoutLease,),
    "two-membership-changes": (_TwoMembershipChanges,),
    "early-membership-change": (_EarlyMembershipChange,),
}


def raft_without(rules: Collection[str], **options: Any) -> type[TracedRaft]:
    """Return a Raft class that ignores these ``rules``, which are names from ``SWITCHES`` or ``VARIANTS``.
    ``options`` are additional arguments for each node."""
    overrides = dict.fromkeys(override for rule in sorted(rules) for override in OVERRIDES[rule])

    def combine(base: type) -> type:
        return type(base.__name__, (*(override for override in overrides if issubclass(override, base)), base), {})

    class SwitchedRaft(TracedRaft):
        election_class = combine(Election)
        replication_class = combine(Replication)

        def __init__(self, *args: Any, **kwargs: Any) -> None:
            super().__init__(*args, **kwargs, **options)
            for component in (self.log, self.proposals):  # the server has no way to replace these
                if any(issubclass(override, type(component)) for override in overrides):
                    component.__class__ = combine(type(component))

    return SwitchedRaft
