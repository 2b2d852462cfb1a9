"""Log replication: section 5.3 of the Raft paper.

A leader sends entries before they are on its own disk. A node counts as having an entry only after it has synced it.

What goes beyond the paper, or beyond PySyncObj:

- Messages are not answered one by one: a leader sends the next entries before the last ones are confirmed.
- A follower keeps matching entries and removes only conflicting ones. A conflict with a committed entry stops the node.
- Two logs that have an entry of the same term at the same index need not match: if all machines were restored from
  backups of different times, they lead again in terms that they had already had. The leader therefore begins with an
  entry that the follower has, and the follower compares its contents.
- Answers contain their term, and answers of another term are ignored. A successful answer never moves a leader back.
- An answer also renews the follower's promise to vote for no other (see ``election``). While a majority is bound by it,
  the leader has a *lease*: nobody else can lead.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import TypeVar

from ....framework.records import dataclass
from ..interface import FollowerTrace, Role
from ..log.raft_log import Log
from ..log.wal import Entry
from ..transport.messages import Message
from .election import Diverged, Election
from .outbox import Outbox
from .pysyncobj_adapter import Rules, heartbeat
from .timeouts import Timeouts

Number = TypeVar("Number", int, float)

_BATCH = 1 << 20  # maximum bytes of entries in a message, if it has more than one entry
_AHEAD = 8  # messages sent to one node in a row, before the others get their turn
_COMPARED = 10
"""How often a leader goes one entry further back than a node asks. A node whose log has only the end cannot compare
that."""
_DRIFT = 0.8
"""The part of a promised time on which to rely: the other node's clock may run faster than ours."""


@dataclass(slots=True)
class Follower:
    """What a leader knows about another member. Times are those of the leader's clock; 0.0: never."""

    voter: bool
    next_index: int  # of the entry to send to it next
    heard: float  # when it last answered
    match_index: int = 0  # the last entry that it is known to have on disk
    lagging: bool = False  # it needs entries that are no longer in the log
    answered: int = 0  # the last round of appends that it has answered
    lease: float = 0.0  # until then it votes for no other
    round_trip: float | None = None  # seconds, with its sync
    fsync: float = 0.0  # seconds
    measured: float = 0.0  # when the round trip was last used for the timeouts
    compared: int = 0  # the term in which it was sent an entry to compare
    went_back: int = 0  # how often the leader went further back than it asked


