"""The guarantees that a simulation checks after every step of every node.

These are the properties of the paper's Figure 3, and the promises about disks from which they follow. Leader
Completeness (``history``) and the clients' results (``client_history``) need only the trace, so those modules check
them for real nodes too. No check knows which rule is broken.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf
from typing import Any

from ...framework.errors import StoreError
from ...storage.raft.consensus.progress import FollowerState
from ...storage.raft.consensus.proposals import Proposal
from ...storage.raft.consensus.raft import AppendEntriesDelayed, RemovedFromCluster
from ...storage.raft.log.commands import decode_configuration
from ...storage.raft.log.wal import Entry
from ...storage.raft.state_machine.base import INITIAL_INDEX, Update
from ...storage.raft.transport.messages import AppendEntriesResponse, Message, RequestVote, RequestVoteResponse
from ..experiments.run import Violation
from ..traced_raft import TracedRaft
from .hosts import SimulatedHost
from .machine import DAMAGED_KEY

_MAX_REPEATED_PROBES = 200
_IMMEDIATE_SECONDS = 0.001


class Invariants:
    """Observes the nodes of one run. Set ``began`` when the experiment starts."""

    def __init__(self, hosts: Mapping[str, SimulatedHost], clock: Callable[[], float]) -> None:
        self.began = inf
        self.violations: dict[str, Violation] = {}
        self._hosts, self._clock = hosts, clock
        self._nodes: dict[str, TracedRaft] = {}  # the log of a killed node still shows what is on its disk
        self._leaders: dict[int, tuple[str, Entry]] = {}  # by term, with the last entry of its log
        self._votes: dict[tuple[str, int], str] = {}  # by voter and term
        self._promised_terms: dict[str, int] = {}
        self._entries: dict[tuple[int, int], tuple[bytes, int]] = {}  # the command and the preceding term
        self._checked_entries: dict[str, Entry] = {}
        self._applied: dict[int, tuple[Entry, str]] = {}
        self._states: dict[int, int] = {}  # a hash of the rows, by index
        self._commit_index = INITIAL_INDEX
        self._damaged_in_term: dict[str, int] = {}

    def observed(self, raft_class: type[TracedRaft]) -> type[TracedRaft]:
        """Return a subclass whose instances are checked."""
        return type("Raft", (_CheckedRaft, raft_class), {"invariants": self})

    def report(self, description: str, detail: str) -> None:
        """Record the first violation of each guarantee. Later ones are usually its consequences."""
        if description not in self.violations:
            at = self._clock() - self.began
            when = f"at {at:.3f} s" if at >= 0 else "during the warm-up"
            self.violations[description] = Violation(description, 1, f"{when}, {detail}", max(at, 0.0))

    # Disks

    def _has_on_disk(self, node: str, index: int, leader: TracedRaft) -> bool:
        """Return whether ``node`` has the leader's entry, or may have had it before the experiment damaged its disk."""
        if self._hosts[node].has_new_disk_damage or leader.term <= self._damaged_in_term.get(node, 0):
            return True
        log = self._nodes[node].log
        is_compacted = index < max(log.first_index, leader.log.first_index)
        return index <= log.durable_index and (is_compacted or log.term_at(index) == leader.log.term_at(index))

    def check_start(self, raft: TracedRaft) -> None:
        """Check that a node still knows what it has promised before its restart."""
        node, log, host = raft.node_id, raft.log, self._hosts[raft.node_id]
        before, self._nodes[node] = self._nodes.get(node), raft
        if before is None:
            return
        if host.has_new_disk_damage:
            host.has_new_disk_damage = False
            self._damaged_in_term[node] = max(each.term for each in (before, *self._nodes.values()))
            self._promised_terms.pop(node, None)
            # It may vote again if its candidate can no longer win. Election Safety shows whether it was right.
            self._votes = {key: candidate for key, candidate in self._votes.items() if key[0] != node}
            return
        if log.wal.is_incomplete and node not in self._damaged_in_term:
            self.report("a crash has damaged a log", f"{node} could not recover its log from an intact disk")
        elif log.last_index < (index := min(before.log.durable_index, before.replication.commit_index)):
            self.report("a flushed entry was lost", f"{node} restarted without entry {index}")
        if raft.term < (term := self._promised_terms.get(node, 0)):
            self.report("a term was forgotten", f"{node} restarted at term {raft.term} after it had used term {term}")
        elif (candidate := self._votes.get((node, raft.term))) and log.voted_for != candidate:
            self.report(
                "a vote was forgotten", f"{node} restarted without its vote for {candidate} in term {raft.term}"
            )

    def check_commit(self, leader: TracedRaft) -> None:
        """Check that the entry that a leader has just committed survives any crash and any election."""
        index, voters = leader.replication.commit_index, [voter.id for voter in leader.log.configuration.voters]
        self._commit_index = max(self._commit_index, index)
        if self.began == inf:
            return  # the same mistake recurs in the experiment, where the timeline can show it
        lacking = [voter for voter in voters if not self._has_on_disk(voter, index, leader)]
        if 2 * len(lacking) >= len(voters):
            disks = f"{len(voters) - len(lacking)} of {len(voters)} disks"
            self.report("a commit had no quorum", f"{leader.node_id} committed entry {index} while {disks} had it")
            return
        term = leader.log.entry_at(index).term
        logs = {voter: self._nodes[voter].log for voter in voters}
        ends = {voter: (log.term_at(log.durable_index) or 0, log.durable_index) for voter, log in logs.items()}
        for rival in lacking:
            can_win = 2 * sum(end <= ends[rival] for end in ends.values()) > len(voters)
            if can_win and ends[rival][0] > term and logs[rival].term_at(index) != term:
                self.report(
                    "a committed entry could be overwritten",
                    f"{leader.node_id} committed entry {index} of term {term} while {rival}, whose log ends in term "
                    f"{ends[rival][0]}, could still be elected without it",
                )

    # Elections and logs

    def check_message(self, node: str, peer: str, message: Message) -> None:
        if isinstance(message, RequestVote | RequestVoteResponse | AppendEntriesResponse):
            self._promised_terms[node] = max(self._promised_terms.get(node, 0), message.term)
        if isinstance(message, RequestVote | RequestVoteResponse):
            candidate = node if isinstance(message, RequestVote) else peer
            if (earlier := self._votes.setdefault((node, message.term), candidate)) != candidate:
                self.report("a node voted twice", f"{node} voted for {earlier} and {candidate} in term {message.term}")

    def check_step(self, raft: TracedRaft) -> None:
        self._check_log_matching(raft)
        if raft.is_leader:
            self._check_leader(raft)
        elif (index := raft.replication.commit_index) > self._commit_index:
            self.report("a follower committed too much", f"{raft.node_id} committed entry {index} before any leader")

    def _check_leader(self, raft: TracedRaft) -> None:
        """Check Election Safety, Leader Append-Only, and what the leader believes about its followers."""
        node, log, term = raft.node_id, raft.log, raft.term
        leader, last = self._leaders.get(term, (node, log.entries[-1]))
        if leader != node:
            self.report("a term had two leaders", f"{node} won term {term}, which {leader} had already won")
            return
        if last.index >= log.first_index and (last.index > log.last_index or log.entry_at(last.index) != last):
            self.report("a leader changed its log", f"{node} removed or replaced its entry {last.index}")
        self._leaders[term] = node, log.entries[-1]
        for peer, progress in raft.replication.progress.items():
            index, follower = progress.match_index, self._nodes[peer]
            # A later leader may overwrite what the follower has acknowledged. Flushes are checked at the commit.
            differs = follower.term <= term and follower.log.term_at(index) != log.term_at(index)
            if differs and not self._has_on_disk(peer, index, raft):
                self.report(
                    "a match index was wrong", f"{node} counted entry {index} for {peer}, which did not have it"
                )

    def _check_log_matching(self, raft: TracedRaft) -> None:
        """If an index and a term determine the command and the preceding term, Log Matching follows by induction."""
        node, entries = raft.node_id, raft.log.entries
        checked, self._checked_entries[node] = self._checked_entries.get(node), entries[-1]
        for position in range(len(entries) - 1, 0, -1):  # the first entry may only stand for a snapshot
            entry = entries[position]
            if entry is checked:
                break
            contents = entry.command, entries[position - 1].term
            if self._entries.setdefault((entry.index, entry.term), contents) != contents:
                detail = f"{node} stored entry {entry.index} of term {entry.term}"
                self.report("two logs do not match", f"{detail}, but its log up to there differs from that leader's")

    # State machines

    def check_applied(self, raft: TracedRaft, updates: list[Update]) -> None:
        """Check State Machine Safety."""
        for entry in raft.log.entries_between(raft.log.last_applied + 1, updates[-1].index):
            other, node = self._applied.setdefault(entry.index, (entry, raft.node_id))
            if other != entry:
                self.report(
                    "different entries were applied",
                    f"{raft.node_id} applied entry {entry.index} of term {entry.term}, where {node} had applied "
                    f"another entry of term {other.term}",
                )

    def check_state(self, node: str) -> None:
        """Compare the data too, because a snapshot or a restart changes it without applying entries."""
        state = self._hosts[node].state
        if state.rows.get(DAMAGED_KEY, node.encode()) != node.encode():
            self.report("damage has spread", f"{node} installed a damaged snapshot")
        digest = hash(frozenset(row for row in state.rows.items() if row[0] != DAMAGED_KEY))
        if self._states.setdefault(state.index, digest) != digest:
            self.report("state machines differ", f"{node} had other data than its peers after entry {state.index}")

    def check_acknowledgement(self, node: str, index: int, command: bytes) -> None:
        log = self._nodes[node].log
        if index > self._commit_index or (log.term_at(index) and log.entry_at(index).command != command):
            self.report("an uncommitted write was acknowledged", f"{node} reported success for entry {index}")

    def check_removal(self, node: str, index: int) -> None:
        if index not in self._applied or decode_configuration(self._applied[index][0].command, index).find(node):
            self.report("a member was told to stop", f"{node} got NodeRemoved, but entry {index} has not removed it")


