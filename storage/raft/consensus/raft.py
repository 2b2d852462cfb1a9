"""Raft for one node, without I/O.

The caller provides messages and time, writes the log to disk when told to, and applies the steps that it gets. A round
is::

    raft.receive(...), raft.propose(...)         # as they come
    raft.advance()                               # appends, and sends to followers what they need
    log.flushing()(), raft.take_work()           # off the event loop, while followers do the same
    steps = raft.settle()                        # promises leave; what a majority has is committed
    machine.apply(steps)
    raft.finish(steps)                           # and answered
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import inf

from ..interface import Configuration, Listener, MembershipRefused, Role, Server
from ..log import commands
from ..log.raft_log import Log
from ..state_machine.base import Machine, Step, steps
from ..transport.messages import Message
from .compaction import TAIL, Compaction
from .election import Election
from .install_snapshot import Transfers
from .leadership_transfer import Handover
from .outbox import Outbox
from .proposals import Proposal, Proposals
from .pysyncobj_adapter import Rules
from .read_index import Reads
from .replication import Replication
from .timeouts import Timeouts

OF_READS = frozenset({"read_index", "read_answer"})
"""Messages that do not concern the log."""
_TELL = 0.002
"""Seconds to wait before the other nodes are informed of a commit in a separate message. Usually the next entries are
sent by then, and the waiting client is answered sooner."""

Background = Callable[[Callable[[], object], Callable[[object], None]], None]


class Removed(Exception):
    """This node has been removed from the cluster, from the entry ``index`` on."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


