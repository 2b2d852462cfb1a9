"""What clients want to have in the log, from the queue until it is applied and they get their answer."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from ....framework.errors import OutcomeUnknown
from ....framework.records import dataclass
from ....framework.storage import Batch
from ..interface import CommitTrace, Configuration, FollowerTrace, MembershipRefused, NotLeader
from ..log import commands
from ..log.wal import Entry
from .membership import Change

if TYPE_CHECKING:
    from .raft import Raft

_TRACES = 512
"""Number of commits for which a leader keeps the times of their stages."""


@dataclass(slots=True)
class Proposal:
    """``done``: called once, with the index and None, or with 0 and the error. ``term``: the only term in which it may
    be added to the log; 0: any. ``rows``: the contents of ``command`` if it is a batch."""

    command: bytes
    done: Callable[[int, Exception | None], None]
    queued: float = 0.0
    rows: Batch | None = None
    change: Change | None = None
    term: int = 0
    appended: float = 0.0
    write: float = 0.0
    fsync: float = -1.0  # -1: not on disk yet
    committed: float = 0.0

    def trace(self, index: int, applied: float, followers: dict[str, FollowerTrace]) -> CommitTrace:
        """``applied``: when it was applied."""
        fsync = max(self.fsync, 0.0)
        return CommitTrace(
            index=index,
            size=len(self.command),
            queue=self.appended - self.queued,
            write=self.write,
            fsync=fsync,
            quorum=max(self.committed - self.appended - self.write - fsync, 0.0),
            apply=applied - self.committed,
            total=applied - self.queued,
            followers=followers,
        )


class Proposals:
    """The proposals of one node. Only a leader adds them to its log."""

    def __init__(self, raft: Raft) -> None:
        self.traces: deque[CommitTrace] = deque(maxlen=_TRACES)
        self._raft = raft
        self._queue: deque[Proposal] = deque()
        self._written: list[Proposal] = []  # appended since the last flush
        self._pending: dict[int, Proposal] = {}  # by index, in the log and not applied yet

    def __len__(self) -> int:
        return len(self._pending) + len(self._queue)

    def add(self, proposal: Proposal) -> None:
        proposal.queued = proposal.queued or self._raft.now()
        self._queue.append(proposal)

    @property
    def queued(self) -> bool:
        """Whether any can be appended. During a handover, they wait."""
        return bool(self._queue) and not self._raft.replication.handing_over

    def append(self) -> bool:
        """Add them to the log of this leader. Returns whether there were any."""
        fresh = False
        while self.queued:
            fresh = self._append(self._queue.popleft()) or fresh
        return fresh

    def _append(self, proposal: Proposal) -> bool:
        raft = self._raft
        if proposal.change is not None:
            raft.send()  # a removed node receives nothing afterwards
            members = raft.log.members
            try:
                # Until a new leader has committed an entry of its own term, an earlier change that it does not know can
                # still win. Majorities of the two changes need not have a node in common.
                if not raft.replication.ready or members.index > raft.replication.commit:
                    raise MembershipRefused("the last change of the members is not finished: try again")
                servers = proposal.change(members)
            except MembershipRefused as error:
                proposal.done(0, error)
                return False
            if servers == members.servers:
                proposal.done(members.index, None)
                return False
            proposal.command = commands.configuration(Configuration(servers))
            # The removed node must not be the only one that has this entry: it could then neither become a candidate
            # nor vote for a node without it.
            raft.log.promising = True
        if proposal.term not in (0, raft.term):
            proposal.done(0, NotLeader(raft.leader))
            return False
        proposal.term, proposal.appended = raft.term, raft.now()
        self._pending[raft.replication.append(proposal.command)] = proposal
        self._written.append(proposal)
        return True

    def refuse(self) -> None:
        """This node does not lead."""
        if self._queue:
            self._drop_queue(NotLeader(self._raft.leader))

    def _drop_queue(self, error: Exception) -> None:
        while self._queue:
            self._queue.popleft().done(0, error)

    def on_disk(self) -> None:
        last = self._raft.log.wal.last
        for proposal in self._written:
            proposal.write, proposal.fsync = last.write, last.sync
        self._written.clear()

    def committed(self, entries: Iterable[Entry]) -> dict[int, Batch]:
        """These entries are committed. Returns the rows of those that were proposed here, by index."""
        now, known = self._raft.now(), {}
        for entry in entries:
            own = self._pending.get(entry.idx)
            if own is not None:
                own.committed = now
                if own.rows is not None and own.command is entry.command:
                    known[entry.idx] = own.rows
        return known

    def take_applied(self, index: int) -> list[tuple[int, Proposal]]:
        """The proposals that are applied now, as all entries up to ``index``."""
        applied = []
        while self._pending and (at := next(iter(self._pending))) <= index:
            applied.append((at, self._pending.pop(at)))
        return applied

    def answer(self, applied: Iterable[tuple[int, Proposal]]) -> None:
        raft, now = self._raft, self._raft.now()
        trips: dict[str, FollowerTrace] | None = None
        for at, proposal in applied:
            if raft.log.term(at) != proposal.term:
                proposal.done(0, OutcomeUnknown("leadership was lost meanwhile"))
                continue
            trips = trips or raft.replication.trips()
            self.traces.append(proposal.trace(at, now, trips))
            proposal.done(at, None)

    def lose(self, reason: str) -> None:
        """Entries in the log may or may not be committed by another leader."""
        pending, self._pending = self._pending, {}
        self._written.clear()
        for proposal in pending.values():
            proposal.done(0, OutcomeUnknown(reason))

    def fail(self, error: Exception) -> None:
        """This node stops."""
        self.lose(str(error))
        self._drop_queue(error)
