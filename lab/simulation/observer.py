"""Records each step of a simulated node, and passes it to the ``rules``."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from functools import partial
from typing import Any, override

from ...common.errors import StoreError
from ...storage.raft.consensus.outputs import BackgroundRunner
from ...storage.raft.consensus.raft import AppendEntriesDelayed, RemovedFromCluster
from ...storage.raft.consensus.read_index import ReadCallback
from ...storage.raft.state_machine.base import Update
from ...storage.raft.transport.messages import Message, ReadIndex, ReadIndexResponse
from ..experiments.message_summary import summarize_message
from ..experiments.run import BrokenRule
from ..traced_raft import TracedRaft
from .hosts import SimulatedHost
from .rules import RESTART, RULES
from .steps import LEADER, Extensions, Log, Memory, Position, RaftState, Read, Rule, Step, configurations_in

_Report = Callable[[str, str, BrokenRule], None]

_MAX_FRUITLESS_STEPS = 10_000
"""A broken rule can make the nodes exchange messages in an endless loop, and the run would never report it."""
_UNSHOWN_FIELDS = ("data", "sha256", "configuration", "previous_configuration", "read_round", "sent_at", "request_id")


class Observer:
    """Judges the steps of all nodes in one run. ``report`` gets the rule's text, what the node did, and the step."""

    def __init__(self, hosts: Mapping[str, SimulatedHost], extensions: Extensions, report: _Report) -> None:
        self.hosts, self.extensions, self._report = hosts, extensions, report
        self.processes: dict[str, _ObservedRaft] = {}  # the latest one of each node
        self.committed = Position(0, 0)
        self.fruitless_steps: int | None = None
        """The steps since the last commit, once a rule is broken."""

    def observed(self, raft_class: type[TracedRaft]) -> type[TracedRaft]:
        """Return a subclass whose steps are judged."""
        return type("Raft", (_ObservedRaft, raft_class), {"observer": self})

    def on_step(self, step: Step, rules: Iterable[Rule]) -> None:
        step.memory.record_input(step)
        self.judge(step, rules)
        step.memory.record_output(step)
        if self.fruitless_steps is not None:
            self.fruitless_steps += 1
        if (index := step.after.commit) > self.committed.index:
            self.committed = Position(step.after.log.term_at(index) or 0, index)
            self.fruitless_steps = self.fruitless_steps and 0

    def judge(self, step: Step, rules: Iterable[Rule]) -> None:
        for rule in rules:
            if mistake := rule.check(step):
                self.fruitless_steps = self.fruitless_steps or 0
                self._report(rule.text, f"{step.node} {mistake}", _describe_step(step, rule))


