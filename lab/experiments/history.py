"""Derives what has happened in a run from the recorded states of its nodes."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from .run import LeaderChange, NodeState, Run, Violation

MIN_STALL_SECONDS = 0.1
"""The list of events omits shorter delays."""
_STOPPED_ROLES = ("down", "halted", "removed")


class Overwrite(NamedTuple):
    """The moment at which a node has replaced its entries from ``first`` on. ``before`` and ``after`` are its states.

    ``last_committed`` is the last of the replaced entries that any node had committed, or 0.
    """

    before: NodeState
    after: NodeState
    first: int
    last_committed: int


class NodeEvent(NamedTuple):
    """A change of a node. ``rule`` names the Raft rule that explains it. The text report lists major events."""

    at: float
    rule: str
    text: str
    is_major: bool = False


def _transitions(states: Iterable[NodeState]) -> Iterator[tuple[NodeState, NodeState, NodeState]]:
    """Yield each change of a node, in order of time: its state before, its state after, and the state in which any node
    first reached the highest commit index so far."""
    latest: dict[str, NodeState] = {}
    committed: NodeState | None = None
    for state in states:
        committed = committed or state
        if before := latest.get(state.node):
            yield before, state, committed
        latest[state.node] = state
        if state.commit > committed.commit:
            committed = state


def _first_difference(log: NodeState, other: NodeState, last: int) -> int:
    """Return the first index up to ``last`` at which ``other`` lacks the entry in ``log``, or 0. Entries that either
    node has compacted are not compared."""
    start = max(log.first, other.first)
    boundaries = {start, other.last + 1, *(index for index, _ in (*log.terms, *other.terms))}
    return min(
        (index for index in boundaries if start <= index <= last and log.term_at(index) != other.term_at(index)),
        default=0,
    )


def _has_won(before: NodeState, after: NodeState) -> bool:
    return after.role == "leader" and (before.role, before.term) != ("leader", after.term)


def leader_changes(states: Iterable[NodeState]) -> Iterator[LeaderChange]:
    """Yield each change of a running node's term or leader."""
    for before, after, _ in _transitions(states):
        if after.role not in _STOPPED_ROLES and (before.term, before.leader) != (after.term, after.leader):
            yield LeaderChange(after.at, after.node, after.term, after.leader)


def check_leader_completeness(states: Iterable[NodeState]) -> list[Violation]:
    """Return a violation if a node has won an election without an entry that was committed in an earlier term."""
    lost: dict[tuple[int, int | None], tuple[str, float]] = {}
    for before, leader, committed in _transitions(states):
        if not _has_won(before, leader) or leader.term <= committed.term:
            continue
        if index := _first_difference(committed, leader, committed.commit):
            term = committed.term_at(index)
            description = f"{leader.node} became leader at {leader.at:.3f} s without entry {index} of term {term}"
            lost.setdefault((index, term), (description, leader.at))
    return [Violation("a committed entry was lost", len(lost), *next(iter(lost.values())))] if lost else []


def overwrites(states: Iterable[NodeState]) -> Iterator[Overwrite]:
    """Yield each time that a follower has replaced entries of its log with those of a leader."""
    for before, after, committed in _transitions(states):
        if after.cause != "AppendEntries" or before.terms == after.terms:
            continue
        if first := _first_difference(before, after, before.last):
            last = min(before.last, committed.commit)
            last_committed = (_first_difference(before, committed, last) or last + 1) - 1
            yield Overwrite(before, after, first, last_committed if last_committed >= first else 0)


def node_events(run: Run) -> Iterator[NodeEvent]:
    """Yield the nodes' decisions, and the changes of their roles, terms, logs and configurations, in no order."""
    if not run.states:  # complete servers are only polled for their leader
        for turn in run.leader_changes:
            yield NodeEvent(turn.at, "lead", f"{turn.node} becomes leader", is_major=True)
    yield from (NodeEvent(decision.at, decision.rule, decision.text) for decision in run.decisions)
    forces_snapshots = "snapshot" in run.experiment.keywords
    writes = {(stages.node, stages.trace["index"]) for stages in run.stages}
    for before, after, committed in _transitions(run.states):
        if event := _role_event(before, after):
            yield event
        if after.role in _STOPPED_ROLES:
            continue
        yield from _configuration_events(before, after, committed.commit)
        installs = after.first > before.commit and after.role != "leader"
        if (installs or forces_snapshots) and after.first > before.first and after.cause != "start":
            change = "installs a snapshot" if installs else "compacts its log"
            yield NodeEvent(after.at, "state", f"{after.node} {change} up to entry {after.first}", is_major=True)
        if after.recovering != before.recovering:
            change = "may have lost entries, and starts to recover" if after.recovering else "has recovered its log"
            yield NodeEvent(after.at, "recover", f"{after.node} {change}", is_major=True)
        if after.role == "leader" and after.commit > before.commit and (after.node, after.commit) not in writes:
            yield _commit_event(after)
    for violation in run.violations:
        if violation.at < run.experiment.end and not violation.rule:  # the page adds those, with their messages
            yield NodeEvent(violation.at, "violation", f"Violation: {violation}")
    yield from map(_overwrite_event, overwrites(run.states))
    for at, text in dict.fromkeys((firing.at, firing.text) for firing in run.firings):
        yield NodeEvent(at, "fault", f"trigger: {text}", is_major=True)


