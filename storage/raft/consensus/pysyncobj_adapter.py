"""A typed adapter for PySyncObj. No other module imports the library or knows its names.

PySyncObj holds the node's term, vote and role. It decides whether to grant a vote, counts a candidate's votes, appends
the new leader's no-op entry, and on a follower truncates and appends entries and advances the commit index. Its
journal, transport, timers and leader-side replication are not used, nor is anything that would unpickle or fork.

The adapter drives the library with the messages that it expects from other nodes. Another release may reply
differently, so the adapter reads each result from the log, and stops the node if it breaks a rule of the paper. It also
relies on three undocumented parts, which a self-check tries at import time.
"""

import _socket
import socket
from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Any, cast, override
from zlib import crc32

from ....common.host.library_parts import needs
from ..interface import Configuration, Role
from ..log.commands import NO_OP
from ..log.disk import Disk
from ..log.raft_log import RaftLog
from ..log.wal import Entry, Wal
from ..transport.messages import RequestVote

with needs("pysyncobj", "Raft consensus"):
    from pysyncobj import SyncObj, SyncObjConf
    from pysyncobj.node import Node
    from pysyncobj.transport import Transport

# On every system, that import replaces this function with one that works only on Windows. Plugins and libraries use it.
socket.inet_ntop = _socket.inet_ntop

_LibraryMessage = dict[str, Any]

_ROLE_BY_STATE = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)
_NO_PEER = ""  # the sender of messages that the adapter makes up


def _require(condition: bool, rule: str) -> None:
    if not condition:
        raise ValueError(f"PySyncObj has broken a rule of Raft: {rule}")