class _ObservedRaft(TracedRaft):
    """Everything that enters the node is a step: a message, a part of a cycle, or the result of a disk task."""

    observer: Observer

    def __init__(self, node_id: str, *args: Any, send: Callable[[str, Message], None], **kwargs: Any) -> None:
        self._host = self.observer.hosts[node_id]
        self._step: Step | None = None
        self._is_releasing = False
        self._voters: frozenset[str] = frozenset()
        self._voters_source: object = None  # what ``_voters`` was computed from
        self._forwarded_reads: dict[tuple[str, int], tuple[float, int]] = {}
        for name in ("run_in_background", "run_copy"):
            kwargs[name] = partial(self._run_task, kwargs[name])
        super().__init__(node_id, *args, send=partial(self._on_transmit, send), **kwargs)
        outbox, reads = self.outbox, self.reads
        outbox.send_after_sync = partial(self._on_hold, outbox.send_after_sync)  # type: ignore[method-assign]
        outbox.release = partial(self._release, outbox.release)  # type: ignore[method-assign]
        reads.request = partial(self._request_read, reads.request)  # type: ignore[method-assign]
        self._host.stored.start_from(self.log)
        self._host.state.take_installed()
        self._state = self._read_state(None)
        self._memory = Memory()
        self._judge_start(self.observer.processes.get(node_id))
        self.observer.processes[node_id] = self
        self._judge(self._begin_step())  # the rules about a state apply to the first one too

    def _judge_start(self, previous: _ObservedRaft | None) -> None:
        host = self._host
        was_damaged, was_erased = host.has_new_disk_damage, host.has_erased_disk
        host.has_new_disk_damage = host.has_erased_disk = False
        if previous is None or was_erased:  # it is a new node
            return
        self._memory = previous._memory.after_restart()
        if was_damaged and self._state.is_recovering:
            self._memory.committed_before_loss = self.observer.committed
            return
        step = Step(self.node_id, self.clock(), previous._state, self._state, self._memory, self.observer.extensions)
        step.has_torn_write = host.has_records_after(*self.log.wal.durable_end)
        self.observer.judge(step, [RESTART])

    # The state

    def _read_state(self, known_log: Log | None) -> RaftState:
        log, stored, election = self._copy_log(known_log), self._host.stored, self.election
        term, role, snapshot_index = self.term, self.role, self._host.state.durable_index
        stored_index, last_stored_term = log.last, log.end.term
        while stored_index > snapshot_index and stored.terms.get(stored_index) != last_stored_term:
            stored_index -= 1
            last_stored_term = log.term_at(stored_index) or 0
        stored_term = max(stored.term, last_stored_term)  # a node may take its term from its last entry
        if self._voters_source != (source := (self.log.configuration, *election.other_voters)):
            own = [self.node_id] if election.is_voter else []
            self._voters = frozenset([*own, *election.other_voters])
        self._voters_source = source  # even if it is equal, because identical objects are compared faster
        progress = self.replication.progress
        return RaftState(
            role,
            term,
            self.log.voted_for if self.log.current_term == term else None,
            log,
            self.replication.commit_index,
            self.log.last_applied,
            {peer: each.match_index for peer, each in progress.items()} if role is LEADER else {},
            self._voters,
            stored_term,
            stored.vote if stored.term == stored_term else None,
            stored_index,
            snapshot_index,
            election.leader_lease_expiry,
            election.min_candidate_log,
            self.damage.log_incomplete,
            self.damage.state_damaged,
        )

    def _copy_log(self, known: Log | None) -> Log:
        """Copy the log unless it equals ``known``, and find its configuration without asking the node."""
        entries = self.log.entries
        if known and len(entries) >= (count := len(known.entries)) and entries[count - 1] is known.entries[-1]:
            if len(entries) == count:
                return known
            return Log(entries, [known.configuration, *configurations_in(entries[count:])][-1])
        return Log(entries, [self._host.state.configuration, *configurations_in(entries)][-1])

    # The steps

    def _begin_step(self, **inputs: Any) -> Step:
        state = self._state
        return Step(self.node_id, self.clock(), state, state, self._memory, self.observer.extensions, **inputs)

    def _judge(self, step: Step, rules: Iterable[Rule] = RULES) -> None:
        step.finish(self._state)
        self.observer.on_step(step, rules)

    def _take_step[Result](self, action: Callable[[], Result], **inputs: Any) -> Result:
        if self._step is not None:
            return action()
        step = self._step = self._begin_step(**inputs)
        try:
            return action()
        except RemovedFromCluster:
            step.stops = True
            raise
        finally:  # a node that stops with an error may have broken a rule first
            self._step = None
            self._state = self._read_state(step.before.log)
            if step.received or step.installed or step.sent or self._state != step.before:
                self._judge(step)
            elif step.transmitted or step.reads:
                self._judge(step, RULES.on_output)

    @override
    def step(self, sender: str, message: Message | AppendEntriesDelayed) -> bool:
        action = partial(super().step, sender, message)
        if isinstance(message, AppendEntriesDelayed):
            return self._take_step(action, sender=sender, received=message.request, is_postponed=True)
        if isinstance(message, ReadIndex):
            arrival = self.clock(), self.replication.commit_index
            self._forwarded_reads.setdefault((sender, message.request_id), arrival)  # a duplicate is the same read
        return self._take_step(action, sender=sender, received=message)

    @override
    def on_connection_change(self, peer: str, connected: bool) -> None:
        self._take_step(partial(super().on_connection_change, peer, connected))

    @override
    def begin_cycle(self) -> None:
        if (self.observer.fruitless_steps or 0) > _MAX_FRUITLESS_STEPS:
            raise StoreError("the simulation has stopped it, because nothing has been committed for a long time")
        self._take_step(super().begin_cycle)

    @override
    def commit(self) -> list[Update]:
        self._memory.was_timed_out |= self.must_time_out
        installed = self._host.state.take_installed()
        return self._take_step(super().commit, installed=installed and Position(*installed))

    @override
    def finish_cycle(self, applied: Any) -> None:
        finish = super().finish_cycle

        def finish_and_offer_reads() -> None:
            finish(applied)
            if self.reads.can_read_locally:  # a server would now read without a request, whether or not a client does
                self._on_read(self.clock(), self.replication.commit_index, self.log.last_applied)

        self._take_step(finish_and_offer_reads)

    def _run_task(self, run: BackgroundRunner, task: Callable[[], Any], callback: Callable[[Any], None]) -> None:
        run(task, lambda result: self._take_step(partial(callback, result)))

    # The outputs. One that occurs outside any step, such as a heartbeat during a flush, is a step of its own.

    def _on_hold(self, hold: Callable[[str, Message], None], peer: str, message: Message) -> None:
        if self._step is None:
            return self._take_step(partial(self._on_hold, hold, peer, message))
        self._step.sent.append((peer, message))
        return hold(peer, message)

    def _release(self, release: Callable[[], None]) -> None:
        self._is_releasing = True
        try:
            release()
        finally:
            self._is_releasing = False

    def _on_transmit(self, send: Callable[[str, Message], None], peer: str, message: Message) -> None:
        if self._step is None:
            return self._take_step(partial(self._on_transmit, send, peer, message))
        self._step.transmitted.append((peer, message))
        if not self._is_releasing:
            self._step.sent.append((peer, message))
        if isinstance(message, ReadIndexResponse) and message.index:
            began, commit = self._forwarded_reads.get((peer, message.request_id), (self.clock(), 0))
            self._on_read(began, commit, message.index)
        return send(peer, message)

    def _request_read(self, request: Callable[[ReadCallback], bool], callback: ReadCallback) -> bool:
        began, commit = self.clock(), self.replication.commit_index

        def record_and_respond(index: int | None) -> None:
            if index is not None:
                self._on_read(began, commit, index)
            callback(index)

        return request(record_and_respond)

    def _on_read(self, began: float, commit: int, index: int) -> None:
        if self._step is None:
            return self._take_step(partial(self._on_read, began, commit, index))
        return self._step.reads.append(Read(began, commit, index))


