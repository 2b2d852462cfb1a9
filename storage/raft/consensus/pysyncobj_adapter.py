"""A typed adapter for PySyncObj. No other module imports the library or knows its names.

PySyncObj holds the node's term, vote and role. It decides whether to grant a vote, counts a candidate's votes, appends
the new leader's no-op entry, and on a follower truncates and appends entries and advances the commit index. Its
journal, transport, timers and leader-side replication are not used, nor is anything that would unpickle or fork.

The adapter drives the library with the messages that it expects from other nodes, and reads the result from the
messages that it sends back. It also relies on three undocumented parts, which a self-check tries at import time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Any
from zlib import crc32

from ....framework.library_parts import needs
from ..interface import Role
from ..log.raft_log import RaftLog
from ..log.wal import Entry
from ..transport.messages import RequestVote

with needs("pysyncobj", "Raft consensus"):
    from pysyncobj import SyncObj, SyncObjConf
    from pysyncobj.node import Node
    from pysyncobj.transport import Transport

_LibraryMessage = dict[str, Any]

_ROLE_BY_STATE = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)
_NO_PEER = ""  # the sender of messages that the adapter makes up


class PySyncObjAdapter:
    """One node's instance of PySyncObj. Its methods change the log, but send nothing."""

    def __init__(self, node_id: str, log: RaftLog | None) -> None:
        """Without a ``log``, PySyncObj keeps one in memory, which only the self-check uses."""
        self.role = Role.FOLLOWER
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
        self._library = _SyncObj(node_id, None if log is None else _Journal(log), settings, self._transport)
        # PySyncObj starts no election without a connection. It never learns of the real connections, so that as the
        # leader it sends no entries of its own.
        self._transport.report_connection(_Node(_NO_PEER))

    def _record_role(self, old_state: int, new_state: int) -> None:
        """Update ``role`` when PySyncObj reports a change of its state."""
        self.role = _ROLE_BY_STATE[new_state]

    @property
    def term(self) -> int:
        return int(self._library.raftCurrentTerm)

    @property
    def commit_index(self) -> int:
        """The highest index that a leader has reported as committed. It does not advance while this node leads."""
        return int(self._library.raftCommitIndex)

    def set_voters(self, other_voters: Iterable[str]) -> None:
        """Set the voters other than this node, which determine the quorum of an election."""
        self._library._SyncObj__updateClusterConfiguration([_Node(voter) for voter in other_voters])

    def become_follower(self, term: int) -> None:
        """Become a follower in ``term``, the current or a later one. A later term clears the vote."""
        self.learn_commit_index(term, 0)

    def learn_commit_index(self, term: int, leader_commit: int) -> None:
        """Become a follower in ``term`` and raise the commit index to ``leader_commit``, without the consistency check.
        The caller must know that the log matches the leader's up to that index."""
        self._deliver(_NO_PEER, {"type": "append_entries", "term": term, "commit_index": leader_commit})

    def start_election(self, *, leadership_transfer: bool = False) -> list[tuple[str, RequestVote]]:
        """Increment the term, vote for this node, and return the RequestVote for each other voter. A sole voter becomes
        the leader immediately. Must not be called on a leader."""
        self._library.doTick(0)
        return [
            (voter, RequestVote(sent["term"], sent["last_log_index"], sent["last_log_term"], leadership_transfer))
            for voter, sent in self._transport.take_sent()
        ]

    def request_vote(self, candidate: str, request: RequestVote) -> bool:
        """Vote for ``candidate`` if this node has not voted in the term, and the candidate's log is at least as
        up-to-date as its own (§5.2, §5.4.1). Returns whether it did."""
        last_log = {"last_log_index": request.last_log_index, "last_log_term": request.last_log_term}
        return bool(self._deliver(candidate, {"type": "request_vote", "term": request.term, **last_log}))

    def count_vote(self, voter: str) -> None:
        """Count a vote in the current term. With a quorum, become the leader and append a no-op entry. PySyncObj does
        not check the sender, so the caller must filter out duplicates and learners."""
        self._deliver(voter, {"type": "response_vote", "term": self.term})

    def append_entries(
        self, prev_log_index: int, prev_log_term: int, entries: Sequence[Entry], leader_commit: int
    ) -> bool:
        """Replace everything after ``prev_log_index`` with ``entries``, and raise the commit index to ``leader_commit``
        or the end of the log. Returns False and keeps the entries if the preceding one does not match.

        Unlike the paper, PySyncObj truncates even without a conflict, so the caller must leave out the entries that the
        log already has.
        """
        request = {
            "type": "append_entries",
            "term": self.term,
            "commit_index": leader_commit,
            "entries": entries,
            "prevLogIdx": prev_log_index,
            "prevLogTerm": prev_log_term,
        }
        ((_, response),) = self._deliver(_NO_PEER, request)
        return bool(response["success"])

    def _deliver(self, sender: str, message: _LibraryMessage) -> list[tuple[str, _LibraryMessage]]:
        """Pass a message to PySyncObj, and return the messages that it sends in response, with their receivers."""
        self._transport.deliver(_Node(sender), message)
        return self._transport.take_sent()


class _Journal:
    """Presents a ``RaftLog`` as PySyncObj's journal, which is addressed by position rather than by log index."""

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        self.add = log.append
        self.setCurrentTerm = log.save_term_and_vote

    def __getitem__(self, position: int | slice) -> Entry | list[Entry]:
        return self._log.entries[position]

    def __len__(self) -> int:
        return len(self._log.entries)

    def deleteEntriesFrom(self, position: int) -> None:
        self._log.truncate_from(self._log.first_index + position)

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

    def __init__(self, node_id: str, journal: _Journal | None, settings: SyncObjConf, transport: Transport) -> None:
        self._journal: Any = journal
        super().__init__(_Node(node_id), [], settings, nodeClass=_Node, transport=transport)

    @property
    def _SyncObj__raftLog(self) -> Any:
        """Our journal, in place of PySyncObj's private attribute."""
        return self._journal

    @_SyncObj__raftLog.setter
    def _SyncObj__raftLog(self, journal: Any) -> None:
        """Ignore the journal that PySyncObj creates, unless none was supplied."""
        if self._journal is None:
            self._journal = journal

    def _SyncObj__applyLogEntries(self) -> None:
        """Do nothing: PySyncObj would unpickle the entries to apply them."""


def _self_check() -> None:
    """Take PySyncObj through an election and back. Raises ValueError if it does not behave as the adapter expects."""
    adapter = PySyncObjAdapter("a", None)

    def expect(role: Role, term: int, commit_index: int) -> None:
        """Raise ValueError unless the adapter is in this state."""
        if (adapter.role, adapter.term, adapter.commit_index) != (role, term, commit_index):
            raise ValueError(
                f"PySyncObj failed its self-check: expected {role} in term {term} with commit index {commit_index},"
                f" but got {adapter.role} in term {adapter.term} with commit index {adapter.commit_index}"
            )

    adapter.set_voters("bc")
    receivers = sorted(voter for voter, _ in adapter.start_election())
    expect(Role.CANDIDATE, 1, 1)
    adapter.count_vote("b")
    expect(Role.LEADER, 1, 1)
    adapter.become_follower(1)
    expect(Role.FOLLOWER, 1, 1)
    adapter.become_follower(5)
    expect(Role.FOLLOWER, 5, 1)
    adapter.learn_commit_index(6, 2)
    expect(Role.FOLLOWER, 6, 2)
    if receivers != ["b", "c"]:
        raise ValueError(f"it sends {receivers}")


with needs("pysyncobj", "Raft consensus"):
    _self_check()