def _role_event(before: NodeState, after: NodeState) -> NodeEvent | None:
    """Describe a change of a node's role, term or leader."""
    at, node, term = after.at, after.node, after.term
    if after.role == "removed":
        return NodeEvent(at, "membership", f"{node} learns that it was removed, and stops", is_major=True)
    if after.role == "halted":
        return NodeEvent(at, "halt", f"{node} halts", is_major=True)
    if after.role == "down":
        return None  # the fault is an event already
    if after.cause == "start":
        text = f"{node} starts at term {term}, and its log ends at entry {after.last}"
        return NodeEvent(at, "restart", text, is_major=True)
    if _has_won(before, after):
        text = f"{node} becomes leader at term {term}"
        if len(after.voters) == 1:
            text += f" with its own vote: its configuration (entry {after.configuration_index}) has no other voter"
            text += ", and applies even before it is committed" * (after.configuration_index > after.commit)
        return NodeEvent(at, "lead", text, is_major=True)
    if after.role == "candidate" and term > before.term:
        return NodeEvent(at, "request", f"{node} becomes a candidate at term {term}")
    if (before.term, before.leader) == (term, after.leader):
        return None
    if after.leader:
        return NodeEvent(at, "follow", f"{node} follows {after.leader} at term {term}")
    if before.role == "leader":
        return None  # it has recorded why it steps down
    if term > before.term:
        text = f"{node} adopts the higher term {term} from {after.peer}"
        return NodeEvent(at, "newer", text, is_major=not after.voted_for)  # the report lists a vote, which implies this
    return NodeEvent(at, "timeout", f"The election timeout of {node} elapses at term {term}")


def _configuration_events(before: NodeState, after: NodeState, highest_commit: int) -> Iterator[NodeEvent]:
    """Describe a node's change to another configuration, and the first commit of one."""
    node, index, is_leader = after.node, after.configuration_index, after.role == "leader"
    if (before.voters, before.learners) != (after.voters, after.learners) and after.voters:
        members = f"voters {' '.join(after.voters)}" + f", learners {' '.join(after.learners)}" * bool(after.learners)
        verb = "appends" if is_leader else "uses"
        yield NodeEvent(after.at, "membership", f"{node} {verb} a configuration: {members} (entry {index})", is_leader)
    if is_leader and highest_commit < index <= after.commit:
        yield NodeEvent(after.at, "membership", f"{node} commits the configuration in entry {index}", is_major=True)


def _commit_event(leader: NodeState) -> NodeEvent:
    """Describe the advance of a leader's commit index."""
    term = leader.term_at(leader.commit)
    if term == leader.term:
        return NodeEvent(leader.at, "commit", f"{leader.node} advances its commit index to {leader.commit}")
    text = f"{leader.node} commits entry {leader.commit} of the earlier term {term}"
    return NodeEvent(leader.at, "unsafe commit", text, is_major=True)


def _overwrite_event(overwrite: Overwrite) -> NodeEvent:
    before, after, first, last_committed = overwrite
    text = f"{after.node} overwrites {_entries(first, before.last)} of its log"
    if not last_committed:
        return NodeEvent(after.at, "overwrite", text, is_major=True)
    text += f", although {_entries(first, last_committed)} had been committed"
    return NodeEvent(after.at, "lost", text, is_major=True)


def _entries(first: int, last: int) -> str:
    return f"entry {first}" if first == last else f"entries {first} to {last}"


def assemble_states(states: Iterable[NodeState], kills: Sequence[tuple[float, str, bool]]) -> list[NodeState]:
    """Merge the nodes' own records with the ``kills``: their time, node, and whether the disk was erased.

    Of the states before the experiment, only the last one of each node is kept, with the time 0.
    """
    latest: dict[str, NodeState] = {}
    initial: dict[str, NodeState] = {}
    merged = []
    records: list[NodeState | tuple[float, str, bool]] = [*states, *kills]
    for record in sorted(records, key=lambda record: record[0]):
        previous = latest.get(record[1])
        if isinstance(record, NodeState):
            # A simulated node's clock runs ahead while it waits for its disk, so a record may be dated after its kill.
            if previous is not None and previous.role == "down" and record.cause != "start":
                continue
            state = record
        elif previous is None:
            continue
        else:
            state = previous._replace(at=record[0], role="down", leader="", cause="kill", peer="")
            if record[2]:
                state = NodeState(state.at, state.node, "down", cause="kill")
        latest[state.node] = state
        if state.at < 0:
            initial[state.node] = state._replace(at=0.0)
        else:
            merged.append(state)
    return [*initial.values(), *merged]
