"""Assembles a run from the trace rows of the nodes. A row starts with its kind, followed by these fields:

    write     those of ``Write``
    read      those of ``Read``
    stages    the time, the node, its ``STAGES``, and each follower's round trip and fsync
    state     those of ``NodeState``
    decision  those of ``Decision``
    delivery  those of ``Delivery``
    view      those of ``View``
    timeout   the time, and why an election timeout had its length
    synced    the time, a leader's term, and the last index on its disk
    killed    the time, the node, and whether its disk was erased
    turn      those of ``LeaderChange``, only for complete servers, which record no states
    opened    the time, the node, and the peer to which it now has a connection
    sent      those of ``Message``, without the receive time
    received  those of ``Message``, without the send time
    failed    the time, the node, and why it has failed

Times are from the machine's monotonic clock.
"""

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from itertools import takewhile
from math import inf
from operator import attrgetter
from typing import Any

from ..commit_rows import from_row
from .client_history import check_reads, check_writes
from .history import assemble_states, check_leader_completeness, leader_changes
from .run import Decision, Delivery, LeaderChange, Message, NodeState, Read, Run, Stages, View, Violation, Write

CONTEXT_ROWS = ("state", "view", "synced", "opened", "sent", "received")
"""The kinds of rows from before the experiment that are needed to interpret the later ones."""
_REQUEST_TYPES = {"ask": "PreVote", "request": "RequestVote", "append": "AppendEntries", "take over": "TimeoutNow"}


def collect(
    run: Run, rows: Iterable[Sequence[Any]], began: float, values: Sequence[float] | None, read_at: float = inf
) -> None:
    """Add the trace rows to ``run``, which started at ``began``, and check for lost writes and stale reads.

    ``values`` holds the start time of each writer's last write, from a read that began at ``read_at``, after the
    experiment. It is None if the cluster has not recovered.
    """
    end = run.experiment.end
    sent: defaultdict[tuple[str, str, bool], deque[Message]] = defaultdict(deque)
    received: defaultdict[tuple[str, str, bool], list[Message]] = defaultdict(list)
    opened: defaultdict[tuple[str, str], list[float]] = defaultdict(list)
    states: list[NodeState] = []
    kills: list[tuple[float, str, bool]] = []
    for kind, *fields in rows:
        match kind:
            case "write":
                write = Write(*fields)
                run.writes.append(write._replace(began=write.began - began, ended=write.ended - began))
            case "read":
                read = Read(*fields)
                read = read._replace(began=read.began - began, ended=read.ended - began, found=read.found - began)
                run.reads.append(read)
            case "stages":
                at, node, row = fields
                run.stages.append(Stages(at - began, node, from_row(row)))
            case "turn" if fields[0] - began < end:
                run.leader_changes.append(LeaderChange(fields[0] - began, *fields[1:]))
            case "state":
                states.append(NodeState(fields[0] - began, *fields[1:]))
            case "decision" if 0 <= fields[0] - began < end:
                run.decisions.append(Decision(fields[0] - began, *fields[1:]))
            case "delivery" if fields[0] - began < end:
                run.deliveries.append(Delivery(fields[0] - began, *fields[1:]))
            case "view" if fields[0] - began < end:
                run.views.append(View(fields[0] - began, *fields[1:]))
            case "timeout":
                run.timeouts.append((fields[0] - began, fields[1]))
            case "synced" if fields[0] - began < end:
                run.leader_syncs.append((fields[1], fields[2], fields[0] - began))
            case "killed":
                kills.append((fields[0] - began, fields[1], fields[2]))
            case "opened":
                opened[fields[1], fields[2]].append(fields[0])
            case "sent":
                message = Message(*fields)
                sent[message.stream].append(message)
            case "received":
                message = Message(*fields)
                received[message.stream].append(message)
            case "failed":
                at, node, reason = fields
                when = f"at {at - began:.3f} s" if at - began < end else "after the experiment"
                run.violations.append(Violation(f"{node} has halted", 1, f"{when}: {reason}", at - began))
    run.messages = sorted(
        (
            message._replace(sent=message.sent - began, received=message.received and message.received - began)
            for stream, queue in sent.items()
            for message in _match_received(queue, received[stream], opened[stream[:2]])
            if 0 <= message.sent - began < end
        ),
        key=lambda message: message.sent,
    )
    run.decisions = sorted(_mark_delayed(run), key=attrgetter("at"))
    run.connections = [
        (at - began, a, b) for (a, b), times in opened.items() for at in times if a < b and 0 < at - began < end
    ]
    run.leader_syncs.sort()
    run.writes.sort(key=lambda write: write.ended)
    states = assemble_states(states, kills)
    run.states = [state for state in states if state.at < end]
    run.leader_changes = sorted([*run.leader_changes, *leader_changes(run.states)])
    run.violations[:0] = check_leader_completeness(states)  # first, because it is the cause if a node has halted
    if values is None:
        run.violations.append(Violation("the cluster did not recover", 1, "even after all faults had ended"))
    final = None if values is None else [value - began for value in values]
    run.violations += check_writes(run, states, final, read_at - began)
    run.violations += check_reads(run)
    # Requests that finished after the end did so without faults, so they are dropped.
    run.writes = [write for write in run.writes if write.ended < end]
    run.reads = [read for read in run.reads if read.ended < end]
    entries = {(write.node, write.entry) for write in run.writes}
    run.stages = [stages for stages in run.stages if (stages.node, stages.trace["index"]) in entries]