class Replication:
    """The part of one node in the replication of the log."""

    def __init__(
        self,
        node: str,
        log: Log,
        rules: Rules,
        election: Election,
        outbox: Outbox,
        timeouts: Timeouts,
        room: Callable[[str], bool],
        clock: Callable[[], float],
    ) -> None:
        """``room``: whether more can be sent to a node immediately."""
        self._node = node
        self._log = log
        self._rules = rules
        self._election = election
        self._outbox = outbox
        self._timeouts = timeouts
        self._room = room
        self._clock = clock
        self.followers: dict[str, Follower] = {}
        """The members except this node, including those that do not vote."""
        self.connected: set[str] = set()
        """Nodes that can be reached, members or not."""
        self.round = 0
        """Number of the last round of appends for which reads wait."""
        self.more = False
        """There is more to send."""
        self.handing_over = False
        """Another node is to take over, so proposals wait."""
        self._renounced = False
        self.commit = self._applying = log.getRaftCommitIndex()
        """The last committed entry, as far as this node knows. ``take_committed`` has returned everything up to the
        entry ``_applying``."""
        self._beat = 0.0  # when to send the next heartbeat
        self._received = 0, 0.0  # round and time of the last append, which are returned in its answer
        self._accepted: int | None = None  # the next index to report to the leader, if not the log's end

    # Both

    @property
    def _leads(self) -> bool:
        return self._rules.role is Role.LEADER

    def take_committed(self) -> list[Entry]:
        """The entries that were committed since the last call."""
        log = self._log
        first, self._applying = self._applying + 1, self.commit
        return log[first - log.first : self._applying + 1 - log.first]

    def installed(self, index: int) -> None:
        """The state is now that of ``index``, and the log starts there."""
        self.commit = self._applying = index

    def configure(self) -> None:
        """Use the members that are in the log."""
        others = [server for server in self._log.members.servers if server.id != self._node]
        before = self.followers
        self.followers = {
            server.id: before.get(server.id) or Follower(server.voter, self._log.last + 1, self._clock())
            for server in others
        }
        for server in others:
            self.followers[server.id].voter = server.voter
        self._election.voters = [server.id for server in others if server.voter]
        self._rules.set_voters(self._election.voters)
        self.more = True

    def connect(self, node: str, is_there: bool) -> None:
        if node in self.followers:
            self.followers[node].compared = 0
        (self.connected.add if is_there else self.connected.discard)(node)
        self.more = self.more or is_there

    # A leader

    def lead(self) -> None:
        """This node has become the leader."""
        self.handing_over = self._renounced = False
        now = self._clock()
        self.followers = {
            node: Follower(follower.voter, self._log.last + 1, now) for node, follower in self.followers.items()
        }

    @property
    def ready(self) -> bool:
        """Whether this node leads and has passed on everything that was committed before. It knows that when an entry
        of its own term is committed (section 5.4.2)."""
        return self._leads and self._log.term(self._applying) == self._rules.term

    def advance(self) -> None:
        """Commit what a majority has. Entries of earlier terms are committed only together with one of this term
        (section 5.4.2). A leader that has not heard from a majority for some time steps down.

        This counts the node itself without looking at its disk, so call it only as ``Raft.settle`` says.
        """
        if self.agreed > self.commit and self._log.term(self.agreed) == self._rules.term:
            self.commit = self.agreed
        since = self._clock() - self._timeouts.give_up
        if not self.majority(lambda follower: follower.heard > since):
            self._rules.step_down()

    @property
    def agreed(self) -> int:
        """The last entry that a majority has, if this leader has it too."""
        return _most([self._log.last, *(self.followers[node].match_index for node in self._election.voters)])

    def majority(self, of: Callable[[Follower], bool]) -> bool:
        """Whether this is true of so many voters that they are a majority with this node."""
        voters = self._election.voters
        return 2 * (sum(of(self.followers[node]) for node in voters) + 1) > len(voters) + 1

    @property
    def others_suffice(self) -> bool:
        """Whether a majority has the whole log even without this node, which then need not wait for its own disk.

        If it crashes, it may lack committed entries. That is safe: it can only lead again with the vote of one that has
        them, and nobody votes for a candidate with less (section 5.4.1).
        """
        voters = [self.followers[node] for node in self._election.voters]
        have = sum(follower.match_index == self._log.last for follower in voters)
        return self._leads and 2 * have > len(voters) + 1 and not self._log.promising

    def append(self, command: bytes) -> int:
        """Append ``command`` to the log. Returns its index."""
        index = self._log.last + 1
        self._log.add(command, index, self._rules.term)
        return index

    def send(self) -> None:
        """Send each member the entries that it has not been sent, or a heartbeat."""
        self._beat = self._clock() + self._timeouts.heartbeat
        for node, follower in sorted(self.followers.items()):
            if node in self.connected and self._room(node):
                self._send_to(node, follower)

    def beat(self) -> None:
        """Send a heartbeat if it is time."""
        if self._clock() > self._beat:
            self.send()

    def _send_to(self, node: str, follower: Follower) -> None:
        log, following = self._log, follower.next_index
        follower.lagging = following <= log.first
        if follower.lagging:
            following = log.last + 1  # a heartbeat. The node rejects it, but knows that there is a leader
        elif follower.compared != self._rules.term:
            follower.compared = self._rules.term
            following = max(following - 1, log.first + 1)
        for _ in range(_AHEAD):
            entries = log.part(following, _BATCH)
            self._append_entries(node, following - 1, entries)
            if not entries:
                return
            following = follower.next_index = entries[-1].idx + 1
            if following > log.last:
                return

    def _append_entries(self, node: str, before: int, entries: list[Entry]) -> None:
        message = {
            "type": "append_entries",
            "term": self._rules.term,
            "commit_index": self.commit,
            "entries": entries,
            "prevLogIdx": before,
            "prevLogTerm": self._log.term(before),
            "seq": self.round,
            "sent": self._clock(),
            "lease": self._timeouts.lease,
            "timeout": self._timeouts.election,
        }
        if self._log.promising:  # this node's own vote for this term is not on disk yet
            self._outbox.send(node, message)
        else:
            self._outbox.deliver(node, message)

    def answered(self, node: str, message: Message) -> None:
        """A follower has answered an append."""
        follower = self.followers.get(node)
        if message["term"] != self._rules.term or not self._leads or follower is None:
            return
        following = message["next_node_idx"]
        if following - 1 > self._log.last:
            return
        now = follower.heard = self._clock()
        follower.round_trip, follower.fsync = now - message["sent"], message["fsync"]
        if message["sent"] >= follower.measured:  # once for each round trip
            follower.measured = now
            self._timeouts.observe(node, follower.round_trip)
        follower.answered = max(follower.answered, message["seq"])
        if not self._renounced:
            follower.lease = max(follower.lease, message["sent"] + self._timeouts.kept * _DRIFT)
        if message["success"]:
            self.has(node, following - 1)
        else:
            self._go_back(node, follower, following, conflict=message["reset"])
        self.more = self.more or follower.next_index <= self._log.last

    def _go_back(self, node: str, follower: Follower, following: int, *, conflict: bool) -> None:
        """The follower lacks what comes before the entries that it was sent, or has something else there
        (``conflict``). It asks for the entries from ``following`` on."""
        first = self._log.first
        if not conflict:  # the end of its log, which may have turned out wrong
            if following <= follower.match_index:
                promised = {"type": "confirmed", "term": self._rules.term, "index": follower.match_index}
                self._outbox.send(node, promised)
            following = min(following, follower.next_index)
        if not conflict or follower.went_back < _COMPARED:
            follower.went_back += conflict
            following = max(following - 1, first + 1) if following > first else following
        follower.next_index = max(follower.match_index + 1, following)

    def match_index(self, node: str) -> int:
        """The last entry that ``node`` is known to have on disk; 0: none, or it is not a member."""
        return self.followers[node].match_index if node in self.followers else 0

    def has(self, node: str, index: int) -> None:
        """``node`` has the log on disk up to ``index``, and is not sent these entries again."""
        follower = self.followers[node]
        follower.match_index = max(follower.match_index, index)
        follower.next_index = max(follower.next_index, index + 1)

    def trips(self) -> dict[str, FollowerTrace]:
        """How long the last answer of each follower took."""
        return {
            node: FollowerTrace(follower.round_trip, follower.fsync)
            for node, follower in self.followers.items()
            if follower.round_trip is not None
        }

    def renounce(self) -> None:
        """Another node is told to take over, and will get votes in spite of all promises.

        It may hear this late, when this node has long given up the handover. So there is no lease until the next term.
        """
        self._renounced = True
        for follower in self.followers.values():
            follower.lease = 0.0

    @property
    def lease(self) -> float:
        """The time until which no other node can become the leader."""
        return _most([inf, *(self.followers[node].lease for node in self._election.voters)])

    @property
    def confirmed(self) -> float:
        """The last round of appends that a majority has answered."""
        return _most([inf, *(self.followers[node].answered for node in self._election.voters)])

    # A follower

    def append_entries(self, leader: str, message: Message) -> None:
        """Raises Diverged."""
        log = self._log
        if not self._election.accepts(leader, message["term"]):
            return
        self._election.promise(message["lease"])
        self._timeouts.learn(message["timeout"])
        self._received = message["seq"], message["sent"]
        before, entries = message["prevLogIdx"], message["entries"]
        if (own := log.term(before)) != message["prevLogTerm"]:
            if own is not None and before <= self.commit:
                raise _other(leader, before)
            self._election.follow(leader, heartbeat(message["term"]))
            missing = before > log.last
            following = log.last + 1 if missing else self.commit + 1  # where it certainly matches
            answer = {"type": "next_node_idx", "next_node_idx": following, "reset": not missing, "success": False}
            self.complete(answer)
            self._outbox.send(leader, answer)
            return
        known = 0
        while known < len(entries) and log.term(entries[known].idx) == entries[known].term:
            if log[entries[known].idx - log.first] != entries[known]:
                raise _other(leader, entries[known].idx)
            known += 1
        fresh, before = entries[known:], before + known
        if fresh and fresh[0].idx <= self.commit:
            raise _other(leader, fresh[0].idx)
        append = message | {"entries": fresh, "prevLogIdx": before, "prevLogTerm": log.term(before)}
        if not fresh:  # this node has all of these entries. It may have more, which must be kept
            append |= {"prevLogIdx": log.last, "prevLogTerm": log[-1].term}
            append["commit_index"] = max(self.commit, min(message["commit_index"], before))
            self._accepted = before + 1
        self._election.follow(leader, append)
        self.commit = max(self.commit, self._rules.commit)
        self._accepted = None

    def complete(self, answer: Message) -> None:
        """Add to an answer what PySyncObj does not know."""
        number, sent = self._received
        answer |= {"term": self._rules.term, "seq": number, "sent": sent}
        if self._accepted is not None and answer["success"]:
            answer["next_node_idx"] = self._accepted

    def still_here(self, leader: str, message: Message) -> None:
        """Answer an append that has to wait for the disk, so that its leader knows that this node is there.

        The answer says nothing about the log.
        """
        election, term = self._election, self._rules.term
        if leader != election.leader_id or message["term"] != term or self._log.promising:
            return
        election.postpone()
        election.promise(message["lease"])
        answer = {"type": "next_node_idx", "next_node_idx": 1, "reset": False, "success": True}
        answer |= {"fsync": self._outbox.fsynced, "term": term, "seq": message["seq"], "sent": message["sent"]}
        self._outbox.deliver(leader, answer)

    def confirm(self, leader: str, message: Message) -> None:
        """The leader knows that this node had entries that it now lacks, unless the last answer was only late. Raises
        Diverged."""
        last = self._log.last
        if self._election.accepts(leader, message["term"]) and last < message["index"]:
            raise Diverged(
                f"this node had confirmed entry {message['index']} to the leader {leader}, but its log ends at entry"
                f" {last}: its directory was replaced by an older copy. Remove the node from the cluster, empty its"
                " directory, and let it join again"
            )


def _most(values: Sequence[Number]) -> Number:
    """What a majority has reached. ``values``: those of all voters."""
    return sorted(values, reverse=True)[len(values) // 2]


def _other(leader: str, index: int) -> Diverged:
    return Diverged(f"the leader {leader} has another entry {index} than this node: one of them is an old copy")
