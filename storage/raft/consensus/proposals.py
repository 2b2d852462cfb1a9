"""Proposals: commands that clients submit for the log, from the queue until they are applied or have failed."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import field, replace

from ....common.errors import OutcomeUnknown
from ....common.records import record_class
from ....framework.storage import Batch
from ..interface import CommitTrace, FollowerTrace, MembershipRefused, NotLeader
from ..log import commands
from ..log.raft_log import RaftLog
from ..log.wal import Entry
from ..transport.messages import AppendEntriesResponse
from .commit_timing import CommitTiming
from .election import Election
from .membership import ConfigurationChange
from .outputs import Outbox
from .replication import Replication

_MAX_COMMIT_TRACES = 512


@record_class(slots=True)
class Proposal:
    """A command or a configuration change, with the timings of its commit."""

    command: bytes
    callback: Callable[[int, Exception | None], None]
    """Called once: with the entry's index and None, or with 0 and the error."""
    timing: CommitTiming = field(default_factory=CommitTiming)
    rows: Batch | None = None
    """The decoded ``command``, if it is a batch."""
    change: ConfigurationChange | None = None
    """If set, ``command`` is computed from it when the proposal is appended."""
    term: int = 0
    """The only term in which it may be appended, or 0 for any. Afterwards, the term of its entry."""


