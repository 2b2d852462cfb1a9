"""One Raft node with a simulated clock and disk, whose neighbours are the test."""

from __future__ import annotations

from typing import Any

from caveau.lab.simulation.disk import SimulatedDisk
from caveau.lab.simulation.machine import State
from caveau.storage.raft.consensus.raft import Raft
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry, Wal
from caveau.storage.raft.recovery import recover

from ..cluster import Events

MEMBERS = Configuration(tuple(Server(name, name) for name in "abc"), 1)


class Node:
    """``a`` of three, or of other ``members``, alone with the messages that it gets and sends."""

    def __init__(self, members: Configuration = MEMBERS) -> None:
        self.now = 1000.0
        self.chance = 0.5
        self.timeouts = Timeouts()
        self.disk, self.state = SimulatedDisk(), State(members)
        self.sent: list[tuple[str, dict[str, Any]]] = []
        self.congested: set[str] = set()
        self.start()
        for server in members.servers[1:]:
            self.raft.connected(server.id, True)

    def start(self) -> None:
        self.load()
        self.round()

    def load(self) -> None:
        self.raft = Raft(
            "a",
            recover(Wal(self.disk), self.state),
            self.state,
            Events(),
            deliver=lambda node, message: self.sent.append((node, message)),
            room=lambda node: node not in self.congested,
            background=lambda work, then: None,
            clock=lambda: self.now,
            chance=lambda: self.chance,
            timeouts=self.timeouts,
        )

    def half(self) -> None:
        """Up to the disk."""
        self.raft.advance()

    def round(self) -> list[tuple[str, dict[str, Any]]]:
        """What it has sent by the end of it."""
        self.half()
        self.raft.log.flushing()()
        done = self.raft.settle()
        self.state.apply(done)
        self.raft.finish(done)
        sent, self.sent = self.sent, []
        return sent

    def take(self, node: str, **message: Any) -> None:
        self.raft.receive(node, message)

    def append(
        self,
        *entries: Entry,
        prev: int,
        prev_term: int,
        term: int,
        commit: int = 0,
        timeout: float = 0.8,
        leader: str = "b",
    ) -> None:
        self.take(
            leader,
            type="append_entries",
            term=term,
            commit_index=commit,
            entries=list(entries),
            prevLogIdx=prev,
            prevLogTerm=prev_term,
            seq=1,
            sent=1.0,
            lease=0.5,
            timeout=timeout,
        )

    def answer(
        self,
        node: str,
        following: int,
        term: int | None = None,
        success: bool = True,
        reset: bool = False,
        sent: float | None = None,
    ) -> None:
        self.take(
            node,
            type="next_node_idx",
            term=self.raft.term if term is None else term,
            next_node_idx=following,
            reset=reset,
            success=success,
            seq=self.raft.replication.round,
            sent=self.now if sent is None else sent,
            fsync=0.0,
        )

    def wait(self, seconds: float) -> list[tuple[str, dict[str, Any]]]:
        self.now += seconds
        return self.round() + self.round()

    def lead(self) -> None:
        self.wait(3)
        term = self.raft.term + 1
        for voter in self.raft.election.voters:
            self.take(voter, type="would_vote", term=term, granted=True)
        self.round()
        self.round()
        for voter in self.raft.election.voters:
            self.take(voter, type="response_vote", term=term)
        self.round()
        assert self.raft.is_leader


def entry(index: int, term: int = 1) -> Entry:
    return Entry(commands.batch({f"k{index}": b"%d" % term}), index, term)


def acks(sent: list[tuple[str, dict[str, Any]]]) -> list[tuple[int, bool]]:
    return [(m["next_node_idx"], m["success"]) for _, m in sent if m["type"] == "next_node_idx"]


def kinds(sent: list[tuple[str, dict[str, Any]]]) -> set[str]:
    return {message["type"] for _, message in sent}


def members(voters: str, nonvoters: str = "") -> Configuration:
    return Configuration(tuple(Server(name, name, name in voters) for name in sorted(voters + nonvoters)), 1)