def _describe_step(step: Step, rule: Rule) -> BrokenRule:
    """Describe the step for the report. Its message is the one that it has received, or else the first one sent."""
    outputs = step.sent or step.transmitted
    lines = [f"before:   {_describe_state(step.before)}"]
    summary = None
    if step.received:
        lines.append(f"received: {_describe_message(step.received)} from {step.sender}")
        summary = summarize_message(step.received, step.sender, step.node, 0.0)
    elif outputs:
        summary = summarize_message(outputs[0][1], step.node, outputs[0][0], 0.0)
    lines.append(f"after:    {'the same' if step.after == step.before else _describe_state(step.after)}")
    lines += [f"sent:     {_describe_message(message)} to {peer}" for peer, message in outputs]
    return BrokenRule(rule.section, step.node, tuple(lines), summary)


def _describe_state(state: RaftState) -> str:
    vote = f"voted for {state.vote}" if state.vote else "no vote"
    return f"{state.role} in term {state.term}, {vote}, log up to {state.log.end}, commit index {state.commit}"


def _describe_message(message: Message) -> str:
    values = {each.name: getattr(message, each.name) for each in fields(message)}
    if entries := values.get("entries"):
        first, last = entries[0].index, entries[-1].index
        values["entries"] = f"[{first}]" if first == last else f"[{first}..{last}]"
    shown = (name for name in values if name not in _UNSHOWN_FIELDS and not name.endswith("_seconds"))
    return f"{type(message).__name__}({', '.join(f'{name}={values[name]}' for name in shown)})"