class PySyncObjAdapter:
    """One node's instance of PySyncObj. Its methods change the log, but send nothing."""

    def __init__(self, node_id: str, log: RaftLog) -> None:
        self.role = Role.FOLLOWER
        self._node_id, self._log = node_id, log
        self._voter_count, self._vote_count = 1, 0
        self._transport = _LoopbackTransport()
        settings = _Settings(
            autoTick=False,
            commandsWaitLeader=False,
            raftMinTimeout=-1.0,  # the election timeout has always elapsed, so every tick starts an election
            raftMaxTimeout=-1.0,
            logCompactionMinEntries=inf,
            logCompactionMinTime=inf,
            onStateChanged=self._record_role,
            pollerType="select",
        )
        self._library = _SyncObj(node_id, _Journal(log), settings, self._transport)
        # PySyncObj starts no election without a connection. It never learns of the real connections, so that as the
        # leader it sends no entries of its own.
        self._transport.report_connection(_Node(_NO_PEER))

    def _record_role(self, old_state: int, new_state: int) -> None:
        """Update ``role`` when PySyncObj reports a change of its state."""
        role = _ROLE_BY_STATE[new_state]
        _require(role is not Role.LEADER or 2 * self._vote_count > self._voter_count, "a leader needs a majority")
        self.role = role

    @property
    def term(self) -> int:
        return int(self._library.raftCurrentTerm)

    @property
    def commit_index(self) -> int:
        """The highest index that a leader has reported as committed. It does not advance while this node leads."""
        return int(self._library.raftCommitIndex)

    def set_voters(self, other_voters: Iterable[str]) -> None:
        """Set the voters other than this node, which determine the quorum of an election."""
        nodes = [_Node(voter) for voter in other_voters]
        self._voter_count = 1 + len(nodes)
        self._library._SyncObj__updateClusterConfiguration(nodes)

    def become_follower(self, term: int) -> None:
        """Become a follower in ``term``, the current or a later one. A later term clears the vote."""
        self.learn_commit_index(term, 0)

    def learn_commit_index(self, term: int, leader_commit: int) -> None:
        """Become a follower in ``term`` and raise the commit index to ``leader_commit``, without the consistency check.
        The caller must know that the log matches the leader's up to that index."""
        self._deliver_from_leader({"term": term, "commit_index": leader_commit})

    def start_election(self, *, leadership_transfer: bool = False) -> list[tuple[str, RequestVote]]:
        """Increment the term, vote for this node, and return the RequestVote for each other voter. A sole voter becomes
        the leader immediately. Must not be called on a leader."""
        term, self._vote_count = self.term + 1, 1
        self._library.doTick(0)
        _require(self._vote == (term, self._node_id), "a candidate votes for itself in a new term")
        return [
            (voter, RequestVote(sent["term"], sent["last_log_index"], sent["last_log_term"], leadership_transfer))
            for voter, sent in self._transport.take_sent()
        ]

    def request_vote(self, candidate: str, request: RequestVote) -> bool:
        """Vote for ``candidate`` if this node has not voted in the term, and the candidate's log is at least as
        up-to-date as its own (§5.2, §5.4.1). Returns whether it did."""
        last_log = {"last_log_index": request.last_log_index, "last_log_term": request.last_log_term}
        earlier_vote = self._vote
        self._deliver(candidate, {"type": "request_vote", "term": request.term, **last_log})
        granted = earlier_vote != self._vote == (request.term, candidate)
        is_up_to_date = (request.last_log_term, request.last_log_index) >= (self._log.last_term, self._log.last_index)
        _require(is_up_to_date or not granted, "a vote needs an up-to-date log")
        return granted

    def count_vote(self, voter: str) -> None:
        """Count a vote in the current term. With a quorum, become the leader and append a no-op entry. PySyncObj does
        not check the sender, so the caller must filter out duplicates and learners."""
        self._vote_count += 1
        self._deliver(voter, {"type": "response_vote", "term": self.term})

    def append_entries(
        self, prev_log_index: int, prev_log_term: int, entries: Sequence[Entry], leader_commit: int
    ) -> bool:
        """Replace everything after ``prev_log_index`` with ``entries``, and raise the commit index to ``leader_commit``
        or the end of the log. Returns False and keeps the entries if the preceding one does not match.

        Unlike the paper, PySyncObj truncates even without a conflict, so the caller must leave out the entries that the
        log already has.
        """
        log = self._log
        matches = log.term_at(prev_log_index) == prev_log_term
        last_index, last_term = (entries[-1].index, entries[-1].term) if matches else (log.last_index, log.last_term)
        preceding = {"prevLogIdx": prev_log_index, "prevLogTerm": prev_log_term}
        self._deliver_from_leader({"term": self.term, "commit_index": leader_commit, "entries": entries, **preceding})
        _require((log.last_index, log.last_term) == (last_index, last_term), "a follower appends exactly after a match")
        return matches

    @property
    def _vote(self) -> tuple[int, str | None]:
        """The term and the vote in it, as the log has recorded them."""
        return self._log.current_term, self._log.voted_for

    def _deliver_from_leader(self, request: _LibraryMessage) -> None:
        """Pass an AppendEntries of the current or a later term to PySyncObj."""
        highest_commit = max(self.commit_index, request["commit_index"])
        self._deliver(_NO_PEER, {"type": "append_entries", **request})
        # A crash after a snapshot was installed can leave its term only in the last entry, where PySyncObj finds it.
        recorded_term = max(self._log.current_term, self._log.last_term)
        follows = self.role is Role.FOLLOWER and recorded_term == request["term"]
        _require(follows, "a node follows the leader of its term")
        _require(self.commit_index <= highest_commit, "a follower commits only what a leader has committed")

    def _deliver(self, sender: str, message: _LibraryMessage) -> None:
        """Pass a message to PySyncObj, and discard its replies."""
        self._transport.deliver(_Node(sender), message)
        self._transport.take_sent()


class _Journal:
    """Presents a ``RaftLog`` as PySyncObj's journal, which is addressed by position rather than by log index."""

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        self.add = log.append

    def __getitem__(self, position: int | slice) -> Entry | list[Entry]:
        return self._log.entries[position]

    def __len__(self) -> int:
        return len(self._log.entries)

    def deleteEntriesFrom(self, position: int) -> None:
        self._log.truncate_from(self._log.first_index + position)

    def setCurrentTerm(self, term: int, voted_for: str | None) -> None:
        log = self._log
        keeps_vote = term == log.current_term and log.voted_for in (None, voted_for)
        _require(
            term > log.current_term or keeps_vote, "a node votes once in a term, and never returns to an earlier one"
        )
        log.save_term_and_vote(term, voted_for)

    def getCurrentTerm(self) -> int:
        return self._log.current_term

    def getVotedForNodeId(self) -> str | None:
        return self._log.voted_for

    def getRaftCommitIndex(self) -> int:
        """Return the commit index to start with: everything that was applied is committed."""
        return self._log.last_applied

    def setRaftCommitIndex(self, index: int) -> None:
        """Do nothing: the commit index is volatile state (figure 2)."""

    def onOneSecondTimer(self) -> None:
        """Do nothing: the log needs no periodic work."""

    def _destroy(self) -> None:
        """Do nothing: ``NodeStorage`` closes the log."""


