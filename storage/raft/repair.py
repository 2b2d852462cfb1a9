"""Operations on a node's directory while no process uses it: see how far the node is, and, if most voters are
permanently lost, let it continue with other members."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ...framework.errors import StoreError
from ...framework.records import dataclass
from .interface import Configuration, Server
from .log.disk import Directory
from .log.raft_log import Log
from .log.wal import Wal
from .recovery import REMOVED, recover
from .state_machine.base import steps
from .state_machine.sqlite import SqliteMachine


@dataclass(frozen=True, slots=True)
class Position:
    """How far a node is. Of two nodes, the one with the greater ``(term, last)`` has everything that was ever
    acknowledged by both."""

    term: int  # of the last entry
    last: int
    applied: int
    members: Configuration


def inspect(path: Path) -> Position:
    """Read the position of a node. Raises StoreError if it is damaged or in use by a process. Like a normal start, this
    removes an incomplete write at the end of the log."""
    with _Node(path) as (log, machine):
        return Position(log[-1].term, log.last, machine.index, log.members)


def force(path: Path, servers: Sequence[Server]) -> Position:
    """Replace the members with ``servers``. Everything in the log becomes part of the state, acknowledged or not.

    This is safe only on the surviving node with the most entries, and only if the lost nodes never return with their
    old data.
    """
    if not any(server.voter for server in servers):
        raise StoreError("a cluster needs a voter")
    with _Node(path) as (log, machine):
        rest = [entry for entry in log[:] if entry.idx > machine.index]
        machine.apply(steps(rest))
        members = Configuration(tuple(servers), machine.index)
        machine.force(members)
        log.begin(machine.index, machine.term, members)
        log.wal.flush()
        (path / REMOVED).unlink(missing_ok=True)
        return Position(machine.term, machine.index, machine.index, members)


class _Node:
    """Opens the log and the state in a directory for a short time."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def __enter__(self) -> tuple[Log, SqliteMachine]:
        if not self._path.is_dir():
            raise StoreError(f"{self._path}: there is no node's directory")
        self._disk = Directory(self._path)
        self._machine = SqliteMachine(self._path)
        try:
            self._machine.open()
            self._log = recover(Wal(self._disk), self._machine)
        except BaseException:
            self._machine.close()
            self._disk.close()
            raise
        return self._log, self._machine

    def __exit__(self, *error: object) -> None:
        try:
            self._log.wal.close()
        finally:
            self._machine.close()
            self._disk.close()
