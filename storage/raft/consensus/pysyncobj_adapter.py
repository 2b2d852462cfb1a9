"""PySyncObj's rules of Raft: who gets votes and becomes the leader, and what a follower does with its log.

This is the only module that uses PySyncObj. It needs three of its undocumented parts, which it tries when it is
imported. Everything else happens through the messages that PySyncObj expects from other nodes, and its settings. Its
journal, its transport, its timers, and everything that would unpickle or fork are not used.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import Any
from zlib import crc32

from ....framework.library_parts import needs
from ..interface import Role
from ..log.raft_log import Log
from ..transport.messages import Message

with needs("pysyncobj", "the rules of Raft"):
    from pysyncobj import SyncObj, SyncObjConf
    from pysyncobj.node import Node
    from pysyncobj.transport import Transport

_ROLES = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)


class Rules:
    """The rules for one node. ``role``, ``term`` and ``commit`` are its state: the last is the last entry of which a
    leader has said that it is committed."""

    def __init__(
        self, node: str, log: Log | None, send: Callable[[str, Message], None], changed: Callable[[Role], None]
    ) -> None:
        """``send``: sends a message to another node. ``changed``: called with each new role. Without a log, PySyncObj
        keeps one in memory."""
        self.role = Role.FOLLOWER
        self._changed = changed
        self._transport = _Transport(send)
        settings = _Settings(
            autoTick=False,
            commandsWaitLeader=False,
            raftMinTimeout=-1.0,  # whoever calls ``elect`` decides when it is time
            raftMaxTimeout=-1.0,
            logCompactionMinEntries=inf,
            logCompactionMinTime=inf,
            onStateChanged=self._change,
            pollerType="select",
        )
        self._rules = _SyncObj(node, log, settings, self._transport)
        self._transport.connected(_Node(""))  # with no connection at all, there are no elections

    def _change(self, _: int, state: int) -> None:
        self.role = _ROLES[state]
        self._changed(self.role)

    @property
    def term(self) -> int:
        return int(self._rules.raftCurrentTerm)

    @property
    def commit(self) -> int:
        return int(self._rules.raftCommitIndex)

    def set_voters(self, others: Iterable[str]) -> None:
        """Set the other voters."""
        self._rules._SyncObj__updateClusterConfiguration([_Node(node) for node in others])

    def elect(self) -> None:
        """Start an election. This node must not lead."""
        self._rules.doTick(0)

    def step_down(self) -> None:
        """Stop leading, as if another node led in this term."""
        self.receive("", heartbeat(self.term))

    def receive(self, node: str, message: Message) -> None:
        """Handle a message of the type ``append_entries``, ``request_vote`` or ``response_vote``."""
        self._transport.received(_Node(node), message)

    def observe_term(self, term: int) -> None:
        """Another node is in ``term``, which is later than that of this node."""
        self.receive("", {"type": "request_vote", "term": term, "last_log_term": -1, "last_log_index": 0})


def heartbeat(term: int, commit: int = 0) -> Message:
    """A message with which any node accepts its sender as the leader of ``term``, whatever their logs contain. Entries
    up to ``commit`` are committed."""
    return {"type": "append_entries", "term": term, "commit_index": commit}


class _Settings(SyncObjConf):  # type: ignore[misc]
    def validate(self) -> None:
        """Its own timers have impossible values, because they are not used."""


class _Node(Node):  # type: ignore[misc]
    """A node whose order in a set is the same in every process, so that runs of the simulator can be repeated."""

    def __hash__(self) -> int:
        return crc32(self.id.encode())


class _Transport(Transport):  # type: ignore[misc]
    """The transport that PySyncObj sees."""

    def __init__(self, send: Callable[[str, Message], None]) -> None:
        super().__init__(None, None, [])
        self._send = send
        self.received: Callable[[Node, Message], None]
        self.connected: Callable[[Node], None]

    def setOnMessageReceivedCallback(self, callback: Callable[[Node, Message], None]) -> None:
        self.received = callback

    def setOnNodeConnectedCallback(self, callback: Callable[[Node], None]) -> None:
        self.connected = callback

    def send(self, node: Node, message: Message) -> bool:
        self._send(node.id, message)
        return True


class _SyncObj(SyncObj):  # type: ignore[misc]
    def __init__(self, node: str, log: Log | None, settings: SyncObjConf, transport: Transport) -> None:
        self._log: Any = log
        super().__init__(_Node(node), [], settings, nodeClass=_Node, transport=transport)

    @property
    def _SyncObj__raftLog(self) -> Any:
        return self._log

    @_SyncObj__raftLog.setter
    def _SyncObj__raftLog(self, journal: Any) -> None:
        """Ignore the journal that it creates, if there is a log."""
        if self._log is None:
            self._log = journal

    def _SyncObj__applyLogEntries(self) -> None:
        """Not used, because it would unpickle the entries."""


def _try_rules() -> None:
    """Raises ValueError if PySyncObj does not do what ``Rules`` needs."""
    sent: list[str] = []
    rules = Rules("a", None, lambda node, message: sent.append(f"{message['type']} to {node}"), lambda role: None)

    def expect(role: Role, term: int, commit: int) -> None:
        if (rules.role, rules.term, rules.commit) != (role, term, commit):
            raise ValueError(
                f"{rules.role} in term {rules.term} with {rules.commit}, not {role} in {term} with {commit}"
            )

    rules.set_voters("bc")
    rules.elect()
    expect(Role.CANDIDATE, 1, 1)
    rules.receive("b", {"type": "response_vote", "term": 1})
    expect(Role.LEADER, 1, 1)
    rules.step_down()
    expect(Role.FOLLOWER, 1, 1)
    rules.observe_term(5)
    expect(Role.FOLLOWER, 5, 1)
    rules.receive("b", heartbeat(6, commit=2))
    expect(Role.FOLLOWER, 6, 2)
    if sorted(sent) != ["request_vote to b", "request_vote to c"]:
        raise ValueError(f"it sends {sent}")


with needs("pysyncobj", "the rules of Raft"):
    _try_rules()
