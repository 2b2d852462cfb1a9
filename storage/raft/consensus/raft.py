"""One Raft node, without I/O.

The caller supplies messages and the time, syncs the log, and applies committed entries. It repeats this *cycle*, which
corresponds to etcd's Ready loop::

    raft.step(sender, message)          # for each message that has arrived
    raft.propose(proposal)              # for each write
    raft.begin_cycle()                  # the leader appends the proposals and sends them
    raft.take_blocking_tasks()          # the caller runs these, and flushes the log while the followers do the same
    updates = raft.commit()             # sends the messages that waited for the disk, and advances the commit index
    state_machine.apply(updates)
    raft.finish_cycle(updates)          # completes the proposals and reads
"""

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Any

from ....common.records import record_class
from ..interface import Configuration, Listener, MembershipRefused, Role, Server
from ..log import commands
from ..log.raft_log import RaftLog
from ..state_machine.base import StateMachine, Update, to_updates
from ..transport import messages
from ..transport.base import Connections
from ..transport.messages import AppendEntries, AppendEntriesResponse, Message, ReadIndex, ReadIndexResponse
from .compaction import MAX_TRAILING_ENTRIES, Compaction
from .damage import Damage
from .election import Election
from .install_snapshot import SnapshotReceiver, SnapshotSender
from .leadership_transfer import LeadershipTransfer
from .log_recovery import LogRecovery
from .outputs import BackgroundRunner, DiskTasks, Outbox
from .proposals import Proposal, Proposals
from .pysyncobj_adapter import PySyncObjAdapter
from .read_index import Reads
from .reasons import Reason
from .replication import Replication
from .stalls import Stalls
from .timeouts import Timeouts

_log = logging.getLogger(__name__)


@record_class(frozen=True, slots=True)
class AppendEntriesDelayed:
    """A local message: ``request`` has arrived, but has to wait for a slow disk before it can be passed to ``step``."""

    request: AppendEntries


SAFE_DURING_CYCLE = (AppendEntriesResponse, ReadIndex, ReadIndexResponse, AppendEntriesDelayed)
"""The messages that change neither the log nor the term, and so need not wait for the disk."""

_REQUESTS = (AppendEntries, messages.InstallSnapshot, messages.MatchIndexCheck, messages.RequestVote)
_RESPONSES = (AppendEntriesResponse, messages.InstallSnapshotResponse, messages.RequestVoteResponse)
_PRE_VOTES = (messages.PreVote, messages.PreVoteResponse)
_VALID_IN_ANY_TERM = (
    ReadIndex,
    ReadIndexResponse,
    messages.NodeRemoved,
    messages.DamageReport,
    messages.RecoveryRequest,
    messages.RecoveryResponse,
)


