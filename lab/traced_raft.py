"""Subclasses of the Raft driver and node that record every change of a node's state. They follow the same rules as a
server's."""

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from math import ceil
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple, cast, override

from ..storage.raft.consensus.raft import AppendEntriesDelayed, Raft
from ..storage.raft.consensus.reasons import Reason
from ..storage.raft.driver import Driver
from ..storage.raft.interface import Role
from ..storage.raft.log.wal import Entry
from ..storage.raft.state_machine.base import Update
from ..storage.raft.transport.base import Transport
from ..storage.raft.transport.messages import AppendEntries, InstallSnapshot, Message
from .experiments.history import MIN_STALL_SECONDS
from .explanations import WORDINGS, explain, explain_recovery
from .trace import Record
from .units import duration


class _Timer(NamedTuple):
    """A running election timer, on the node's clock. ``basis`` is the reason for its fixed part, ``base``."""

    started_at: float
    deadline: float
    base: float
    basis: str


class TracedRaft(Raft):
    """Records a ``state`` trace row, with the fields of ``NodeState``, whenever an input has changed the node, and
    a ``decision`` row for each reason that it gives. A leader records a ``synced`` row when more of its log is durable.
    ``trace_clock`` dates the rows if the node's own clock drifts."""

    def __init__(
        self, *args: Any, record: Record, trace_clock: Callable[[], float] | None = None, **kwargs: Any
    ) -> None:
        super().__init__(*args, **kwargs)
        self._record = record
        self.trace_clock = trace_clock or self.clock
        self.outbox.explain = self._record_reason
        self._recorded: tuple[Any, ...] = ()
        self._term_starts: tuple[tuple[int, int], ...] = ()
        self._transfer_target = ""
        self._synced = (0, 0)
        self._view: object = None
        self._chunks: set[tuple[int, int, int]] = set()  # the term, the transfer and the offset of each one received
        self._timer = self._read_timer()
        self.must_time_out = False
        """Set this to make the election timeout elapse in the next cycle."""
        self.record_state("start")

    @override
    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        was_querying = self.recovery.is_querying
        entries = message.entries if isinstance(message, AppendEntries) and message.term >= self.term else []
        missing = [entry for entry in entries if self.log.term_at(entry.index) != entry.term]
        requires_cycle = super().step(sender, message)
        if entries:
            stored = (entry for entry in missing if self.log.term_at(entry.index) == entry.term)
            self._record_delivery(*(sum(len(entry.command) for entry in part) for part in (entries, stored)))
        elif isinstance(message, InstallSnapshot):
            position = message.term, message.transfer_id, message.offset
            self._record_delivery(
                len(message.data), len(message.data) * (position not in self._chunks), is_snapshot=True
            )
            self._chunks.add(position)
        if was_querying and not self.recovery.is_querying:
            self.record_decision("recover", explain_recovery(self))
        if isinstance(message, InstallSnapshot) and not message.offset and 0 < len(message.data) < message.size:
            chunk = f"the first of {ceil(message.size / len(message.data))} chunks of a snapshot from {sender}"
            self.record_decision("state", f"receives {chunk}, which it can install only if all of them arrive")
        self.record_state(type(message).__name__, sender)
        return requires_cycle

    @override
    def begin_cycle(self) -> None:
        super().begin_cycle()
        self.record_state("cycle")

    @override
    def commit(self) -> list[Update]:
        if not self.is_leader and 0 < self.election.deadline < self.clock():
            self._explain_timeout()
        if self.must_time_out:  # only now, because a heartbeat earlier in the cycle would reset the timer
            self.must_time_out, self.election.deadline = False, 0.0
        if self.is_leader and (synced := (self.term, self.log.durable_index)) > self._synced:
            self._synced = synced
            self._record(("synced", self.trace_clock(), *synced))
        updates = super().commit()
        self.record_state("cycle")
        return updates

    def _record_delivery(self, size: int, needed: int, *, is_snapshot: bool = False) -> None:
        self._record(("delivery", self.trace_clock(), self.node_id, size, needed, is_snapshot))

    def _read_timer(self) -> _Timer:
        return _Timer(self.clock(), self.election.deadline, self.timeouts.election, self.timeouts.election_basis)

    @override
    def discount_pause(self, seconds: float) -> None:
        super().discount_pause(seconds)
        self._timer = self._timer._replace(started_at=self._timer.started_at + seconds, deadline=self.election.deadline)

    @override
    def on_connection_change(self, peer: str, connected: bool) -> None:
        super().on_connection_change(peer, connected)
        if self.election.deadline < self._timer.deadline:
            basis = "the lease, because the leader's connection had closed"
            self._timer = _Timer(self._timer.started_at, self.election.deadline, self.timeouts.lease, basis)

    def _explain_timeout(self) -> None:
        started_at, deadline, base, basis = self._timer
        if self.election.is_voter:
            rest = "at random" + " and for its damaged state" * self.damage.state_damaged
            parts = f"{duration(base)} for {basis}, and {duration(max(deadline - started_at - base, 0))} {rest}"
            text = f"{self.node_id} timed out after {duration(deadline - started_at)}: {parts}"
            self._record(("timeout", self.trace_clock(), text))

    def _record_view(self) -> None:
        """Record a ``View`` if the election timer, the lease or the progress of a follower has changed."""
        deadline = self.election.deadline
        if deadline != self._timer.deadline:
            self._timer = self._read_timer()
        followers = {
            peer: (progress.state.value, progress.next_index, progress.match_index)
            for peer, progress in (self.replication.progress.items() if self.is_leader else ())
        }
        if (view := (deadline, followers, expiry := self._granted_lease_expiry())) != self._view:
            self._view, timer = view, None if self.is_leader else max(deadline - self.clock(), 0.0)
            self._record(("view", self.trace_clock(), self.node_id, timer, followers, max(expiry - self.clock(), 0.0)))

    def _granted_lease_expiry(self) -> float:
        """Return when the lease ends that a quorum has granted to this leader, even if a variant assumes more."""
        if not (self.is_leader and self.election.other_voters):
            return 0.0
        expiries = sorted(self.replication.progress[voter].lease_expiry for voter in self.election.other_voters)
        return min(expiries[len(expiries) // 2], self.replication.lease_expiry)

    @override
    def _on_log_durable(self) -> None:
        flush = self.log.wal.last_flush
        if flush is not self._last_flush and flush.sync_seconds > MIN_STALL_SECONDS and not self.election.leader_id:
            wait = f"has waited {duration(flush.sync_seconds)} for an fsync, which has held back its messages"
            self.record_decision("vote", f"{wait}: its term and vote must be on disk first", "waited for a slow fsync")
        super()._on_log_durable()

    def force_compaction(self) -> None:
        self._compaction.is_forced = True

    def _record_reason(self, reason: Reason, peer: str = "", message: Message | None = None) -> None:
        if reason is Reason.NOT_A_VOTER and not self.log.configuration.servers:
            return  # it only waits for its ``add`` statement
        if reason is Reason.TRANSFER_STARTED:
            self._transfer_target = peer
        rule, _, summary = WORDINGS[reason]
        request = () if message is None else (type(message).__name__, getattr(message, "term", 0))
        self.record_decision(rule, explain(self, reason, peer, message), summary, peer, *request)

    def record_decision(self, rule: str, sentence: str, *details: object) -> None:
        """Record a ``Decision``. ``sentence`` follows the node's name, and ``details`` are the optional fields."""
        self._record(("decision", self.trace_clock(), self.node_id, rule, f"{self.node_id} {sentence}", *details))

    def record_state(self, cause: str, peer: str = "", role: str = "") -> None:
        """Record the node's state if it has changed. ``role`` replaces the role of a node that has stopped."""
        self._record_view()
        log = self.log
        target = self._transfer_target if self.is_leader and self.replication.transferring_leadership else ""
        state = (
            role or self._role_name(),
            self.term,
            self.election.leader_id or "",
            log.voted_for or "",
            log.last_index,
            self.replication.commit_index,
            self._log_terms(),
            self.damage.log_incomplete,
            log.configuration,
            target,
        )
        if state != self._recorded:
            self._recorded, configuration = state, log.configuration
            voters = [server.id for server in configuration.servers if server.voter]
            learners = [server.id for server in configuration.servers if not server.voter]
            members = voters, learners, configuration.index
            self._record(("state", self.trace_clock(), self.node_id, *state[:-2], *members, cause, peer, target))

    def _role_name(self) -> str:
        """Return the node's role. A follower that is no voter in its own configuration is a learner or a non-member."""
        if self.role is not Role.FOLLOWER or self.election.is_voter:
            return self.role.value
        return "learner" if self.log.configuration.find(self.node_id) else "non-member"

    def _log_terms(self) -> tuple[tuple[int, int], ...]:
        """Return the first index and the number of each term in the log."""
        log, starts = self.log, self._term_starts
        # By the Log Matching Property, two logs whose last entries have the same term differ only in their length.
        if not starts or (starts[0][0], starts[-1][1]) != (log.first_index, log.last_term):
            self._term_starts = _find_term_starts(log.entries)
        return self._term_starts


def _find_term_starts(entries: list[Entry]) -> tuple[tuple[int, int], ...]:
    starts, position = [], 0
    while position < len(entries):
        entry = entries[position]
        starts.append((entry.index, entry.term))
        position = bisect_right(entries, entry.term, lo=position, key=attrgetter("term"))
    return tuple(starts)


class TracedDriver(Driver):
    """A ``Driver`` that runs ``raft_class``, and records why the node has stopped."""

    def __init__(
        self,
        node_id: str,
        path: Path,
        transport: Transport,
        record: Record,
        clock: Callable[[], float],
        raft_class: type[TracedRaft] = TracedRaft,
        trace_clock: Callable[[], float] | None = None,
        **options: Any,
    ) -> None:
        create_raft = partial(raft_class, record=record, trace_clock=trace_clock)
        super().__init__(node_id, path, transport, clock=clock, create_raft=create_raft, **options)
        self._record = record

    @property
    def raft(self) -> TracedRaft:
        return cast("TracedRaft", self._raft)

    @property
    def is_flushing(self) -> bool:
        return self._supervisor.node_loop is not None and self.raft.log.flush_in_progress

    def wake(self) -> None:
        """Request a cycle, if the node is open."""
        if self._supervisor.node_loop is not None:
            self._supervisor.node_loop.wake()

    def force_election_timeout(self) -> None:
        """Make the election timeout elapse now. This has no effect on a leader."""
        self.raft.must_time_out = not self._raft.is_leader
        self.wake()

    def start_transfer(self, target: str) -> None:
        """Start a leadership transfer, or record why that is impossible. The node explains a later failure itself."""
        errors: list[Exception | None] = []
        self.raft.leadership_transfer.start(target, errors.append)
        if errors:
            self.raft.record_decision("take over", f"rejects the transfer because {errors[0]}")
        self.wake()

    @override
    async def _wait_for_quorum_without(self, node_id: str) -> None:
        started = self._clock()
        await super()._wait_for_quorum_without(node_id)
        if (seconds := self._clock() - started) > MIN_STALL_SECONDS:
            delay = f"has postponed the removal of {node_id} for {duration(seconds)}"
            self.raft.record_decision("membership", f"{delay} because no quorum of the remaining voters responded")

    @override
    def _on_failure(self, reason: str) -> None:
        super()._on_failure(reason)
        self.raft.record_state("stop", role="removed" if self._supervisor.removed else "halted")
        if not self._supervisor.removed:
            self._record(("failed", self.raft.trace_clock(), self._node_id, reason))
