"""Explains the long waits of clients by the steps of their requests, and measures how far the followers lag."""

from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from operator import attrgetter
from statistics import median
from typing import NamedTuple

from ..units import byte_size, duration
from .measures import Wait, read_waits, write_waits
from .request_path import RequestPaths, Step
from .run import NodeState, Run

_MIN_WAIT_SECONDS = 0.01
_MIN_SHARE = 0.1  # of a wait, for a cause to be listed
_NOTES = {
    "disk-delay": "A node finishes a running sync before it syncs newer entries. Each new log segment (1 MiB in a "
    "simulation) takes additional syncs.",
    "loss": "TCP holds back all later data until it has retransmitted a lost packet, which can take over 200 ms.",
    "partition": "TCP doubles the pause between retransmissions, so a link can stay silent after its partition ends.",
    "bandwidth": "Entries and snapshots share one queue on a link. Heartbeats and votes do not wait in it.",
}
"""Why a statement can delay a request for longer than its value suggests."""


class Cause(NamedTuple):
    """The total time that a request has spent in steps of one kind. ``step`` is the longest of these, and ``others``
    are the steps of the other missing voters at that time. ``conditions`` are the statements that affect ``step``."""

    seconds: float
    step: Step
    step_seconds: float
    conditions: list[str]
    others: list[Step]


class ExplainedWait(NamedTuple):
    """A wait for a ``request``, which is a write or a read, with its causes from the longest to the shortest."""

    request: str
    wait: Wait
    causes: list[Cause]


class Lag(NamedTuple):
    """The most ``entries`` of the leader's log that ``node`` has lacked, the first time ``at`` which it did, and the
    longest time in ``seconds`` for which it has lacked any entry."""

    node: str
    entries: int
    at: float
    seconds: float
    entries_at_end: int


def explain_waits(run: Run) -> list[ExplainedWait]:
    """Explain the long waits in order of time. Of concurrent writes of one size, or concurrent reads on one node,
    only the longest is followed. Complete servers record no events to follow."""
    if not run.states:
        return []
    paths = RequestPaths(run)
    events = {state.at for state in run.states}
    events.update(at for message in run.messages for at in (message.sent, message.received))
    events.update(at for fault in run.faults for at in (fault.since, fault.until))
    times = sorted(events)
    writes, reads = list(write_waits(run)), list(read_waits(run))
    waits = []
    for size in {wait.size for wait in writes}:
        waits += [("write", wait) for wait in _longest(wait for wait in writes if wait.size == size)]
    for node in run.experiment.nodes:
        waits += [("read", wait) for wait in _longest(wait for wait in reads if wait.node == node)]
    explained = [ExplainedWait(request, wait, _causes(run, paths, times, request, wait)) for request, wait in waits]
    return sorted(explained, key=attrgetter("wait"))


def _longest(waits: Iterable[Wait]) -> list[Wait]:
    """Return the long waits that overlap no longer one."""
    chosen: list[Wait] = []
    for wait in sorted((wait for wait in waits if wait.seconds >= _MIN_WAIT_SECONDS), key=lambda wait: -wait.seconds):
        count = bisect_left(chosen, wait.until, key=attrgetter("since"))
        if not count or chosen[count - 1].until <= wait.since:
            insort(chosen, wait)
    return chosen


def _causes(run: Run, paths: RequestPaths, times: Sequence[float], request: str, wait: Wait) -> list[Cause]:
    """Locate the request between each two events, and add up the time by what it waits for."""
    seconds: defaultdict[str, defaultdict[Step, float]] = defaultdict(lambda: defaultdict(float))
    last_seen: dict[Step, tuple[float, list[Step]]] = {}
    inner = times[bisect_right(times, wait.since) : bisect_left(times, wait.until)]
    for start, end in pairwise([wait.since, *inner, wait.until]):
        at = (start + end) / 2
        step, *others = (
            paths.write(at, wait.entry, wait.until) if request == "write" else paths.read(at, wait.node, wait.since)
        )
        seconds[step.what][step] += end - start
        last_seen[step] = end, others
    causes = []
    for steps in seconds.values():
        step = max(steps, key=steps.__getitem__)
        end, others = last_seen[step]
        step_seconds, blocked_since = steps[step], paths.blocked_since(step)
        conditions = _conditions(run, step, min(wait.since, blocked_since), end)
        if step.since - blocked_since >= _MIN_WAIT_SECONDS:
            step = step._replace(event=f"{step.event}, held up by a message in transit since {blocked_since:.2f} s")
        causes.append(Cause(sum(steps.values()), step, step_seconds, conditions, others))
    return sorted(causes, key=lambda cause: -cause.seconds)


