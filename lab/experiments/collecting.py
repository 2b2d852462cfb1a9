"""Assembles a run from the trace rows of the nodes. A row starts with its kind, followed by these fields:

    write     those of ``Write``
    read      those of ``Read``
    stages    the time, the node, its ``STAGES``, and each follower's round trip and fsync
    turn      those of ``LeaderChange``
    sent      those of ``Message``, without the receive time
    received  those of ``Message``, without the send time
    failed    the time, the node, and why it has failed

Times are from the machine's monotonic clock.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Any

from .run import STAGES, LeaderChange, Message, Read, Run, Stages, Violation, Write


def collect(run: Run, rows: Iterable[Sequence[Any]], began: float, values: Sequence[float]) -> None:
    """Add the trace rows to ``run``, which started at ``began``, and check for lost writes and stale reads.

    ``values`` holds the start time of each writer's last write, as read after the experiment.
    """
    end = run.experiment.end
    sent: defaultdict[tuple[str, str], deque[Message]] = defaultdict(deque)
    received: defaultdict[tuple[str, str], list[Message]] = defaultdict(list)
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
                at, node, times, followers = fields
                trips = {name: {"round_trip": trip, "fsync": fsync} for name, (trip, fsync) in followers.items()}
                trace = dict(zip(STAGES, times, strict=True)) | {"followers": trips}
                run.stages.append(Stages(at - began, node, trace))
            case "turn" if fields[0] - began < end:
                run.leader_changes.append(LeaderChange(fields[0] - began, *fields[1:]))
            case "sent":
                message = Message(*fields)
                sent[message.source, message.target].append(message)
            case "received":
                message = Message(*fields)
                received[message.source, message.target].append(message)
            case "failed":
                run.violations.append(Violation(f"{fields[1]} has halted", 1, str(fields[2])))
    run.messages = sorted(
        (
            message._replace(sent=message.sent - began, received=message.received and message.received - began)
            for pair, queue in sent.items()
            for message in _match_received(queue, received[pair])
            if message.sent - began < end
        ),
        key=lambda message: message.sent,
    )
    run.writes.sort(key=lambda write: write.ended)
    run.leader_changes.sort()
    run.violations += _check_lost_writes(run, [value - began for value in values])
    run.violations += _check_stale_reads(run)
    # Requests that finished after the end did so without faults, so they are dropped.
    run.writes = [write for write in run.writes if write.ended < end]
    run.reads = [read for read in run.reads if read.ended < end]
    entries = {(write.node, write.entry) for write in run.writes}
    run.stages = [stages for stages in run.stages if (stages.node, stages.trace["index"]) in entries]


def _match_received(sent: deque[Message], received: Iterable[Message]) -> Iterable[Message]:
    """Yield each sent message with its receive time filled in.

    Messages arrive in order, so skipped ones were lost. The first ones received may have been sent before the
    experiment.
    """
    for arrived in received:
        # consumed immediately
        candidates = takewhile(lambda message: message.sent <= arrived.received, sent)  # noqa: B023  # used eagerly
        position = next((index for index, message in enumerate(candidates) if _is_same_message(message, arrived)), None)
        if position is not None:
            for _ in range(position):
                yield sent.popleft()
            yield sent.popleft()._replace(received=arrived.received)
    yield from sent


def _is_same_message(message: Message, arrived: Message) -> bool:
    """Return whether two messages are equal apart from their send and receive times."""
    return message[:3] == arrived[:3] and message[5:] == arrived[5:]


def _check_lost_writes(run: Run, values: Sequence[float]) -> list[Violation]:
    """Return a violation if an acknowledged write is missing from the final values."""
    last: dict[int, float] = {}
    for write in run.writes:
        if write.entry:
            last[write.client] = max(last.get(write.client, 0.0), write.began)
    lost = sorted(began for writer, began in last.items() if values[writer] < began - 1e-6)
    return [Violation("an acknowledged write was lost", len(lost), f"at {lost[0]:.3f} s")] if lost else []


def _check_stale_reads(run: Run) -> list[Violation]:
    """Return a violation if a read returned an older value than one that was acknowledged before the read started."""
    ends: defaultdict[int, list[float]] = defaultdict(list)
    begins: defaultdict[int, list[float]] = defaultdict(list)
    for write in run.writes:  # sorted by end time
        if write.entry:
            ends[write.client].append(write.ended)
            begins[write.client].append(max([write.began, *begins[write.client][-1:]]))
    stale_reads: list[Read] = []
    for read in run.reads:
        before = bisect_left(ends[read.writer], read.began)
        if read.entry and before and read.found < begins[read.writer][before - 1] - 1e-6:
            stale_reads.append(read)
    if not stale_reads:
        return []
    first = min(stale_reads, key=lambda read: read.began)
    location = f"at {first.began:.3f} s on {first.node}"
    return [Violation("a read returned a stale value", len(stale_reads), location)]
