"""Decides which AppendEntries a leader sends to a follower, with etcd's flow control (see ``progress``).

No timer resends entries. If a request is lost, the follower rejects the next one, which is empty if necessary.

Requests travel in order on the transport's replication stream. While that is idle, an empty request serves as the
heartbeat. Otherwise, the leader sends a *bare heartbeat*, which overtakes the stream. It names no preceding entry and
no commit index, so it neither changes nor acknowledges anything in the log, and is safe in any order.
"""

from collections.abc import Callable

from ..log.commands import EntryKind, decode_configuration
from ..log.raft_log import RaftLog
from ..log.wal import Entry
from ..state_machine.base import INITIAL_INDEX
from ..transport.messages import AppendEntries, AppendEntriesResponse, MatchIndexCheck
from .outputs import Outbox
from .progress import FollowerState, Progress
from .stalls import Stalls
from .timeouts import Timeouts

_MAX_APPEND_BYTES = 64 << 10
"""Of the entries in one request; a single entry may be larger. A wrong probe or a broken connection wastes as much."""
_REQUEST_OVERHEAD_BYTES = 160  # so that the window also limits the number of small requests


class AppendSender:
    """``announcement`` returns the leader's commit index and read round."""

    def __init__(
        self,
        log: RaftLog,
        outbox: Outbox,
        stalls: Stalls,
        timeouts: Timeouts,
        clock: Callable[[], float],
        announcement: Callable[[], tuple[int, int]],
    ) -> None:
        self._log = log
        self._outbox = outbox
        self._stalls = stalls
        self._timeouts = timeouts
        self._clock = clock
        self._announcement = announcement

    def with_overlap(self, next_index: int) -> int:
        """Go back one entry if the log allows it, so that the follower compares an entry that it already has."""
        return next_index - (next_index - 1 > self._log.first_index)

    def probe(self, progress: Progress, next_index: int) -> None:
        """Start again at ``next_index``, or with a snapshot if the entry before it is compacted."""
        state = FollowerState.PROBE if next_index > self._log.first_index else FollowerState.SNAPSHOT
        progress.reset(state, next_index, self._clock())

    def replicate(self, progress: Progress) -> None:
        """Continue after the match index, unless the entries after it are already being sent."""
        if progress.state is not FollowerState.REPLICATE:
            progress.reset(FollowerState.REPLICATE, progress.match_index + 1, self._clock())

    # Sending

    def has_unsent(self, peer: str, progress: Progress) -> bool:
        """Return whether a probe or entries can be sent now."""
        is_due = progress.state is FollowerState.PROBE or progress.next_index <= self._last_index_for(peer)
        return is_due and not progress.is_paused

    def _last_index_for(self, peer: str) -> int:
        """Return the last entry to send to ``peer``. It never gets its own removal or demotion before the commit.

        Otherwise, ``peer`` could be the only node with that entry when the leader fails. It would neither campaign nor
        vote for a shorter log, and the others might have no quorum without it. The commit does not depend on it.
        """
        log, (commit_index, _) = self._log, self._announcement()
        latest = log.configuration
        if latest.index > commit_index and log.previous_configuration.has_voter(peer) and not latest.has_voter(peer):
            return latest.index - 1
        return log.last_index

    def send_entries(self, peer: str, progress: Progress) -> None:
        """Send as many entries as the state allows. If there are none, send a new commit index or read round."""
        self._detect_compaction(progress)
        while self.has_unsent(peer, progress):
            prev_log_index = progress.next_index - 1
            entries = self._log.entries_from(progress.next_index, self._last_index_for(peer), _MAX_APPEND_BYTES)
            self._send_in_order(peer, progress, prev_log_index, entries)
            size_bytes = _REQUEST_OVERHEAD_BYTES + sum(len(entry.command) for entry in entries)
            progress.record_sent(prev_log_index + len(entries), size_bytes)
        if not progress.is_paused and progress.announced != self._announcement():
            self._send_in_order(peer, progress, progress.next_index - 1, [])

    def send_heartbeat(self, peer: str, progress: Progress) -> None:
        self._detect_compaction(progress)
        now = self._clock()
        progress.heartbeat_at = now + self._timeouts.heartbeat
        if progress.awaits_response:
            self._send(peer, 0, [], leader_commit=0, sent_at=-now)
        if self.has_unsent(peer, progress):
            self.send_entries(peer, progress)
        elif progress.last_contact >= progress.last_sent_at or not progress.awaits_response:
            # The follower is alive, but a request or its response may have been lost. An empty request behind it finds
            # out: success frees the window, and a rejection starts a probe.
            self._send_in_order(peer, progress, self._entry_to_compare(progress), [])

    def _entry_to_compare(self, progress: Progress) -> int:
        """Return the preceding entry for an empty request.

        A follower that waits for a snapshot is asked for the oldest entry, which decides whether it still needs one. If
        it were asked for a later one, it could suggest the end of a conflicting log, and that probe would abort the
        transfer each time. Every node has the initial entry, so that one proves nothing (see ``_is_emptied_voter``).
        """
        if progress.state is FollowerState.SNAPSHOT:
            return max(self._log.first_index, INITIAL_INDEX + 1)
        return progress.next_index - 1

    def _detect_compaction(self, progress: Progress) -> None:
        if progress.next_index <= self._log.first_index and progress.state is not FollowerState.SNAPSHOT:
            self.probe(progress, progress.next_index)

    def _send_in_order(self, peer: str, progress: Progress, prev_log_index: int, entries: list[Entry]) -> None:
        now = self._clock()
        if not progress.awaits_response:  # it waits behind nothing, so it replaces one heartbeat
            progress.heartbeat_at = now + self._timeouts.heartbeat
        progress.last_sent_at, progress.announced = now, self._announcement()
        self._stalls.record_request(peer, now, sum(len(entry.command) for entry in entries))
        self._send(peer, prev_log_index, entries, leader_commit=progress.announced[0], sent_at=now)

    def _send(self, peer: str, prev_log_index: int, entries: list[Entry], leader_commit: int, sent_at: float) -> None:
        """Send one AppendEntries. It waits for the disk only if the term or a configuration change is not durable."""
        log = self._log
        request = AppendEntries(
            term=log.current_term,
            prev_log_index=prev_log_index,
            prev_log_term=log.entry_at(prev_log_index).term if prev_log_index else 0,
            entries=entries,
            leader_commit=leader_commit,
            read_round=self._announcement()[1],
            sent_at=sent_at,
            lease_seconds=self._timeouts.lease,
            election_timeout_seconds=self._timeouts.election,
        )
        if log.must_sync_before_sending:
            self._outbox.send_after_sync(peer, request)
        else:
            self._outbox.send_now(peer, request)

    # Responses

    def handle_response(self, peer: str, progress: Progress, response: AppendEntriesResponse) -> None:
        """Update the follower's state and indexes."""
        if response.sent_at < 0:
            return  # a bare heartbeat overtakes the replication stream, so its response says nothing about that
        progress.confirmed_sent_at = max(progress.confirmed_sent_at, response.sent_at)
        self._stalls.record_response(peer, response.sent_at)
        # After one request has failed, so do all that were pipelined behind it. If each of these rejections moved the
        # next index back, the backlog would be sent once for each. An acknowledgement is true however late it is.
        is_current, index = response.sent_at >= progress.reset_at, response.next_index - 1
        if response.success and index:  # a keepalive acknowledges nothing
            progress.record_match(index, self._log.last_index, self._clock())
            if is_current:
                self.replicate(progress)
        elif not response.success and is_current:
            self._handle_rejection(peer, progress, response)

    def _handle_rejection(self, peer: str, progress: Progress, rejection: AppendEntriesResponse) -> None:
        """Probe where the follower has suggested (§5.3), but after its match index."""
        next_index = rejection.next_index
        if not rejection.conflict and next_index <= progress.match_index:
            # Its log ends before an entry that it has acknowledged. Either this rejection was delayed, or the follower
            # has lost data. Only the follower can tell which.
            self._outbox.send_after_sync(peer, MatchIndexCheck(self._log.current_term, progress.match_index))
        # A follower that has compacted its log up to the overlapping entry cannot check the one before it. It reports a
        # conflict and repeats its suggestion, which is then followed exactly.
        if not (rejection.conflict and next_index == progress.next_index + 1):
            next_index = self.with_overlap(next_index)
        next_index = max(progress.match_index + 1, next_index)
        if self._is_emptied_voter(peer, progress, rejection):
            next_index = self._log.first_index  # which only a snapshot can supply
        self.probe(progress, next_index)

    def _is_emptied_voter(self, peer: str, progress: Progress, rejection: AppendEntriesResponse) -> bool:
        """Return whether ``peer`` is an empty learner whose ID belongs to a voter somewhere in the log.

        Halfway through that log, it would take itself for that voter, or even for the sole one, and could elect itself.
        """
        log = self._log
        is_empty = rejection.next_index - 1 == log.first_index == INITIAL_INDEX
        if progress.voter or not is_empty:
            return False
        changes = (entry for entry in log.entries if entry.command[0] == EntryKind.CONFIGURATION)
        configurations = (decode_configuration(entry.command, entry.index) for entry in changes)
        return any(voter.id == peer for configuration in configurations for voter in configuration.voters)
