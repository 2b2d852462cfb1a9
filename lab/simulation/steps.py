"""The terms in which ``rules`` describes Raft: a node's state, one step, and what its messages have told it so far."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple, override

from ...storage.raft.interface import Configuration, Role
from ...storage.raft.log.commands import EntryKind, decode_configuration
from ...storage.raft.log.wal import Entry
from ...storage.raft.transport import messages
from ...storage.raft.transport.messages import AppendEntries, InstallSnapshot, Message

FOLLOWER, CANDIDATE, LEADER = Role.FOLLOWER, Role.CANDIDATE, Role.LEADER


class Position(NamedTuple):
    """Identifies an entry. Of two logs, the one with the greater last position is more up-to-date (§5.4.1)."""

    term: int
    index: int  # type: ignore[assignment]  # shadows tuple.index

    @override
    def __str__(self) -> str:
        return f"entry {self.index} of term {self.term}"


def candidate_log(request: messages.RequestVote | messages.PreVote) -> Position:
    return Position(request.last_log_term, request.last_log_index)


def voters_of(configuration: Configuration) -> frozenset[str]:
    return frozenset(server.id for server in configuration.servers if server.voter)


def configurations_in(entries: Sequence[Entry]) -> list[Configuration]:
    changes = (entry for entry in entries if entry.command[0] == EntryKind.CONFIGURATION)
    return [decode_configuration(entry.command, entry.index) for entry in changes]


class Log:
    """An immutable copy of a log. Its first entry is committed, and stands for all earlier ones. ``configuration`` is
    the latest one in the log, or else that of the snapshot."""

    def __init__(self, entries: Sequence[Entry], configuration: Configuration) -> None:
        self.entries = tuple(entries)
        self.first, self.last = entries[0].index, entries[-1].index
        self.end = Position(entries[-1].term, self.last)
        self.configuration, self.voters = configuration, voters_of(configuration)

    def term_at(self, index: int) -> int | None:
        return self.entries[index - self.first].term if self.first <= index <= self.last else None

    def has(self, term: int, index: int) -> bool:
        """Return whether the log contains this entry, or has compacted its index."""
        return index < self.first or self.term_at(index) == term

    def between(self, first: int, last: int) -> tuple[Entry, ...]:
        return self.entries[max(first - self.first, 0) : max(last + 1 - self.first, 0)]

    def is_majority(self, nodes: Collection[str]) -> bool:
        return 2 * len(self.voters.intersection(nodes)) > len(self.voters)


class RaftState(NamedTuple):
    """The state of Figure 2. The ``stored`` fields say what would survive a power cut, according to the disk itself."""

    role: Role
    term: int
    vote: str | None
    log: Log
    commit: int
    applied: int
    match: Mapping[str, int]
    voters: frozenset[str]  # those from which the node computes its quorums
    stored_term: int
    stored_vote: str | None
    stored_index: int
    stored_snapshot: int
    lease_expiry: float  # until then, it intends to reject candidates
    min_candidate_log: tuple[int, int]  # while it recovers, it intends to vote for no shorter log
    is_recovering: bool  # it knows that it has lost its log
    is_damaged: bool  # it knows that its state machine needs a repair


class Read(NamedTuple):
    """A read that arrived at ``began``, when the commit index was ``commit``, and may be served at ``index``."""

    began: float
    commit: int
    index: int  # type: ignore[assignment]  # shadows tuple.index


class Extensions(NamedTuple):
    """The optional parts of Raft that a cluster uses. ``lease_seconds`` is 0 without leases."""

    pre_vote: bool
    lease_seconds: float


@dataclass(slots=True)
class Heard:
    """What the messages of one term have told a node."""

    votes: set[str] = field(default_factory=set)
    acknowledged: dict[str, int] = field(default_factory=dict)  # the highest index, by follower
    confirmed: dict[str, float] = field(default_factory=dict)  # when the latest request with a response was sent
    sent_timeout_now_at: float = inf
    matched: int = 0  # a follower's log is known to equal the leader's up to this index
    request_sent_at: float = -inf  # of the latest AppendEntries, on the leader's clock
    received_timeout_now: bool = False


@dataclass(slots=True)
class Memory:
    """What a process may rely on, because it has sent or received it. The rules trust this, and not the node."""

    terms: defaultdict[int, Heard] = field(default_factory=lambda: defaultdict(Heard))
    highest_term: int = 0
    commit: int = 0  # the highest entry of its log that a leader has reported as committed
    pre_votes: set[str] = field(default_factory=set)
    snapshots: dict[tuple[str, int, int], tuple[Position, int]] = field(default_factory=dict)
    """The last entry and the size, by peer, term and transfer."""
    requested_at: dict[int, float] = field(default_factory=dict)  # by the ID of a ReadIndex or RecoveryRequest
    reports: dict[int, dict[str, messages.RecoveryResponse]] = field(default_factory=dict)  # by request ID and peer
    recovery_rounds: dict[int, int] = field(default_factory=dict)
    """The highest reported term, for each RecoveryRequest to which all other voters have responded."""
    was_timed_out: bool = False  # by a ``timeout`` statement, since it last responded to a leader
    # These outlast the process.
    lease_term: int = 0
    lease_granted_at: float = -inf
    committed_before_loss: Position | None = None  # the cluster's last committed entry when this node lost its log

    def after_restart(self) -> Memory:
        return Memory(
            lease_term=self.lease_term,
            lease_granted_at=self.lease_granted_at,
            committed_before_loss=self.committed_before_loss,
        )

    def record_input(self, step: Step) -> None:
        message, sender, log = step.received, step.sender, step.after.log
        if step.installed:
            self.commit = max(self.commit, step.installed.index)
        match message:
            case messages.PreVote():
                self.highest_term = max(self.highest_term, message.term - 1)
            case messages.PreVoteResponse():
                if message.granted and message.term == step.after.term + 1:
                    self.pre_votes.add(sender)
            case messages.RecoveryResponse():
                self.highest_term = max(self.highest_term, message.term)
                if message.request_id in self.requested_at:
                    self._record_report(step.node, sender, message)
            case _ if term := getattr(message, "term", 0):
                self.highest_term = max(self.highest_term, term)
                if term == step.after.term:
                    self._record_current(step, self.terms[term])
        if log.configuration is not step.before.log.configuration:  # a removed node may return with an empty disk
            heard = step.heard
            heard.acknowledged = {peer: n for peer, n in heard.acknowledged.items() if log.configuration.find(peer)}

    def _record_current(self, step: Step, heard: Heard) -> None:
        """Record a message of the node's current term."""
        message, sender, log = step.received, step.sender, step.after.log
        match message:
            case AppendEntries():
                heard.request_sent_at = max(heard.request_sent_at, abs(message.sent_at))
                previous = Position(message.prev_log_term, message.prev_log_index)
                last = Position(message.entries[-1].term, message.entries[-1].index) if message.entries else previous
                if step.before.log.has(*previous) and log.has(*last):
                    heard.matched = max(heard.matched, last.index)
                self.commit = max(self.commit, min(message.leader_commit, heard.matched))
            case messages.AppendEntriesResponse():
                heard.confirmed[sender] = max(heard.confirmed.get(sender, -inf), abs(message.sent_at))
                if message.success:
                    heard.acknowledged[sender] = max(heard.acknowledged.get(sender, 0), message.next_index - 1)
            case messages.RequestVoteResponse():
                heard.votes.add(sender)
            case messages.TimeoutNow():
                heard.received_timeout_now = True
            case InstallSnapshot():
                last = self._record_snapshot(sender, message)
                if log.has(*last):
                    self.commit = max(self.commit, last.index)
            case messages.InstallSnapshotResponse():
                if completed := self.completed_snapshot(sender, message):
                    heard.acknowledged[sender] = max(heard.acknowledged.get(sender, 0), completed.index)

    def _record_report(self, node: str, sender: str, response: messages.RecoveryResponse) -> None:
        reports = self.reports.setdefault(response.request_id, {})
        reports[sender] = response  # a request is repeated, and the configuration may have changed
        intact = {peer: report for peer, report in reports.items() if not report.log_incomplete}
        for report in intact.values():  # the node's own configuration is lost, so it may use any of theirs
            others = voters_of(decode_configuration(report.configuration, 0)) - {node}
            if others <= reports.keys():
                term = max((intact[voter].term for voter in others & intact.keys()), default=0)
                self.recovery_rounds.setdefault(response.request_id, term)

    def record_output(self, step: Step) -> None:
        if step.starts_election:  # the rules have allowed it, so no leader relies on this node any longer
            self.lease_granted_at = -inf
        for peer, message in step.sent:
            match message:
                case messages.AppendEntriesResponse():
                    self.lease_term, self.lease_granted_at, self.was_timed_out = message.term, step.now, False
                case messages.PreVote() | messages.RequestVote():
                    self.pre_votes.clear()
                case messages.TimeoutNow():
                    step.heard.sent_timeout_now_at = min(step.heard.sent_timeout_now_at, step.now)
                case InstallSnapshot():
                    self._record_snapshot(peer, message)
                case messages.ReadIndex() | messages.RecoveryRequest():
                    self.requested_at.setdefault(message.request_id, step.now)  # a response may be to the first use

    def _record_snapshot(self, peer: str, request: InstallSnapshot) -> Position:
        last = Position(request.last_included_term, request.last_included_index)
        self.snapshots[peer, request.term, request.transfer_id] = last, request.size
        return last

    def completed_snapshot(self, peer: str, response: messages.InstallSnapshotResponse) -> Position | None:
        """Return the last entry of the snapshot that ``response`` acknowledges, if it acknowledges all of it."""
        last, size = self.snapshots.get((peer, response.term, response.transfer_id), (None, 0))
        return last if response.next_offset >= size else None


