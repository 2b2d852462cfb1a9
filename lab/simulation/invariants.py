"""The guarantees that a simulation checks after every step of every node.

These are the properties of the paper's Figure 3. They follow from the ``rules``, so they show the harm of a broken one,
and catch a rule that is wrong or missing. Leader Completeness (``history``) and the clients' results
(``client_history``) need only the trace, so those modules check them for real nodes too.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf
from typing import Any, override

from ...common.errors import StoreError
from ...storage.raft.consensus.progress import FollowerState
from ...storage.raft.consensus.proposals import Proposal
from ...storage.raft.consensus.raft import SAFE_DURING_CYCLE, AppendEntriesDelayed, RemovedFromCluster
from ...storage.raft.interface import Configuration
from ...storage.raft.log.commands import decode_configuration
from ...storage.raft.log.wal import Entry
from ...storage.raft.state_machine.base import INITIAL_INDEX, Update
from ...storage.raft.transport.messages import AppendEntriesResponse, Message
from ..experiments.run import BrokenRule, Violation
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
        self._leaders: dict[int, tuple[str, Entry]] = {}  # by term, with the last entry of its log
        self._entries: dict[tuple[int, int], tuple[bytes, int]] = {}  # the command and the preceding term
        self._checked_entries: dict[str, Entry] = {}
        self._applied: dict[int, tuple[Entry, str]] = {}
        self._states: dict[int, int] = {}  # a hash of the rows, by index
        self._commit_index = INITIAL_INDEX
        self._configurations: dict[int, Configuration] = {}
        self._warm_up_rules: set[str] = set()

    def observed(self, raft_class: type[TracedRaft]) -> type[TracedRaft]:
        """Return a subclass whose instances are checked."""
        return type("Raft", (_CheckedRaft, raft_class), {"invariants": self})

    def report(self, description: str, detail: str, rule: BrokenRule | None = None) -> None:
        """Record the first violation of each guarantee or rule. Later ones are usually its consequences. The timeline
        does not show the warm-up, so the rules that are broken after it replace those that were broken during it."""
        at = self._clock() - self.began
        while rule and at >= 0 and self._warm_up_rules:
            del self.violations[self._warm_up_rules.pop()]
        if description not in self.violations:
            when = f"at {at:.3f} s" if at >= 0 else "during the warm-up"
            self.violations[description] = Violation(description, 1, f"{when}, {detail}", max(at, 0.0), rule)
            if rule and at < 0:
                self._warm_up_rules.add(description)

    # Elections and logs

    def check_step(self, raft: TracedRaft) -> None:
        self._check_log_matching(raft)
        if raft.is_leader:
            self._check_leader(raft)

    def _check_leader(self, raft: TracedRaft) -> None:
        """Check Election Safety and Leader Append-Only."""
        node, log, term = raft.node_id, raft.log, raft.term
        leader, last = self._leaders.get(term, (node, log.entries[-1]))
        if leader != node:
            self.report("a term had two leaders", f"{node} won term {term}, which {leader} had already won")
            return
        if last.index >= log.first_index and (last.index > log.last_index or log.entry_at(last.index) != last):
            self.report("a leader changed its log", f"{node} removed or replaced its entry {last.index}")
        self._leaders[term] = node, log.entries[-1]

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
        self._commit_index = max(self._commit_index, updates[-1].index)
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
        configuration = state.configuration
        is_known = configuration.servers and state.index > INITIAL_INDEX  # a new node starts without the first one
        if is_known and self._configurations.setdefault(state.index, configuration) != configuration:
            self.report("state machines differ", f"{node} had other members than its peers after entry {state.index}")

    def check_acknowledgement(self, raft: TracedRaft, index: int, command: bytes) -> None:
        node, log = raft.node_id, raft.log
        if index > self._commit_index or (log.term_at(index) and log.entry_at(index).command != command):
            self.report("an uncommitted write was acknowledged", f"{node} reported success for entry {index}")

    def check_removal(self, node: str, index: int) -> None:
        if index not in self._applied or decode_configuration(self._applied[index][0].command, index).find(node):
            self.report("a member was told to stop", f"{node} got NodeRemoved, but entry {index} has not removed it")


class _CheckedRaft(TracedRaft):
    invariants: Invariants

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._rejections: dict[str, tuple[int, float]] = {}  # by follower: how many in a row, and when the last came
        super().__init__(*args, **kwargs)

    @override
    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        if isinstance(message, AppendEntriesResponse):
            self._count_rejections(sender, message)
        try:
            requires_cycle = super().step(sender, message)
        except RemovedFromCluster as error:
            self.invariants.check_removal(self.node_id, error.index)
            raise
        if not isinstance(message, SAFE_DURING_CYCLE):  # those change neither the role nor the log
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

    @override
    def propose(self, proposal: Proposal) -> None:
        def check_and_respond(index: int, error: Exception | None) -> None:
            if error is None:
                self.invariants.check_acknowledgement(self, index, proposal.command)
            proposal.callback(index, error)

        super().propose(replace(proposal, callback=check_and_respond) if proposal.rows else proposal)

    @override
    def begin_cycle(self) -> None:
        for peer, (count, _) in self._rejections.items():
            if count > _MAX_REPEATED_PROBES:  # each takes microseconds of simulated time, so the run would never end
                raise StoreError(f"the simulation has stopped it, because {peer} rejects its probes in an endless loop")
        super().begin_cycle()
        self.invariants.check_step(self)

    @override
    def commit(self) -> list[Update]:
        updates = super().commit()
        if updates:
            self.invariants.check_applied(self, updates)
        self.invariants.check_step(self)
        self.invariants.check_state(self.node_id)
        return updates