class _Settings(SyncObjConf):  # type: ignore[misc]
    def validate(self) -> None:
        """Skip PySyncObj's validation, which would reject the negative election timeouts."""


class _Node(Node):  # type: ignore[misc]
    """A node whose hash is the same in every process, so that simulations are reproducible."""

    @override
    def __hash__(self) -> int:
        return crc32(self.id.encode())


class _LoopbackTransport(Transport):  # type: ignore[misc]
    """The transport that PySyncObj sees. It collects outgoing messages instead of sending them."""

    def __init__(self) -> None:
        super().__init__(None, None, [])
        self._sent: list[tuple[str, _LibraryMessage]] = []
        self.deliver: Callable[[Node, _LibraryMessage], None]
        self.report_connection: Callable[[Node], None]

    def setOnMessageReceivedCallback(self, callback: Callable[[Node, _LibraryMessage], None]) -> None:
        self.deliver = callback

    def setOnNodeConnectedCallback(self, callback: Callable[[Node], None]) -> None:
        self.report_connection = callback

    def send(self, node: Node, message: _LibraryMessage) -> bool:
        """Collect a message for ``take_sent``, and report success."""
        self._sent.append((node.id, message))
        return True

    def take_sent(self) -> list[tuple[str, _LibraryMessage]]:
        """Return and clear the collected messages, with their receivers."""
        sent, self._sent = self._sent, []
        return sent


class _SyncObj(SyncObj):  # type: ignore[misc]
    """PySyncObj with our journal, and without its state machine."""

    def __init__(self, node_id: str, journal: _Journal, settings: SyncObjConf, transport: Transport) -> None:
        self._journal: Any = journal
        super().__init__(_Node(node_id), [], settings, nodeClass=_Node, transport=transport)

    @property
    def _SyncObj__raftLog(self) -> Any:
        """Our journal, in place of PySyncObj's private attribute."""
        return self._journal

    @_SyncObj__raftLog.setter
    def _SyncObj__raftLog(self, journal: Any) -> None:
        """Ignore the journal that PySyncObj creates."""

    def _SyncObj__applyLogEntries(self) -> None:
        """Do nothing: PySyncObj would unpickle the entries to apply them."""


def _self_check() -> None:
    """Let PySyncObj win an election, vote and append. Raises ValueError if it behaves unexpectedly."""
    wal = Wal(cast("Disk", None))  # It is never flushed.
    adapter = PySyncObjAdapter("a", RaftLog(wal, [Entry(NO_OP, 1, 0)], 0, None, 1, Configuration()))
    adapter.set_voters("bc")
    _require(sorted(voter for voter, _ in adapter.start_election()) == ["b", "c"], "a candidate asks all other voters")
    adapter.count_vote("b")
    _require(adapter.role is Role.LEADER, "a majority elects a leader")
    adapter.become_follower(1)

    requests = ("b", RequestVote(2, 1, 0)), ("c", RequestVote(2, 2, 1)), ("b", RequestVote(2, 2, 1))
    votes = [adapter.request_vote(*request) for request in requests]
    _require(votes == [False, True, False], "a node votes for the first candidate whose log is up-to-date")

    replacement = [Entry(NO_OP, 2, 2)]  # for the no-op entry of term 1
    adapter.append_entries(2, 2, [Entry(NO_OP, 3, 2)], 0)
    adapter.append_entries(1, 0, replacement, 0)
    adapter.learn_commit_index(3, 2)
    _require(adapter.commit_index == 2, "a follower commits what the leader has committed")


with needs("pysyncobj", "Raft consensus"):
    _self_check()