class RemovedFromCluster(Exception):
    """This node is not part of the committed configuration at ``index``, and must stop."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


class Raft:
    """One node. Not thread-safe."""

    # Simulations replace these components in a subclass.
    election_class: type[Election] = Election
    replication_class: type[Replication] = Replication

    def __init__(
        self,
        node_id: str,
        log: RaftLog,
        state_machine: StateMachine,
        listener: Listener,
        *,
        send: Callable[[str, Message], None],
        can_send: Callable[[str], bool],
        connections: Connections,
        run_in_background: BackgroundRunner,
        run_copy: BackgroundRunner | None = None,
        clock: Callable[[], float],
        random: Callable[[], float],
        timeouts: Timeouts,
        max_trailing_entries: int = MAX_TRAILING_ENTRIES,
    ) -> None:
        """``send``, ``can_send`` and ``connections`` are the ``Transport``'s. For the runners, see ``DiskTasks``.
        ``clock`` returns seconds, and ``random`` a number from 0 to 1."""
        self.node_id = node_id
        self.log = log
        self.timeouts = timeouts
        self.clock = clock
        self._state_machine = state_machine
        self._listener = listener
        self._tasks = tasks = DiskTasks(run_in_background, run_copy or run_in_background)
        self._adapter = adapter = PySyncObjAdapter(node_id, log)
        self.outbox = outbox = Outbox(log, send, clock)
        self.damage = damage = Damage(log, outbox, clock)
        self.election = election = self.election_class(
            node_id, log, adapter, damage, outbox, timeouts, clock, random, self._on_elected
        )
        self._stalls = stalls = Stalls(connections, timeouts, clock)
        self.replication = replication = self.replication_class(
            node_id, log, adapter, election, outbox, stalls, timeouts, can_send, clock
        )
        self.proposals = Proposals(log, election, replication, outbox, clock)
        self.reads = Reads(log, election, replication, outbox, clock, random)
        self.leadership_transfer = LeadershipTransfer(log, election, replication, damage, outbox, timeouts, clock)
        self._snapshot_sender = SnapshotSender(log, state_machine, election, replication, damage, outbox, tasks, clock)
        self._snapshot_receiver = SnapshotReceiver(
            log, state_machine, adapter, election, replication, damage, outbox, tasks, clock
        )
        self._compaction = Compaction(
            log,
            state_machine,
            election,
            replication,
            self._snapshot_sender,
            self._snapshot_receiver,
            tasks,
            clock,
            max_trailing_entries,
        )
        self.recovery = recovery = LogRecovery(
            node_id, log, adapter, election, replication, damage, outbox, tasks, clock, random
        )
        self._last_flush = log.wal.last_flush
        self._non_members: set[str] = set()  # connected, and not yet sent NodeRemoved
        # The state that ``_handle_state_change`` saw last
        self._configuration: Configuration | None = None
        self._leader_and_term: tuple[str | None, int] = (None, 0)
        self._was_leader = self._was_ready = False
        self._handlers: Mapping[type, Callable[[str, Any], None]] = {
            # The three RPCs of the paper
            messages.RequestVote: election.handle_request_vote,
            messages.RequestVoteResponse: election.handle_request_vote_response,
            messages.AppendEntries: self._handle_append_entries,
            messages.AppendEntriesResponse: self.proposals.handle_append_entries_response,
            messages.InstallSnapshot: self._snapshot_receiver.handle_install_snapshot,
            messages.InstallSnapshotResponse: self._snapshot_sender.handle_install_snapshot_response,
            messages.StaleTermResponse: lambda sender, response: None,  # it contains nothing but its term
            # From the dissertation
            messages.PreVote: election.handle_pre_vote,
            messages.PreVoteResponse: election.handle_pre_vote_response,
            messages.TimeoutNow: election.handle_timeout_now,
            messages.ReadIndex: self.reads.handle_read_index,
            messages.ReadIndexResponse: self.reads.handle_read_index_response,
            # Our own
            messages.MatchIndexCheck: recovery.handle_match_index_check,
            messages.RecoveryRequest: recovery.handle_recovery_request,
            messages.RecoveryResponse: recovery.handle_recovery_response,
            messages.DamageReport: damage.handle_damage_report,
            messages.NodeRemoved: self._handle_node_removed,
            AppendEntriesDelayed: lambda leader, delayed: replication.send_keepalive(leader, delayed.request),
        }
        self._handle_state_change()
        if election.is_sole_voter:
            election.deadline = 0.0  # there can be no other leader to wait for

    @property
    def term(self) -> int:
        return self._adapter.term

    @property
    def role(self) -> Role:
        return self._adapter.role

    @property
    def is_leader(self) -> bool:
        return self._adapter.role is Role.LEADER

    @property
    def leader(self) -> Server | None:
        """The last known leader."""
        return self.election.leader

    # Inputs

    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        """Handle any message from another node, and return whether it requires a cycle.

        Call this between cycles, or at any time for the messages in ``SAFE_DURING_CYCLE``. Raises LogDiverged or
        RemovedFromCluster if this node must stop.
        """
        was_leader = self.is_leader
        self._stalls.record_contact(sender)
        if not self.recovery.ignores(message):
            if self._check_term(sender, message):
                self._handlers[type(message)](sender, message)
            if isinstance(message, messages.PreVote) and sender not in self.replication.progress:
                self._notify_removed(sender)  # in any term, because a removed node usually has an old one
        elif isinstance(message, (*_REQUESTS, messages.PreVote)):
            self.outbox.explain(Reason.RECOVERING, sender, message)
        if isinstance(message, SAFE_DURING_CYCLE):
            return self._requires_cycle(message)
        if self.is_leader and not was_leader:
            self.replication.send_append_entries()  # announce the new leader before another node times out (§5.2)
        self._handle_state_change()
        return True

    def _check_term(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        """Apply the rules for terms (§5.1), and return whether to handle the message.

        An earlier term is rejected, and a later one makes this node a follower. No handler compares terms again.
        """
        if isinstance(message, _VALID_IN_ANY_TERM):
            return True
        if isinstance(message, AppendEntriesDelayed):  # its term cannot be adopted while the disk is busy
            return message.request.term == self.term
        if isinstance(message, _RESPONSES):  # they repeat the term of this node's request, so they bring no news
            return message.term == self.term
        # A pre-vote names the term after the pre-candidate's own, which no node may enter because of it.
        term = message.term - 1 if isinstance(message, _PRE_VOTES) else message.term
        if term < self.term:
            if isinstance(message, (*_REQUESTS, messages.PreVote)):
                self.outbox.explain(Reason.STALE_TERM, sender, message)
                self.outbox.send_after_sync(sender, messages.StaleTermResponse(self.term))
            return False
        if isinstance(message, messages.RequestVote) and self.election.ignores_candidate(message):
            self.outbox.explain(Reason.IN_LEASE, sender, message)
            return False
        if term > self.term and isinstance(message, (*_REQUESTS, messages.StaleTermResponse)):
            if self.is_leader:
                is_transfer = self.replication.transferring_leadership
                cause = "leadership transfer" if is_transfer else "higher term"
                _log.info("stepping down as the leader: %s, node %s is at term %d", cause, sender, term)
                self.outbox.explain(Reason.HIGHER_TERM, sender, message)
            self.election.become_follower(term)
        return True

    def _handle_append_entries(self, leader: str, request: AppendEntries) -> None:
        if self.damage.log_incomplete and self.recovery.intercept(leader, request):
            self.outbox.explain(Reason.RECOVERING, leader, request)
        else:
            self.replication.handle_append_entries(leader, request)

    def _requires_cycle(self, message: Message | AppendEntriesDelayed) -> bool:
        """Return whether a message from ``SAFE_DURING_CYCLE`` that was just handled has left work for a cycle."""
        replication = self.replication
        if isinstance(message, AppendEntriesResponse):
            # Usually the first response completes the quorum, and the later ones change nothing.
            can_commit = self.is_leader and replication.quorum_index > replication.commit_index
            return can_commit or self.has_work or self.reads.has_pending or replication.transferring_leadership
        if isinstance(message, ReadIndex):
            return self.reads.has_pending or replication.commit_broadcast_at < inf
        return False

    def propose(self, proposal: Proposal) -> None:
        """Queue a proposal. The next cycle appends it to the log, or rejects it if this node is not the leader."""
        self.proposals.enqueue(proposal)

    def on_connection_change(self, peer: str, connected: bool) -> None:
        """Record that ``peer`` has connected or disconnected. If the leader has disconnected, shorten the election
        timeout and fail the reads that wait for it."""
        self.replication.on_connection_change(peer, connected)
        self._snapshot_sender.on_connection_change(peer, connected)
        if connected:
            if peer not in self.replication.progress:
                self._non_members.add(peer)
            return
        self._non_members.discard(peer)
        self.timeouts.forget_peer(peer)
        self.damage.forget_peer(peer)
        if peer == self.election.leader_id:
            self.election.on_leader_disconnected()
            self.reads.fail_forwarded()

    def send_heartbeats(self) -> None:
        """Send AppendEntries if this node leads. Safe while a cycle is waiting for the disk."""
        if self.is_leader and not self.log.must_sync_before_sending:
            self.replication.send_heartbeats(only_if_due=False)

    def discount_pause(self, seconds: float) -> None:
        """Extend the election and CheckQuorum deadlines by a time during which this process did not run, and so could
        not hear from other nodes."""
        self.election.deadline += seconds
        self._stalls.discount_pause(seconds)
        for progress in self.replication.progress.values():
            progress.last_contact = min(progress.last_contact + seconds, self.clock())

    def fail(self, error: Exception) -> None:
        """Fail all proposals, reads and a leadership transfer, because this node is stopping."""
        self.proposals.fail_all(error)
        self.reads.fail_all()
        self.leadership_transfer.abort(MembershipRefused(str(error)))

    # A cycle

    def begin_cycle(self) -> None:
        """On the leader, append the queued proposals and send entries, heartbeats and snapshots as needed. On other
        nodes, reject the proposals and forward the reads to the leader."""
        replication = self.replication
        self.leadership_transfer.advance()
        self._snapshot_receiver.discard_if_abandoned()
        if self.is_leader:
            appended = self.proposals.append_queued()
            if self._non_members and self.log.configuration.index <= replication.commit_index:
                peers, self._non_members = self._non_members, set()
                for peer in sorted(peers):
                    self._notify_removed(peer)
            started_read_round = self.reads.start_round()
            is_commit_due = replication.commit_broadcast_at <= self.clock()
            if appended or started_read_round or replication.needs_broadcast or is_commit_due:
                replication.broadcast()
            self._snapshot_sender.advance()
            self.reads.serve_unforwarded()
        else:
            self.proposals.reject_queued()
            self.reads.forward_to_leader()
            self.recovery.advance()
        self._handle_state_change()

    def take_blocking_tasks(self) -> list[Callable[[], object]]:
        """Return and clear the disk tasks that the caller must run on a thread before it calls ``commit``."""
        tasks, self._tasks.blocking = self._tasks.blocking, []
        return tasks

    def commit(self) -> list[Update]:
        """Send the messages that waited for the disk, advance the commit index, check the timers, and return the newly
        committed entries as updates for the state machine.

        The blocking tasks must be done, and the log must be durable unless ``Replication.followers_form_quorum``.
        """
        if self.log.is_durable:
            self._on_log_durable()
        if installed := self._snapshot_receiver.finish_chunk():
            self._on_snapshot_installed(installed.last_included_index, installed.last_included_term)
        if self.is_leader:
            self.replication.advance_commit_index()
            self.replication.check_quorum()
        else:
            self.election.tick(has_connections=bool(self.replication.connected))
        # Followers exchange nothing, so only unanswered pre-votes reveal that a connection between two is dead.
        awaited = self.election.other_voters if self.election.leader_id is None and self.election.is_voter else ()
        self._stalls.tick(filter(self.replication.connected.__contains__, awaited))
        committed = self.replication.take_committed()
        if self.is_leader:
            self.replication.send_heartbeats(only_if_due=True)
        self._handle_state_change()
        return to_updates(committed, self.proposals.mark_committed(committed))

    def finish_cycle(self, applied: Sequence[Update]) -> None:
        """Complete the proposals and reads that waited for the ``applied`` updates, and start compaction if it is
        due."""
        if applied:
            self._on_applied(applied)
        self._handle_state_change()
        self.reads.notify_applied()
        self.reads.complete_confirmed()
        self.replication.schedule_commit_broadcast()
        self._compaction.start_if_due()
        self.damage.send_reports(self.replication.connected, is_querying=self.recovery.is_querying)
        self.outbox.cycle_finished_at = self.clock()

    @property
    def has_work(self) -> bool:
        """Whether another cycle is needed immediately."""
        is_leader = self.is_leader
        return bool(
            self.log.dirty
            or (self.outbox and self.log.is_durable)
            or self._tasks.blocking
            or self.proposals.can_append
            or (is_leader and self.replication.needs_broadcast and self.replication.progress)
            or (self.reads.has_unforwarded and not is_leader and self.election.leader_id)
        )

    def next_deadline(self) -> float:
        """Return when a timer requires the next cycle, if no input arrives before."""
        if self.is_leader:
            interval = self.timeouts.heartbeat / 2 if self.replication.progress else 1.0
            return min(self.clock() + interval, self.replication.commit_broadcast_at)
        deadline = min(self.election.deadline, self._stalls.next_deadline)
        return min(max(deadline, self.clock()) + 0.001, self.damage.next_deadline())

    def _on_log_durable(self) -> None:
        """Record the duration of the last flush, and send the messages that waited for it."""
        flush = self.log.wal.last_flush
        if flush is not self._last_flush:
            self._last_flush = flush
            self.outbox.last_fsync_seconds = flush.sync_seconds
            # A slow local disk lengthens the election timeout, so that it is not mistaken for a dead leader.
            self.timeouts.record_round_trip(self.node_id, flush.sync_seconds)
        self.proposals.record_flush()
        self.outbox.release()

    def _on_applied(self, updates: Sequence[Update]) -> None:
        """Advance ``last_applied`` and complete this node's proposals. The listener is told which keys have changed,
        unless all entries were proposed here."""
        index = updates[-1].index
        for update in updates:
            if update.configuration is not None:
                self.log.mark_configuration_applied(update.configuration)
        own_proposals = self.proposals.take_applied(index)
        if any(update.restore for update in updates):
            self._listener.on_applied(index, None)
        elif len(own_proposals) < index - self.log.last_applied:
            self._listener.on_applied(index, {key for update in updates for key in update.rows})
        self.log.last_applied = index
        self.proposals.complete(own_proposals)

    def _on_snapshot_installed(self, index: int, term: int) -> None:
        """Continue from a snapshot that has replaced the state machine. The log is discarded unless it contains the
        snapshot's last entry (§7)."""
        if self.log.term_at(index) != term:
            self.log.reset(index, term, self._state_machine.configuration)
        self.log.mark_configuration_applied(self._state_machine.configuration)
        self.damage.on_snapshot_installed()
        self._compaction.on_snapshot_installed(index)
        self.replication.on_snapshot_installed(index)
        self.log.last_applied = index
        self._listener.on_applied(index, None)

    # Changes of role, leader and configuration

    def _on_elected(self) -> None:
        """Reset the followers' progress when ``Election.become_leader`` runs."""
        self.replication.start_leading()

    def _handle_state_change(self) -> None:
        """Update the other components and notify the listener if the configuration, the role or the leader has changed
        since the last call, or if a new leader has applied the first entry of its term."""
        if self.log.configuration is not self._configuration:
            self._configuration = self.log.configuration
            self.replication.load_configuration()
            self._non_members = self.replication.connected.difference(self.replication.progress)
            self._listener.on_configuration_change(self._configuration)
        is_leader, term = self.is_leader, self.term
        if is_leader != self._was_leader:
            self._was_leader = is_leader
            self.timeouts.reset(self.node_id)
            if not is_leader:
                self._on_leadership_lost()
        leader_and_term = self.election.leader_id, term
        if not is_leader and leader_and_term != self._leader_and_term:
            self.reads.fail_forwarded()
            self._listener.on_follower(term, self.leader)
        self._leader_and_term = leader_and_term
        if is_leader and not self._was_ready and self.log.term_at(self.log.last_applied) == term:
            self._was_ready = True
            if self._state_machine.staging_index:  # a previous leader began a restore, and can no longer finish it
                self.propose(Proposal(commands.DROP, lambda index, error: None))
            self._listener.on_leader_ready(term)

    def _on_leadership_lost(self) -> None:
        """Fail the pending proposals and reads, stop sending snapshots, and complete a leadership transfer."""
        self._was_ready = False
        self.replication.commit_broadcast_at = inf
        self.proposals.fail_pending("leadership was lost before the commit completed")
        self.reads.fail_pending()
        self._snapshot_sender.end_all_transfers()
        self.leadership_transfer.complete()

    # Removed nodes

    def _notify_removed(self, peer: str) -> None:
        """Send NodeRemoved to a non-member if this node's configuration is committed and current."""
        # NodeRemoved stops the receiver permanently, so an outdated node must never send it: a newer leader may have
        # added the receiver again. A leader rules that out as for a read, which also works after a failed leadership
        # transfer has cost it its lease. A follower relies on the lease that it has granted.
        if self.is_leader:
            self.reads.request(partial(self._send_node_removed, peer))
        elif self.election.leader_id is not None and self.clock() < self.election.leader_lease_expiry:
            self._send_node_removed(peer, self.replication.commit_index)

    def _send_node_removed(self, peer: str, commit_index: int | None) -> None:
        configuration = self.log.configuration
        if commit_index is not None and configuration.index <= commit_index and configuration.find(peer) is None:
            self.outbox.send_now(peer, messages.NodeRemoved(configuration.index))
        elif peer in self.replication.connected and configuration.find(peer) is None:
            self._non_members.add(peer)  # to try again

    def _handle_node_removed(self, sender: str, notice: messages.NodeRemoved) -> None:
        """Raise RemovedFromCluster, unless this node is new, has applied a later configuration, or follows a leader
        other than ``sender``."""
        # A node that has just been added may not have applied that change yet, and the sender may not know it either.
        # Such a node has no configuration at all, or is in contact with the leader.
        applied, index = self._state_machine.configuration, notice.configuration_index
        is_current = applied.servers and index >= applied.index and self.election.leader_id in (None, sender)
        if is_current and applied.accepts_removal_by(sender):
            raise RemovedFromCluster(index)