class Raft:
    """One node. Must not be used from two threads at once."""

    def __init__(
        self,
        node: str,
        log: Log,
        machine: Machine,
        listener: Listener,
        *,
        deliver: Callable[[str, Message], None],
        room: Callable[[str], bool],
        background: Background,
        copying: Background | None = None,
        clock: Callable[[], float],
        chance: Callable[[], float],
        timeouts: Timeouts,
        tail: int = TAIL,
    ) -> None:
        """``deliver``: sends a message. ``room``: whether more can be sent to a node immediately. ``background``: runs
        the first function on a thread, in parallel to everything else, and then the second one on the event loop with
        the result, but never before this call has returned. ``copying``: the same, for functions that take long.
        ``clock``: seconds. ``chance``: random numbers from 0 to 1."""
        self.node = node
        self.log = log
        self.machine = machine
        self.timeouts = timeouts
        self.listener = listener
        self.work: list[Callable[[], object]] = []  # runs on a thread, before ``settle``
        self.background = background
        self.copying = copying or background
        self.now = clock
        self.applied = machine.index
        """The last entry that the machine has applied and the listener knows about. The machine itself may be further,
        on another thread."""
        self._rules = rules = Rules(node, log, self._send_for_rules, self._change_role)
        self.outbox = Outbox(log, deliver)
        self.election = Election(node, log, rules, self.outbox, timeouts, clock, chance)
        self.replication = Replication(node, log, rules, self.election, self.outbox, timeouts, room, clock)
        self.proposals = Proposals(self)
        self.reads = Reads(self, chance)
        self.transfers = Transfers(self)
        self.handover = Handover(self)
        self._compaction = Compaction(self, tail)
        self._flushed = log.wal.last
        self._members: Configuration | None = None
        self._strangers: set[str] = set()  # connected nodes that are not members and have not been told so
        self._leader: tuple[str | None, int] = (None, 0)
        self._was_leader = self._was_ready = False
        self._told, self._tell = 0, inf  # the commit index in the last appends, and when to send a later one
        self._receivers: Mapping[str, Callable[[str, Message], object]] = {
            # The three calls of the paper, and their answers.
            "request_vote": self.election.request_vote,
            "response_vote": self.election.response_vote,
            "append_entries": self.replication.append_entries,
            "next_node_idx": self.replication.answered,
            "snapshot": self.transfers.install,
            "snapshot_ack": self.transfers.answered,
            # What goes beyond the paper.
            "ask_vote": self._ask_vote,
            "would_vote": self.election.would_vote,
            "newer_term": self.election.newer_term,
            "timeout_now": self.election.timeout_now,
            "confirmed": self.replication.confirm,
            "read_index": self.receive_read,
            "read_answer": self.receive_read,
            "removed": self._removed,
        }
        self._look()
        if self.election.votes and not self.election.voters:
            self.election.deadline = 0.0  # there is no other voter to wait for

    @property
    def term(self) -> int:
        return self._rules.term

    @property
    def role(self) -> Role:
        return self._rules.role

    @property
    def is_leader(self) -> bool:
        return self._rules.role is Role.LEADER

    @property
    def leader(self) -> Server | None:
        """The last known leader."""
        node = self.election.leader_id
        return None if node is None else self.log.members.find(node) or Server(node, "")

    # What PySyncObj decides

    def _change_role(self, role: Role) -> None:
        self.election.leader_id = self.node if role is Role.LEADER else None
        if role is Role.LEADER:
            self.replication.lead()

    def _send_for_rules(self, node: str, message: Message) -> None:
        (self.replication if message["type"] == "next_node_idx" else self.election).complete(message)
        self.outbox.send(node, message)

    # What comes from outside

    def propose(self, proposal: Proposal) -> None:
        self.proposals.add(proposal)

    def receive(self, node: str, message: Message) -> None:
        """Every message of another node arrives here. Raises Diverged and Removed."""
        led = self.is_leader
        self._receivers[message["type"]](node, message)
        if self.is_leader and not led:
            self.replication.send()  # so that nobody else starts an election
        self._look()

    def receive_read(self, node: str, message: Message) -> bool:
        """Handle a message of one of the types in ``OF_READS``. Returns whether another round is needed. This can be
        called while a round is in progress, because reads must not wait for a disk that is writing."""
        late = message["type"] == "read_index" and self._tell < inf
        if late:
            self._tell = 0.0  # that node is waiting for the commit
        return self.reads.receive(node, message) or late

    def receive_answer(self, node: str, message: Message) -> bool:
        """Handle a follower's answer to an append. Returns whether another round is needed. This can be called while a
        round is in progress. Often the first answer is enough to commit, and then the others need no round."""
        self.receive(node, message)
        replication = self.replication
        more = self.is_leader and replication.agreed > replication.commit
        return more or self.busy or self.reads.waiting or replication.handing_over

    def _ask_vote(self, node: str, message: Message) -> None:
        self.election.ask_vote(node, message)
        if node not in self.replication.followers:
            self._turn_away(node)

    def _removed(self, node: str, message: Message) -> None:
        members, index = self.machine.members, message["index"]
        # A new node whose log has not reached this entry yet would hear from a leader.
        if members.servers and index >= members.index and self.election.leader_id in (None, node):
            raise Removed(index)

    def beat(self) -> None:
        """If this node leads, tell the others. This can be called while a round is in progress."""
        if self.is_leader and not self.log.promising:
            self.replication.send()

    def slept(self, seconds: float) -> None:
        """This process did not run for some time, which does not count as silence of the others."""
        self.election.deadline += seconds
        for follower in self.replication.followers.values():
            follower.heard = min(follower.heard + seconds, self.now())

    def connected(self, node: str, is_there: bool) -> None:
        self.replication.connect(node, is_there)
        if is_there:
            if node not in self.replication.followers:
                self._strangers.add(node)
            return
        self._strangers.discard(node)
        self.timeouts.forget(node)
        self.transfers.gone(node)
        if node == self.election.leader_id:
            self.election.lost_leader()
            self.reads.forget_leader()

    # A round

    def advance(self) -> None:
        """Append what was proposed, and send what is new."""
        self.handover.advance()
        if self.is_leader:
            fresh = self.proposals.append()
            beat = self.reads.begin()
            if fresh or beat or self.replication.more or self._tell <= self.now():
                self.send()
            self.transfers.begin()
            if self._strangers:
                self._strangers = {node for node in sorted(self._strangers) if not self._turn_away(node)}
            self.reads.take_wanting()
        else:
            self.proposals.refuse()
            self.reads.ask_leader()
        self._look()

    def take_work(self) -> list[Callable[[], object]]:
        """The work that has to be done on a thread, before ``settle``."""
        work, self.work = self.work, []
        return work

    def settle(self) -> list[Step]:
        """Called when ``work`` is done, and all appended entries are on this node's disk, or at least on those of a
        majority (``Replication.others_suffice``). Returns the steps to apply."""
        if self.log.written:
            self._on_disk()
        self.transfers.settle()
        if self.is_leader:
            self.replication.advance()
        else:
            self.election.tick(connected=bool(self.replication.connected))
        committed = self.replication.take_committed()
        if self.is_leader:
            self.replication.beat()
        self._look()
        return steps(committed, self.proposals.committed(committed))

    def _on_disk(self) -> None:
        last = self.log.wal.last
        if last is not self._flushed:
            self._flushed = last
            self.outbox.fsynced = last.sync
            self.timeouts.observe(self.node, last.sync)  # so that a slow disk is not mistaken for a dead leader
        self.proposals.on_disk()
        self.outbox.release()

    def finish(self, done: Sequence[Step]) -> None:
        """Called when the steps in ``done`` are applied."""
        if done:
            self._finish(done)
        self._look()
        self.reads.applied()
        self.reads.finish()
        if self._told < self.replication.commit and self._tell == inf and self.is_leader and self.replication.followers:
            self._tell = self.now() + _TELL
        self._compaction.begin()

    def _finish(self, done: Sequence[Step]) -> None:
        """Answer the proposals, and inform the listener about the changes of other nodes."""
        index = done[-1].index
        for step in done:
            if step.members is not None:
                self.log.committed(step.members)
        own = self.proposals.take_applied(index)
        if any(step.restore for step in done):
            self.listener.applied(index, None)
        elif len(own) < index - self.applied:
            self.listener.applied(index, {key for step in done for key in step.rows})
        self.applied = index
        self.proposals.answer(own)

    @property
    def busy(self) -> bool:
        """Whether another round is needed immediately."""
        leads = self.is_leader
        return bool(
            self.log.dirty
            or (self.outbox and self.log.written)
            or self.work
            or self.proposals.queued
            or (leads and self.replication.more and self.replication.followers)
            or (self.reads.wanting and not leads and self.election.leader_id)
        )

    def due(self) -> float:
        """The time of the next round if nothing happens before."""
        if self.is_leader:
            return min(self.now() + (self.timeouts.heartbeat / 2 if self.replication.followers else 1.0), self._tell)
        return max(self.election.deadline, self.now()) + 0.001

    def fail(self, error: Exception) -> None:
        """The node stops: fail everything that waits for an answer."""
        self.proposals.fail(error)
        self.reads.fail()
        self.handover.fail(MembershipRefused(str(error)))

    # Inside

    def send(self) -> None:
        """Send all members the entries that they lack, and the commit index."""
        self._told, self._tell, self.replication.more = self.replication.commit, inf, False
        self.replication.send()

    def _look(self) -> None:
        """Detect changes and react to them."""
        if self.log.members is not self._members:
            self._members = self.log.members
            self.replication.configure()
            self._strangers = self.replication.connected.difference(self.replication.followers)
            self.listener.configured(self._members)
        leads, leader = self.is_leader, (self.election.leader_id, self.term)
        if leads != self._was_leader:
            self.timeouts.begin(self.node)
            if not leads:
                self._was_ready = False
                self._lose()
        self._was_leader = leads
        if not leads and leader != self._leader:
            self.reads.forget_leader()
            self.listener.following(self.term, self.leader)
        self._leader = leader
        if leads and not self._was_ready and self.log.term(self.applied) == self.term:
            self._was_ready = True
            if self.machine.staging:
                self.propose(Proposal(commands.DROP, lambda index, error: None))  # its leader leads no longer
            self.listener.leading(self.term)

    def _lose(self) -> None:
        """The leadership was lost."""
        self._tell = inf
        self.proposals.lose("leadership was lost meanwhile")
        self.reads.lose()
        self.transfers.stop()
        self.handover.lost()

    def _turn_away(self, node: str) -> bool:
        """Tell a node that it is no longer a member. Returns whether this is certain enough."""
        members, now = self.log.members, self.now()
        follows = self.election.leader_id is not None and now < self.election.promised
        nobody_else_leads = now < self.replication.lease if self.is_leader else follows
        certain = members.index <= self.replication.commit and nobody_else_leads
        if certain:
            self.outbox.deliver(node, {"type": "removed", "index": members.index})
        return certain

    def installed(self, index: int, term: int) -> None:
        """The machine has installed the state of ``index`` from another node."""
        log, machine = self.log, self.machine
        if log.term(index) != term:
            log.begin(index, term, machine.members)
        self.replication.installed(index)
        self.applied = index
        self.listener.applied(index, None)