def _conditions(run: Run, step: Step, since: float, until: float) -> list[str]:
    """Return the latest statement of each kind that has affected a step's link, disk or timer in this interval."""
    links = {(step.node, step.target), (step.target, step.node)}
    latest = {
        (condition.text.split()[0], link): condition
        for condition in sorted(run.conditions, key=attrgetter("since"))
        if condition.since < until and since < condition.until
        if condition.text.startswith("clock-rate") == (step.resource == "consensus")
        for link in sorted(links.intersection(condition.links))
    }
    end = min(until, run.experiment.end) - _MIN_WAIT_SECONDS
    return [each.text + f" until {each.until:.2f} s" * (each.until < end) for each in dict.fromkeys(latest.values())]


def describe_waits(run: Run) -> list[str]:
    """Return lines on the longest of the waits that have the same main cause, and occur during the same faults."""
    groups: defaultdict[tuple[object, ...], list[ExplainedWait]] = defaultdict(list)
    for each in explain_waits(run):
        request, wait, (cause, *_) = each
        faults = frozenset(fault.text for fault in run.faults if fault.since < wait.until and wait.since < fault.until)
        # Followers with equal conditions take turns in completing the quorum.
        subject = tuple(text.partition(" until ")[0] for text in cause.conditions) or cause.step.what
        groups[wait.node if request == "read" else wait.size, cause.step.resource, subject, faults].append(each)
    keywords = {text.split()[0] for first, *_ in groups.values() for text in first.causes[0].conditions}
    notes = [note for keyword, note in _NOTES.items() if keyword in keywords]
    return [line for group in groups.values() for line in _describe(run, group)] + notes


def _describe(run: Run, group: Sequence[ExplainedWait]) -> Iterator[str]:
    request, wait, causes = max(group, key=lambda each: each.wait.seconds)
    subject = f"A write of {byte_size(wait.size)}" if request == "write" else f"A read on {wait.node}"
    period = f"from {wait.since:.2f} s to {wait.until:.2f} s" + ", without a response" * (not wait.entry)
    yield f"{subject} waited {duration(wait.seconds)}, {period}, longest for {causes[0].step.what}:"
    for position, (seconds, step, step_seconds, conditions, others) in enumerate(causes):
        if not position or seconds >= _MIN_SHARE * wait.seconds:
            settings = f" ({'; '.join(conditions)})" if conditions else ""
            part = f"{duration(step_seconds)} of it " * (duration(step_seconds) != duration(seconds))
            yield f"    {duration(seconds):>8}   {step.resource}: {_describe_step(step, part)}{settings}"
            yield from (f"{'':15}meanwhile also for {_describe_step(other)}" for other in others)
    if len(group) > 1:
        typical = duration(median(each.wait.seconds for each in group))
        period = f"from {group[0].wait.since:.2f} s to {group[-1].wait.until:.2f} s"
        yield f"    It is the longest of {len(group)} such waits {period}. Their median is {typical}."


def _describe_step(step: Step, part: str = "") -> str:
    return f"{step.what}, {part}since {step.since:.2f} s, when {step.event}"


def _match_index(state: NodeState, leader: NodeState) -> int:
    """Return the index up to which a log equals the leader's. It is the end of a term in one of the two logs."""
    ends = (state.last, leader.last, *(start - 1 for start, _ in (*state.terms, *leader.terms)))
    shared = (index for index in ends if (term := state.term_at(index)) is not None and term == leader.term_at(index))
    return max(shared, default=min(state.last, leader.first))  # compacted entries cannot be compared


def follower_lags(run: Run) -> list[Lag]:
    """Return the lag of each node that has been a follower or a learner, including the time when it was down."""
    paths, lags = RequestPaths(run), dict[str, Lag]()
    lacking_since: dict[str, float] = {}  # when the leader appended the oldest entry that a node lacks
    for at in dict.fromkeys([*(state.at for state in run.states), run.experiment.end]):
        for node, since in lacking_since.items():
            lags[node] = lags[node]._replace(seconds=max(lags[node].seconds, at - since))
        lacking_since.clear()
        leader = paths.leader(at)
        for node in (*leader.voters, *leader.learners) if leader.role == "leader" else ():
            if entries := leader.last - (last := _match_index(paths.state(node, at), leader)):
                lacking_since[node] = paths.appended_at(leader, last + 1)
            if node != leader.node or node in lags:
                lag = lags.get(node) or Lag(node, entries, at, 0.0, entries)
                largest = lag._replace(entries=entries, at=at) if entries > lag.entries else lag
                lags[node] = largest._replace(entries_at_end=entries)
    return [lags[node] for node in run.experiment.nodes if node in lags]


def describe_lags(run: Run) -> list[str]:
    """Return a heading and a line for each follower."""
    lines = [
        f"    {lag.node:<10}{lag.entries:>10,}   at {lag.at:.2f} s, and {lag.entries_at_end:,} at the end"
        + f". It was up to {duration(lag.seconds)} behind" * (lag.seconds >= _MIN_WAIT_SECONDS)
        for lag in follower_lags(run)
    ]
    return (
        ["Largest lag of each follower, in entries of the leader's log that its own log lacked:", *lines]
        if lines
        else []
    )
