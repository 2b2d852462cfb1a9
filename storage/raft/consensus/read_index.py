"""Current reads, which see everything that any node has acknowledged before: ReadIndex, section 6.4 of the Raft
dissertation.

A leader knows an index that is high enough, as soon as a round of heartbeats has confirmed that it still leads. One
round serves all waiting reads. While it has a lease, no round is needed. Other nodes ask the leader for the index. Then
a read waits until that index is applied on its own node.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from ....framework.records import dataclass
from ..transport.messages import Message

if TYPE_CHECKING:
    from .raft import Raft

Answer = Callable[[int | None], None]
"""Called with the index. None: this node does not know it, ask again."""


@dataclass(slots=True)
class _Read:
    """On the leader. ``round``: the round of appends that a majority must answer; None: not sent yet."""

    answer: Answer
    term: int = 0
    index: int = 0
    round: int | None = None


class Reads:
    """The waiting reads of one node."""

    def __init__(self, raft: Raft, chance: Callable[[], float]) -> None:
        self._raft = raft
        self._waiting: list[_Read] = []  # on the leader
        self._wanting: list[Answer] = []  # on another node, until it knows a leader
        self._asked: dict[int, list[Answer]] = {}  # on another node, until the leader answers
        self._asks = int(chance() * 2**52)  # no number from before a restart, whose answer may still come
        self._unapplied: dict[Answer, int] = {}

    @property
    def wanting(self) -> bool:
        """Whether there are reads for which the leader has to be asked."""
        return bool(self._wanting)

    @property
    def waiting(self) -> bool:
        """Whether there are reads that this leader has not answered yet."""
        return bool(self._waiting)

    @property
    def current(self) -> bool:
        """Whether the state applied here includes everything that any node has acknowledged."""
        return self._certain and self._raft.replication.commit <= self._raft.applied

    @property
    def _certain(self) -> bool:
        """Whether this node leads, and nobody else can."""
        replication = self._raft.replication
        return replication.ready and self._raft.now() < replication.lease

    def ask(self, answer: Answer) -> bool:
        """Find a current index, on any node. It need not be applied here yet. Returns whether this needs another round.
        Can be called at any time."""
        if self._raft.is_leader:
            return self._ask_self(answer)
        self._wanting.append(answer)
        self.ask_leader()
        return self.wanting

    def _ask_self(self, answer: Answer) -> bool:
        commit = self._raft.replication.commit
        if not self._raft.is_leader:
            answer(None)
        elif not self._certain:
            self._waiting.append(_Read(answer))
            return True
        elif commit <= self._raft.applied:
            answer(commit)
        else:
            self._waiting.append(_Read(answer, self._raft.term, commit, 0))  # the index is still being applied
        return False

    # On a leader

    def begin(self) -> bool:
        """Start a round of heartbeats for the waiting reads. Returns whether it has to be sent."""
        replication = self._raft.replication
        fresh = [read for read in self._waiting if read.round is None]
        if not fresh or not replication.ready:
            return False
        replication.round += 1
        for read in fresh:
            read.term, read.index, read.round = self._raft.term, replication.commit, replication.round
        return True

    def take_wanting(self) -> None:
        """This node has become the leader, so it need not ask another."""
        wanting, self._wanting = self._wanting, []
        for answer in wanting:
            self._ask_self(answer)

    def finish(self) -> None:
        """Answer all reads that can be answered."""
        if not self._waiting:
            return
        if not self._raft.is_leader:
            self.lose()
            return
        confirmed, applied = self._raft.replication.confirmed, self._raft.applied
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            if read.round is not None and read.term != self._raft.term:
                read.answer(None)
            elif read.round is not None and read.round <= confirmed and read.index <= applied:
                read.answer(read.index)
            else:
                self._waiting.append(read)

    def lose(self) -> None:
        """This node does not lead any more."""
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            read.answer(None)

    # On other nodes

    def ask_leader(self) -> None:
        leader = self._raft.election.leader_id
        if not self._wanting or leader is None:
            return
        self._asks += 1
        self._asked[self._asks], self._wanting = self._wanting, []
        self._raft.outbox.deliver(leader, {"type": "read_index", "id": self._asks})

    def forget_leader(self) -> None:
        """The leader that was asked may not answer any more."""
        asked, self._asked = self._asked, {}
        for answers in asked.values():
            for answer in answers:
                answer(None)

    def receive(self, node: str, message: Message) -> bool:
        """Handle ``read_index``, which asks this node, or ``read_answer``. Returns whether another round is needed. Can
        be called at any time."""
        number = message["id"]
        if message["type"] == "read_index":
            told = {"type": "read_answer", "id": number}
            return self._ask_self(lambda index: self._raft.outbox.deliver(node, told | {"index": index or 0}))
        for answer in self._asked.pop(number, ()):
            answer(message["index"] or None)
        return False

    # Until an index is applied here

    def when_applied(self, index: int, answer: Answer) -> None:
        """Answer with ``index`` as soon as it is applied here."""
        if index <= self._raft.applied:
            answer(index)
        else:
            self._unapplied[answer] = index

    def stop_waiting(self, answer: Answer) -> None:
        """Forget an answer of ``when_applied``, because nobody waits for it any more."""
        self._unapplied.pop(answer, None)

    def applied(self) -> None:
        """More is applied here."""
        if self._unapplied:
            waiting, self._unapplied = self._unapplied, {}
            for answer, index in waiting.items():
                self.when_applied(index, answer)

    def fail(self) -> None:
        """This node stops."""
        self.lose()
        self._asked[0], self._wanting = self._wanting, []
        self.forget_leader()
        for answer in self._unapplied:
            answer(None)