@dataclass(slots=True)
class Step:
    """One step of ``node``, at the time ``now`` on its own clock.

    ``sent`` are the messages that the step has produced, with their receivers. They may wait for the disk, so
    ``transmitted`` are those that have actually left the node during this step.
    """

    node: str
    now: float
    before: RaftState
    after: RaftState
    memory: Memory
    extensions: Extensions
    sender: str = ""
    received: Message | None = None
    is_postponed: bool = False  # the node only notes ``received``, and handles it when its disk is ready
    sent: list[tuple[str, Message]] = field(default_factory=list)
    transmitted: list[tuple[str, Message]] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    installed: Position | None = None  # the last entry of a snapshot that has replaced the state machine
    stops: bool = False  # because it takes itself for removed
    has_torn_write: bool = False  # after a restart, its disk still has records beyond the end of its log

    # ``finish`` derives the remaining fields.
    heard: Heard = field(init=False)  # in the current term
    leads: bool = False  # it was the leader of its current term at some point of the step
    starts_election: bool = False
    new_vote: str | None = None  # the candidate for which it has voted in this step
    changes_log: bool = False  # in another way than by compaction
    sent_types: Collection[type] = ()

    def finish(self, after: RaftState) -> None:
        before, self.after, self.heard = self.before, after, self.memory.terms[after.term]
        self.leads = after.role is LEADER or (before.role is LEADER and before.term == after.term)
        self.starts_election = after.term > before.term and after.role is not FOLLOWER
        self.new_vote = after.vote if (after.term, after.vote) != (before.term, before.vote) else None
        old, new = before.log, after.log
        self.changes_log = new is not old and new.entries != old.between(new.first, old.last)
        self.sent_types = {type(message) for _, message in self.sent}

    @property
    def in_lease(self) -> bool:
        """Whether a leader may still rely on this node to elect no other."""
        seconds = self.extensions.lease_seconds
        return bool(seconds) and (self.before.role is LEADER or self.now < self.memory.lease_granted_at + seconds)

    def sends[Sent: Message](self, kind: type[Sent]) -> Sequence[tuple[str, Sent]]:
        if kind not in self.sent_types:
            return ()
        return [(peer, message) for peer, message in self.sent if isinstance(message, kind)]


_Check = Callable[[Step], str | None]


class Rule(NamedTuple):
    section: str
    text: str
    check: _Check


class RuleList(list[Rule]):
    def __init__(self) -> None:
        self.on_output: list[Rule] = []
        """The rules about ``Step.transmitted`` and ``Step.reads``. Many steps do nothing else, and need only these."""

    def register(self, section: str, text: str, *, on_output: bool = False) -> Callable[[_Check], None]:
        def add(check: _Check) -> None:
            self.append(Rule(section, text, check))
            if on_output:
                self.on_output.append(self[-1])

        return add
