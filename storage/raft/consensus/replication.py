"""Log replication (§5.3 of the Raft paper), the commit index, and the leader's lease.

Beyond figure 2:

- The leader sends entries while it writes them to its own disk, and pipelines its requests (dissertation §10.2).
  ``append_sender`` decides what each follower gets.
- The Log Matching Property is verified instead of assumed. If all machines were restored from backups of different
  ages, terms are reused, and two entries with the same index and term can differ. So the leader starts with an entry
  that the follower already has, and the follower compares the contents.
- Each response renews the follower's commitment to vote for no other node (see ``election``). While that holds for a
  quorum, the leader has a lease (dissertation §6.4.1).
- A leader that does not hear from a quorum steps down (CheckQuorum, dissertation §6.2). So does one whose entries do
  not reach a quorum although its heartbeats do (see ``stalls``).
"""

import logging
from collections.abc import Callable, Sequence
from math import inf

from ..interface import FollowerTrace, Role
from ..log.raft_log import RaftLog
from ..log.wal import Entry
from ..transport.messages import AppendEntries, AppendEntriesResponse, TimeoutNow
from .append_sender import AppendSender
from .election import Election, LogDiverged
from .outputs import Outbox
from .progress import FollowerState, Progress
from .pysyncobj_adapter import PySyncObjAdapter
from .reasons import Reason
from .stalls import Stalls
from .timeouts import Timeouts

_log = logging.getLogger(__name__)


_CLOCK_DRIFT_FACTOR = 0.8
"""The fraction of a lease that the leader relies on, because a follower's clock may run faster than its own."""
_COMMIT_BROADCAST_DELAY_SECONDS = 0.002
"""How long a new commit index waits for the next entries to carry it. The client gets its response first, and a busy
leader needs no separate message."""