def _mark_delayed(run: Run) -> Iterable[Decision]:
    """Yield the decisions, and mark those about a request that TCP has delivered only after a partition. Its sender may
    have become the leader since, so the rejection would otherwise make no sense."""
    arrivals: defaultdict[tuple[str, str, str, int], list[Message]] = defaultdict(list)
    for message in run.messages:
        if message.received and message.kind in _REQUEST_TYPES:
            arrivals[message.source, message.target, _REQUEST_TYPES[message.kind], message.term].append(message)
    for requests in arrivals.values():
        requests.sort(key=attrgetter("received"))
    partitions = [fault for fault in run.faults if fault.text.startswith("partition")]
    for decision in run.decisions:
        link = decision.peer, decision.node
        requests = arrivals[*link, decision.request, decision.term]
        count = bisect_right(requests, decision.at, key=attrgetter("received"))
        sent = requests[count - 1].sent if count else decision.at
        if any(link in fault.links and fault.since <= sent < fault.until <= decision.at for fault in partitions):
            text = decision.text.replace(f" {decision.request}", f" a delayed {decision.request}", 1)
            yield decision._replace(text=text, is_delayed=True)
        else:
            yield decision


def _match_received(sent: deque[Message], received: Iterable[Message], opened: Sequence[float]) -> Iterable[Message]:
    """Yield each sent message with its receive time filled in. ``opened`` are the times at which the sender got a new
    connection.

    Messages arrive in order, so skipped ones were lost. The sending of the first ones received may not be recorded.
    """
    for arrived in received:
        connections = bisect_right(opened, arrived.received)
        position = _find_sent(sent, arrived, opened[connections - 1] if connections else 0.0)
        if position is not None:
            for _ in range(position):
                yield sent.popleft()
            yield sent.popleft()._replace(received=arrived.received)
    yield from sent


def _find_sent(sent: Iterable[Message], arrived: Message, connected_at: float) -> int | None:
    """Return the position of the message that has arrived.

    Heartbeats and repeated requests look alike. A connection loses nothing while it lasts, so the first match on the
    current connection is the right one. Earlier matches were lost with an earlier connection.
    """
    earlier = None
    for position, message in enumerate(takewhile(lambda message: message.sent <= arrived.received, sent)):
        if _is_same_message(message, arrived):
            if message.sent >= connected_at:
                return position
            earlier = position if earlier is None else earlier
    return earlier


def _is_same_message(message: Message, arrived: Message) -> bool:
    """Return whether two messages are equal apart from their times and durations."""
    return not message.dropped and message.identity == arrived.identity