class _CheckedRaft(TracedRaft):
    invariants: Invariants

    def __init__(self, node_id: str, *args: Any, send: Callable[[str, Message], None], **kwargs: Any) -> None:
        def check_and_send(peer: str, message: Message) -> None:
            self.invariants.check_message(node_id, peer, message)
            send(peer, message)

        self._rejections: dict[str, tuple[int, float]] = {}  # by follower: how many in a row, and when the last came
        super().__init__(node_id, *args, send=check_and_send, **kwargs)
        self.invariants.check_start(self)

    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        if isinstance(message, AppendEntriesResponse):
            self._count_rejections(sender, message)
        try:
            requires_cycle = super().step(sender, message)
        except RemovedFromCluster as error:
            self.invariants.check_removal(self.node_id, error.index)
            raise
        self.invariants.check_step(self)
        return requires_cycle

    def _count_rejections(self, peer: str, response: AppendEntriesResponse) -> None:
        count, rejected_at = self._rejections.get(peer, (0, -inf))
        progress = self.replication.progress.get(peer)
        if response.success and response.next_index > 1:
            self._rejections.pop(peer, None)
        elif not response.success and response.sent_at >= rejected_at and progress:
            is_immediate = progress.state is FollowerState.PROBE and response.sent_at < rejected_at + _IMMEDIATE_SECONDS
            self._rejections[peer] = count + is_immediate, self.clock()

    def propose(self, proposal: Proposal) -> None:
        def check_and_respond(index: int, error: Exception | None) -> None:
            if error is None:
                self.invariants.check_acknowledgement(self.node_id, index, proposal.command)
            proposal.callback(index, error)

        super().propose(replace(proposal, callback=check_and_respond) if proposal.rows else proposal)

    def begin_cycle(self) -> None:
        for peer, (count, _) in self._rejections.items():
            if count > _MAX_REPEATED_PROBES:  # each takes microseconds of simulated time, so the run would never end
                raise StoreError(f"the simulation has stopped it, because {peer} rejects its probes in an endless loop")
        super().begin_cycle()
        self.invariants.check_step(self)

    def commit(self) -> list[Update]:
        was_leader, commit_index = self.is_leader, self.replication.commit_index
        updates = super().commit()
        if was_leader and self.replication.commit_index > commit_index:
            self.invariants.check_commit(self)
        if updates:
            self.invariants.check_applied(self, updates)
        self.invariants.check_step(self)
        self.invariants.check_state(self.node_id)
        return updates