class Replication:
    """One node's part in log replication, as the leader or as a follower."""

    def __init__(
        self,
        node_id: str,
        log: RaftLog,
        adapter: PySyncObjAdapter,
        election: Election,
        outbox: Outbox,
        stalls: Stalls,
        timeouts: Timeouts,
        can_send: Callable[[str], bool],
        clock: Callable[[], float],
    ) -> None:
        self._node_id = node_id
        self._log = log
        self._adapter = adapter
        self._election = election
        self._outbox = outbox
        self.stalls = stalls
        self._timeouts = timeouts
        self._can_send = can_send
        self._clock = clock
        self._sender = AppendSender(log, outbox, stalls, timeouts, clock, lambda: (self.commit_index, self.read_round))
        self.progress: dict[str, Progress] = {}
        """For each other member, including learners."""
        self.connected: set[str] = set()
        """The connected nodes, whether or not they are members."""
        self.commit_index = log.last_applied
        self.read_round = 0
        """The number of the latest round of heartbeats that reads wait for."""
        self.needs_broadcast = False
        """A member may lack entries that can be sent now."""
        self.transferring_leadership = False
        """A leadership transfer is in progress, so proposals wait."""
        self.commit_broadcast_at = inf
        """When to send the commit index if no entries have carried it by then."""
        self._broadcast_commit_index = 0  # the commit index in the last broadcast
        self._last_taken_index = log.last_applied  # the last entry that ``take_committed`` has returned
        self._lease_revoked = False
        self._first_response_due_at = 0.0

    # All roles

    @property
    def _is_leader(self) -> bool:
        return self._adapter.role is Role.LEADER

    def take_committed(self) -> list[Entry]:
        """Return the entries that were committed since the last call, for the state machine to apply."""
        first_index, self._last_taken_index = self._last_taken_index + 1, self.commit_index
        return self._log.entries_between(first_index, self.commit_index)

    def on_snapshot_installed(self, index: int) -> None:
        """Treat everything up to ``index`` as committed and already passed to the state machine. After a repair, the
        log may have later committed entries, which are then applied again."""
        self.commit_index, self._last_taken_index = max(self.commit_index, index), index

    def load_configuration(self) -> None:
        """Update the voters and the tracked members from the log's latest configuration. Members that remain keep their
        progress."""
        peers = [server for server in self._log.configuration.servers if server.id != self._node_id]
        previous = self.progress
        self.progress = {
            peer.id: previous.get(peer.id) or self._new_progress(peer.voter, self._log.last_index + 1) for peer in peers
        }
        for peer in peers:
            self.progress[peer.id].voter = peer.voter
        self._election.other_voters = [peer.id for peer in peers if peer.voter]
        self._adapter.set_voters(self._election.other_voters)
        self._timeouts.set_peers({peer.id: peer.voter for peer in peers})
        self.needs_broadcast = True

    def _new_progress(self, voter: bool, next_index: int) -> Progress:
        return Progress(voter, self._sender.with_overlap(next_index), self._clock(), self._clock())

    def on_connection_change(self, peer: str, connected: bool) -> None:
        """Record whether ``peer`` is connected. The requests in flight are lost, so it is probed. It has to compare an
        entry again, because it may have been restored from a backup."""
        if (progress := self.progress.get(peer)) is not None:
            after_match = self._sender.with_overlap(progress.match_index + 1)
            self._sender.probe(progress, after_match if progress.match_index else progress.next_index)
            progress.min_round_trip_seconds = inf  # the next connection may take another route
        self.stalls.reset(peer)
        if connected:
            self.connected.add(peer)
            self.needs_broadcast = True
        else:
            self.connected.discard(peer)

    # The leader: committing

    def start_leading(self) -> None:
        """Reinitialize the leader's volatile state after an election (figure 2). Replication starts at the no-op entry,
        which is the last one in the log."""
        self.transferring_leadership = self._lease_revoked = False
        no_op_index, now = self._log.last_index, self._clock()
        self.progress = {
            peer: self._new_progress(progress.voter, no_op_index) for peer, progress in self.progress.items()
        }
        for peer in self.progress:
            self.stalls.reset(peer)
        # The timeouts adapt only when responses arrive. If a round trip takes longer than the initial timeout, a new
        # leader would step down before its first response, and the cluster would never commit. The election has just
        # taken one round trip to a quorum, so CheckQuorum starts to count only after that much time.
        self._first_response_due_at = now + self._timeouts.limit(now - self._election.started_at)

    @property
    def has_committed_in_term(self) -> bool:
        """Whether this node leads and has passed an entry of its own term to the state machine. Only then does it know
        everything that earlier leaders have committed (§8)."""
        return self._is_leader and self._log.term_at(self._last_taken_index) == self._adapter.term

    def append(self, command: bytes) -> int:
        """Append ``command`` to the leader's log in the current term, and return its index."""
        index = self._log.last_index + 1
        self._log.append(command, index, self._adapter.term)
        return index

    def advance_commit_index(self) -> None:
        """Commit the highest entry that a quorum has, if it is from the current term (§5.3, §5.4.2). This counts the
        leader's whole log, so the log must be durable or ``followers_form_quorum`` must hold."""
        quorum_index = self.quorum_index
        # An entry from an earlier term can still be overwritten although a quorum has it: a node with a later last term
        # can be elected without it (figure 8). Once a quorum has an entry of the current term, no such node can win, so
        # that entry and everything before it is committed.
        if quorum_index > self.commit_index and self._log.term_at(quorum_index) == self._adapter.term:
            self.commit_index = quorum_index

    def check_quorum(self) -> None:
        """Step down unless a quorum has responded recently and receives entries, so that clients do not wait for a
        leader that cannot commit. Replace the connections that have stalled."""
        election, timeouts = self._election, self._timeouts
        cutoff = self._clock() - timeouts.check_quorum
        if cutoff < self._first_response_due_at:
            return
        responding = set(election.other_voters).difference(self.silent_voters(cutoff))
        stalled = [peer for peer in self.progress if self.stalls.is_stalled(peer, timeouts.check_quorum)]
        if not election.is_quorum(len(responding)):
            self._on_quorum_lost()
        elif not election.is_quorum(len(responding.difference(stalled))):
            self._on_quorum_stalled(sorted(responding.intersection(stalled)), sorted(responding))
        for peer in stalled:
            if peer in self.connected and self.stalls.is_stalled(peer, timeouts.max_stream_stall):
                self.stalls.reconnect(peer)

    def silent_voters(self, since: float) -> list[str]:
        """Return the voters that have not responded after the time ``since``."""
        return [voter for voter in self._election.other_voters if self.progress[voter].last_contact <= since]

    def _on_quorum_lost(self) -> None:
        seconds = self._timeouts.check_quorum
        silent = ", ".join(self.silent_voters(self._clock() - seconds))
        _log.warning("stepping down as the leader: quorum lost, no response from %s for %.1f s", silent, seconds)
        self._outbox.explain(Reason.NO_QUORUM)
        self._election.become_follower(self._election.term)

    def _on_quorum_stalled(self, stalled: list[str], responding: list[str]) -> None:
        _log.warning("stepping down as the leader: heartbeats reach %s, but entries do not", ", ".join(stalled))
        self._outbox.explain(Reason.REPLICATION_STALLED, stalled[0])
        self._election.stand_aside()
        # The followers have just renewed the lease, which this node no longer uses. Small messages still reach them.
        self._outbox.send_now(max(responding, key=self.match_index), TimeoutNow(self._election.term))
        self.stalls.reconnect_after_election(stalled)

    @property
    def quorum_index(self) -> int:
        """The highest index that a quorum of the voters has, counting the leader's whole log."""
        match_indexes = (self.progress[voter].match_index for voter in self._election.other_voters)
        return _quorum_value([self._log.last_index, *match_indexes])

    @property
    def followers_form_quorum(self) -> bool:
        """Whether this node leads and a quorum has its whole log even without it, so that it can commit before its own
        fsync completes (dissertation §10.2.1).

        After a crash it may then lack committed entries. That is safe: every quorum includes a node that has them, and
        that node does not vote for a candidate with a shorter log (§5.4.1).
        """
        voters, last_index = self._election.other_voters, self._log.last_index
        up_to_date = sum(self.progress[voter].match_index == last_index for voter in voters)
        return self._is_leader and 2 * up_to_date > len(voters) + 1 and not self._log.must_sync_before_sending

    # The leader: sending

    def broadcast(self) -> None:
        """Call ``send_append_entries``, and clear the pending reasons to send: new entries and a new commit index."""
        self._broadcast_commit_index, self.commit_broadcast_at, self.needs_broadcast = self.commit_index, inf, False
        self.send_append_entries()

    def schedule_commit_broadcast(self) -> None:
        """Schedule a broadcast shortly if this leader's followers have not been sent the current commit index."""
        is_unsent = self._broadcast_commit_index < self.commit_index and self.commit_broadcast_at == inf
        if is_unsent and self._is_leader and self.progress:
            self.commit_broadcast_at = self._clock() + _COMMIT_BROADCAST_DELAY_SECONDS

    def send_heartbeats(self, *, only_if_due: bool) -> None:
        now = self._clock()
        for peer, progress in sorted(self.progress.items()):
            if (now > progress.heartbeat_at or not only_if_due) and self._is_reachable(peer):
                self._sender.send_heartbeat(peer, progress)

    def send_append_entries(self) -> None:
        """Send each member the entries, the commit index and the read round that it lacks, if its state allows that."""
        for peer, progress in sorted(self.progress.items()):
            if self._is_reachable(peer):
                self._sender.send_entries(peer, progress)

    def _is_reachable(self, peer: str) -> bool:
        return peer in self.connected and self._can_send(peer)

    # The leader: responses

    def handle_append_entries_response(self, peer: str, response: AppendEntriesResponse) -> None:
        """Update a member's progress, lease and round trip from its response, and back up its next index after a
        rejection. Ignores responses from non-members, and those beyond the end of the log."""
        progress = self.progress.get(peer)
        if not self._is_leader or progress is None:
            return
        if response.next_index - 1 > self._log.last_index:
            return
        now = progress.last_contact = self._clock()
        sent_at = abs(response.sent_at)
        progress.last_response = FollowerTrace(
            now - sent_at, response.fsync_seconds, response.waiting_seconds, response.busy_seconds, progress.voter
        )
        progress.min_round_trip_seconds = min(progress.min_round_trip_seconds, now - sent_at)
        if sent_at >= progress.sampled_at:  # one sample per round trip, or one pause would count many times
            progress.sampled_at = now
            self._timeouts.record_round_trip(peer, now - sent_at)
        progress.read_round = max(progress.read_round, response.read_round)
        if not self._lease_revoked:
            # The follower started its lease when the request arrived, which is certainly not before it was sent.
            expiry = sent_at + self._timeouts.guaranteed_lease * _CLOCK_DRIFT_FACTOR
            progress.lease_expiry = max(progress.lease_expiry, expiry)
        was_paused = progress.is_paused
        self._sender.handle_response(peer, progress, response)
        # While it was paused, it may also have missed a commit index or a read round.
        has_missed = (
            was_paused and not progress.is_paused and progress.announced != (self.commit_index, self.read_round)
        )
        self.needs_broadcast = self.needs_broadcast or has_missed or self._sender.has_unsent(peer, progress)

    def on_snapshot_sent(self, peer: str, index: int) -> None:
        """Record that ``peer`` has everything up to ``index`` on disk, and send the later entries in this cycle."""
        progress = self.progress[peer]
        progress.record_match(index, self._log.last_index, self._clock())
        self._sender.replicate(progress)
        self.needs_broadcast = True

    def reset_progress(self, peer: str) -> None:
        """Forget which entries ``peer`` has acknowledged, because it may have lost them."""
        if (progress := self.progress.get(peer)) is not None:
            progress.match_index = 0
            self.stalls.reset(peer)  # it ignores requests while it queries the voters
            self._sender.probe(progress, self._log.last_index + 1)

    def is_caught_up(self, peer: str) -> bool:
        """Return whether ``peer`` can vote without delaying commits: it has the whole log, or else neither its last
        round of catching up nor the current one has taken an election timeout (dissertation §4.2.1)."""
        progress = self.progress.get(peer)
        if progress is None or progress.state is not FollowerState.REPLICATE:
            return False
        seconds = max(progress.last_round_seconds, self._clock() - progress.round_started_at)
        # The election timeout ignores learners, and no round can be shorter than the distance to this one allows.
        limit = self._timeouts.election + self._timeouts.round_trip(peer)
        return progress.match_index == self._log.last_index or seconds < limit

    def match_index(self, peer: str) -> int:
        """Return the highest index known to be on ``peer``'s disk, or 0 if it is not a member."""
        return self.progress[peer].match_index if peer in self.progress else 0

    def follower_traces(self) -> dict[str, FollowerTrace]:
        """Return the timings of the latest response of each connected member."""
        return {
            peer: progress.last_response
            for peer, progress in self.progress.items()
            if progress.last_response is not None and peer in self.connected
        }

    # The leader: its lease

    @property
    def lease_expiry(self) -> float:
        """The time until which a quorum votes for no other node, so that no other leader can be elected."""
        return _quorum_value([inf, *(self.progress[voter].lease_expiry for voter in self._election.other_voters)])

    @property
    def confirmed_read_round(self) -> float:
        """The latest round of heartbeats that a quorum has acknowledged. Infinite for a sole voter."""
        return _quorum_value([inf, *(self.progress[voter].read_round for voter in self._election.other_voters)])

    def revoke_lease(self) -> None:
        """Give up the lease for the rest of this term, before sending TimeoutNow.

        The target of a leadership transfer gets votes despite the lease. TimeoutNow can arrive arbitrarily late, so the
        lease stays unsafe even after the transfer has timed out.
        """
        self._lease_revoked = True
        for progress in self.progress.values():
            progress.lease_expiry = 0.0

    # A follower

    def handle_append_entries(self, leader: str, request: AppendEntries) -> None:
        """Handle AppendEntries (§5.3): check the preceding entry, truncate conflicting entries, append the new ones,
        advance the commit index, and respond once the log is durable. Raises LogDiverged if the leader contradicts a
        committed entry."""
        log, election = self._log, self._election
        election.accept_leader(leader)
        election.extend_leader_lease(request.lease_seconds)
        self._timeouts.adopt_leader_timeout(request.election_timeout_seconds)
        if request.is_bare_heartbeat:
            election.become_follower(request.term, leader)
            self._respond(leader, request, success=True, next_index=1, conflict=False)  # as in a keepalive
            return
        own_prev_term = log.term_at(request.prev_log_index)
        if own_prev_term != request.prev_log_term:
            if own_prev_term is not None and request.prev_log_index <= self.commit_index:
                raise _diverged(leader, request.prev_log_index)
            election.become_follower(request.term, leader)
            # Instead of letting the leader search backwards entry by entry, name the end of a log that is too short,
            # or after a conflict the commit index, up to which the logs must match.
            conflict = request.prev_log_index <= log.last_index
            next_index = (self.commit_index if conflict else log.last_index) + 1
            self._outbox.explain(Reason.LOG_CONFLICT if conflict else Reason.LOG_TOO_SHORT, leader, request)
            self._respond(leader, request, success=False, next_index=next_index, conflict=conflict)
            return
        new_entries = self._without_known_entries(leader, request.entries)
        last_sent_index = request.prev_log_index + len(request.entries)
        election.become_follower(request.term, leader)
        if new_entries:
            preceding = log.entry_at(new_entries[0].index - 1)
            success = self._adapter.append_entries(preceding.index, preceding.term, new_entries, request.leader_commit)
        else:
            # This is a heartbeat, a duplicate or a delayed request, and the log may extend beyond it. Those later
            # entries must stay, because this node may have acknowledged them (figure 2 deletes only on a conflict). But
            # this request does not prove that they match the leader's, so neither the commit index nor the response may
            # cover them.
            success = True
            self._adapter.learn_commit_index(request.term, min(request.leader_commit, last_sent_index))
        self.commit_index = max(self.commit_index, self._adapter.commit_index)
        self._respond(leader, request, success=success, next_index=last_sent_index + 1, conflict=False)

    def _without_known_entries(self, leader: str, entries: list[Entry]) -> list[Entry]:
        """Return ``entries`` from the first one that the log lacks or has with another term. Raises LogDiverged if that
        would overwrite a committed entry, or if an entry with the same index and term has other contents."""
        for position, entry in enumerate(entries):
            if self._log.term_at(entry.index) != entry.term:
                if entry.index <= self.commit_index:
                    raise _diverged(leader, entry.index)
                return entries[position:]
            if self._log.entry_at(entry.index) != entry:
                raise _diverged(leader, entry.index)
        return []

    def _respond(self, leader: str, request: AppendEntries, *, success: bool, next_index: int, conflict: bool) -> None:
        """Queue the response to ``request``, to be sent when the log is durable."""
        response = AppendEntriesResponse(
            request.term, success, next_index, conflict, request.read_round, request.sent_at
        )
        self._outbox.send_after_sync(leader, response)

    def send_keepalive(self, leader: str, request: AppendEntries) -> None:
        """Respond to an AppendEntries that cannot be handled yet, without acknowledging any entry. This resets the
        election timer and renews the lease, so that the leader does not lose its quorum."""
        election = self._election
        if leader != election.leader_id or self._log.must_sync_before_sending:
            return
        election.reset_timer()
        election.extend_leader_lease(request.lease_seconds)
        response = AppendEntriesResponse(
            term=request.term,
            success=True,
            next_index=1,  # a match index of 0, which cannot change the leader's progress
            conflict=False,
            read_round=request.read_round,
            sent_at=request.sent_at,
            fsync_seconds=self._outbox.last_fsync_seconds,
        )
        self._outbox.send_now(leader, response)


def _quorum_value[Number: (int, float)](values: Sequence[Number]) -> Number:
    """Return the highest value that a majority has reached, given one value for each voter."""
    return sorted(values, reverse=True)[len(values) // 2]


def _diverged(leader: str, index: int) -> LogDiverged:
    """Build the error for an entry that must be the same as the leader's, but is not."""
    return LogDiverged(
        f"the leader {leader} and this node disagree on log entry {index}: this node cannot replace the entry safely"
    )