class Proposals:
    """One node's proposals. They are *queued* until the leader appends them, and then *pending* until applied."""

    def __init__(
        self, log: RaftLog, election: Election, replication: Replication, outbox: Outbox, clock: Callable[[], float]
    ) -> None:
        self.traces: deque[CommitTrace] = deque(maxlen=_MAX_COMMIT_TRACES)
        self._log = log
        self._election = election
        self._replication = replication
        self._outbox = outbox
        self._clock = clock
        self._queue: deque[Proposal] = deque()
        self._pending: dict[int, Proposal] = {}  # by index, in ascending order
        self._unflushed: list[CommitTiming] = []
        self._last_appended_at = 0.0

    def __len__(self) -> int:
        """Return the number of queued and pending proposals."""
        return len(self._pending) + len(self._queue)

    def enqueue(self, proposal: Proposal) -> None:
        """Queue a proposal, and record the current time unless it has been waiting elsewhere."""
        proposal.timing.queued_at = proposal.timing.queued_at or self._clock()
        self._queue.append(proposal)

    @property
    def can_append(self) -> bool:
        """Whether proposals are queued and no leadership transfer holds them back."""
        return bool(self._queue) and not self._replication.transferring_leadership

    def append_queued(self) -> bool:
        """Append the queued proposals to the leader's log. Returns whether the log has grown."""
        appended = False
        while self.can_append:
            appended = self._append(self._queue.popleft()) or appended
        return appended

    def _append(self, proposal: Proposal) -> bool:
        """Append one proposal and return True, or call its callback and return False if it is rejected or a no-op."""
        if proposal.change is not None and not self._prepare_configuration_change(proposal, proposal.change):
            return False
        term = self._election.term
        if proposal.term not in (0, term):
            proposal.callback(0, NotLeader(self._election.leader))
            return False
        proposal.term, timing = term, proposal.timing
        timing.appended_at = self._last_appended_at = self._clock()
        timing.previous_cycle_finished_at = self._outbox.cycle_finished_at
        timing.is_behind_flush = self._log.flush_in_progress
        self._pending[self._replication.append(proposal.command)] = proposal
        self._unflushed.append(timing)
        return True

    def _prepare_configuration_change(self, proposal: Proposal, change: ConfigurationChange) -> bool:
        """Encode the changed configuration as the proposal's command and return True. If the change is not allowed now
        or changes nothing, call the proposal's callback and return False."""
        replication, configuration = self._replication, self._log.configuration
        replication.broadcast()  # the last chance to reach a node that this change removes
        try:
            # Single-server changes are safe because the quorums of consecutive configurations overlap (dissertation
            # §4.1), so the previous change must be committed first. A new leader must also have committed an entry of
            # its own term. Until then, an earlier leader's change that is missing from this log can still win, and the
            # quorums of two different changes to the same configuration need not overlap.
            if not replication.has_committed_in_term or configuration.index > replication.commit_index:
                raise MembershipRefused("the previous membership change is still in progress: try again")
            servers = change(configuration)
        except MembershipRefused as error:
            proposal.callback(0, error)
            return False
        if servers == configuration.servers:
            proposal.callback(configuration.index, None)
            return False
        proposal.command = commands.encode_configuration(replace(configuration, servers=servers))
        # The leader syncs this entry before it sends it. It counts the new quorum from now on, and must not return to
        # the old one after a crash.
        self._log.must_sync_before_sending = True
        return True

    def record_flush(self) -> None:
        """Record the durations of the last flush in the proposals that were appended before it."""
        flush, now = self._log.wal.last_flush, self._clock()
        for timing in self._unflushed:
            timing.durable_at, timing.write_seconds, timing.fsync_seconds = now, flush.write_seconds, flush.sync_seconds
        self._unflushed.clear()

    def handle_append_entries_response(self, peer: str, response: AppendEntriesResponse) -> None:
        """Pass a response to ``Replication``, and record it in the proposals that a voter acknowledges with it."""
        replication = self._replication
        previous_match_index = replication.match_index(peer)
        replication.handle_append_entries_response(peer, response)
        progress = replication.progress.get(peer)
        if progress is not None and progress.voter and progress.last_response is not None:
            for index in range(max(previous_match_index, replication.commit_index) + 1, progress.match_index + 1):
                if proposal := self._pending.get(index):
                    proposal.timing.acknowledgements.append((progress.last_contact, progress.last_response))

    def mark_committed(self, entries: Iterable[Entry]) -> dict[int, Batch]:
        """Record the commit time of this node's proposals among ``entries``. Returns their rows by index, which saves
        decoding them."""
        now, rows_by_index = self._clock(), {}
        for entry in entries:
            proposal = self._pending.get(entry.index)
            if proposal is not None:
                timing = proposal.timing
                timing.committed_at, timing.quorum_size = now, (len(self._election.other_voters) + 1) // 2 + 1
                if entry.index < self._log.last_index:
                    timing.later_entry_appended_at = self._last_appended_at
                if proposal.rows is not None and proposal.command is entry.command:
                    rows_by_index[entry.index] = proposal.rows
        return rows_by_index

    def take_applied(self, last_applied: int) -> list[tuple[int, Proposal]]:
        """Remove and return the pending proposals up to ``last_applied``, with their indexes."""
        applied = []
        while self._pending and (index := next(iter(self._pending))) <= last_applied:
            applied.append((index, self._pending.pop(index)))
        return applied

    def complete(self, applied: Iterable[tuple[int, Proposal]]) -> None:
        """Report success for applied proposals and record their traces. No other leader can have replaced their
        entries, because ``Raft`` calls ``fail_pending`` as soon as a leadership ends."""
        now, last_fsync = self._clock(), self._log.wal.last_flush.sync_seconds
        followers: dict[str, FollowerTrace] | None = None
        for index, proposal in applied:
            followers = followers or self._replication.follower_traces()
            self.traces.append(proposal.timing.trace(index, len(proposal.command), now, last_fsync, followers))
            proposal.callback(index, None)

    def reject_queued(self) -> None:
        """Fail the queued proposals with NotLeader."""
        if self._queue:
            self._fail_queued(NotLeader(self._election.leader))

    def fail_pending(self, reason: str) -> None:
        """Fail the pending proposals with OutcomeUnknown, because another leader may still commit their entries."""
        pending, self._pending = self._pending, {}
        self._unflushed.clear()
        for proposal in pending.values():
            proposal.callback(0, OutcomeUnknown(reason))

    def fail_all(self, error: Exception) -> None:
        """Fail the pending proposals with OutcomeUnknown, and the queued ones with ``error``."""
        self.fail_pending(str(error))
        self._fail_queued(error)

    def _fail_queued(self, error: Exception) -> None:
        while self._queue:
            self._queue.popleft().callback(0, error)
