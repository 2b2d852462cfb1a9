"""Leader election: section 5.2 of the Raft paper.

Three things go beyond the paper. They are in the Raft dissertation:

- A node that hears from a leader promises to vote for no other for a short time (section 4.2.3). So a node that was cut
  off cannot depose the leader, and a leader knows for how long it is the only one.
- A node first asks the others whether they would vote for it (section 9.6), and starts an election only if a majority
  would.
- A leader can ask a voter to take over at once (section 3.10). The promise does not count for that.
"""

from __future__ import annotations

from collections.abc import Callable

from ..interface import Role
from ..log.raft_log import Log
from ..transport.messages import Message
from .outbox import Outbox
from .pysyncobj_adapter import Rules
from .timeouts import Timeouts


class Diverged(Exception):
    """The leader's log contradicts entries that are committed here, or this node has lost entries that it had
    confirmed. It can no longer be trusted."""


class Election:
    """What one node knows about who leads, and its part in elections."""

    def __init__(
        self,
        node: str,
        log: Log,
        rules: Rules,
        outbox: Outbox,
        timeouts: Timeouts,
        clock: Callable[[], float],
        chance: Callable[[], float],
    ) -> None:
        self._node = node
        self._log = log
        self._rules = rules
        self._outbox = outbox
        self._timeouts = timeouts
        self._clock = clock
        self._chance = chance
        self.leader_id: str | None = None
        self.voters: list[str] = []
        """The voters except this node."""
        self.deadline = 0.0
        """When to start an election."""
        self.promised = clock() + timeouts.lease
        """Until then, this node votes for no other than its leader. It may have promised this before a restart."""
        self.heard: dict[str, float] = {}
        """When each of the nodes that have led sent its last append."""
        self._asking = 0  # the term for which it is asking who would vote for it
        self._asked = 0.0  # when
        self._would: set[str] = set()
        self._approved = False  # a majority would vote for it
        self._votes: set[str] = set()
        self._told = False  # the leader has asked this node to take over
        self.postpone()

    # The timeout

    def tick(self, *, connected: bool) -> None:
        """Start an election if the leader has been silent for too long. This node must not lead. ``connected``: whether
        any other node can be reached."""
        if self._clock() > self.deadline:
            if not (self._told or self._approved or (self.votes and not self.voters)):
                self._ask()
            elif connected or not self.voters:
                self.postpone()
                self._votes.clear()
                self._rules.elect()
        self._told = self._approved = False  # for a later election, the reasons may no longer hold

    def _ask(self) -> None:
        self.postpone()
        self.leader_id = None
        if self.votes:
            self._asking, self._asked = self._rules.term + 1, self._clock()
            self._would.clear()
            for node in self.voters:
                self._outbox.send(node, {"type": "ask_vote", "term": self._asking, **self._end()})

    def postpone(self) -> None:
        """Wait for a leader again, for a random time so that rarely two nodes start an election at once."""
        self.deadline = self._clock() + self._timeouts.election + self._chance() * self._timeouts.spread

    def lost_leader(self) -> None:
        """The connection to the leader broke. Wait only as long as other nodes are bound to that leader."""
        self.deadline = min(self.deadline, self.promised + self._chance() * self._timeouts.spread / 2)

    @property
    def votes(self) -> bool:
        """Whether this node is a voter."""
        own = self._log.members.find(self._node)
        return own is not None and own.voter

    def _end(self) -> dict[str, int]:
        return {"last_log_index": self._log.last, "last_log_term": self._log[-1].term}

    # RequestVote

    def request_vote(self, node: str, message: Message) -> None:
        if message["term"] < self._rules.term:
            self._refuse(node)
        elif message["transfer"] or not self._bound:
            self._pass_on(node, message)

    def response_vote(self, node: str, message: Message) -> None:
        """Each voter's vote counts once."""
        wanted = message["term"] == self._rules.term and self._rules.role is Role.CANDIDATE
        if wanted and node in self.voters and node not in self._votes:
            self._votes.add(node)
            self._pass_on(node, message)

    def complete(self, message: Message) -> None:
        """Add to a message of PySyncObj what it does not know."""
        if message["type"] == "request_vote":
            message["transfer"] = self._told
        else:
            self.postpone()  # this node has voted

    def _pass_on(self, node: str, message: Message) -> None:
        term = self._rules.term
        self._rules.receive(node, message)
        if self._rules.term > term:
            self.leader_id, self._told = None, False

    def _refuse(self, node: str) -> None:
        self._outbox.send(node, {"type": "newer_term", "term": self._rules.term})

    def newer_term(self, node: str, message: Message) -> None:
        """Another node is in a later term, so this node must not stay in an earlier one."""
        if message["term"] > self._rules.term:
            self._rules.observe_term(message["term"])
            self.leader_id, self._told = None, False

    # A leader

    def accepts(self, leader: str, term: int) -> bool:
        """Whether ``leader`` can lead in ``term``. If not, it is informed. Raises Diverged."""
        if term < self._rules.term:
            self._refuse(leader)
            return False
        if self._rules.role is Role.LEADER and term == self._rules.term:
            raise Diverged(f"{leader} leads in term {term}, as this node does")
        self._asking, self._approved = 0, False
        return True

    def follow(self, leader: str, append: Message) -> None:
        """Follow ``leader``, which has sent ``append``."""
        self._pass_on(leader, append)
        self.leader_id, self.heard[leader] = leader, self._clock()
        if not self._told:
            self.postpone()

    def promise(self, seconds: float) -> None:
        """Vote for no other than the leader for this time."""
        self.promised = max(self.promised, self._clock() + seconds)

    # Beyond the paper: asking first, and taking over

    @property
    def _bound(self) -> bool:
        return self._rules.role is Role.LEADER or self._clock() < self.promised

    def ask_vote(self, node: str, message: Message) -> None:
        if message["term"] <= self._rules.term:
            self._refuse(node)
            return
        own, other = (self._log[-1].term, self._log.last), (message["last_log_term"], message["last_log_index"])
        granted = other >= own and not (self._bound or self._approved)
        if granted and self._asking == message["term"] and self._clock() < self._asked + self._timeouts.election / 2:
            # Both would become candidates and split the votes, so one yields. But the other may get no votes at all.
            granted = (other, node) > (own, self._node)
            if granted:
                self._asking = 0
                self.postpone()
        self._outbox.send(node, {"type": "would_vote", "term": message["term"], "granted": granted})

    def would_vote(self, node: str, message: Message) -> None:
        late = self._asking <= self._rules.term  # it has voted for another in that term, or leads
        if message["term"] != self._asking or not message["granted"] or node not in self.voters or late:
            return
        self._would.add(node)
        if 2 * (len(self._would) + 1) > len(self.voters) + 1:
            self._asking = 0
            self._approved = True
            self.deadline = 0.0

    def timeout_now(self, node: str, message: Message) -> None:
        if self.votes and message["term"] >= self._rules.term and node == self.leader_id:
            self._told, self.deadline = True, 0.0
