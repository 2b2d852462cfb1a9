"""Checks every response that the clients of a run have received.

Each key has one writer, whose values are the start times of its writes. Values therefore only grow, and no read may
return less than any client had seen when that read began.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import accumulate
from operator import attrgetter

from .run import NodeState, Read, Run, Violation, Write

LOST_WRITE, STALE_READ = "an acknowledged write was lost", "a read returned a stale value"
_ROUNDING_SECONDS = 1e-6


def has_harmed_clients(run: Run) -> bool:
    return any(violation.description in (LOST_WRITE, STALE_READ) for violation in run.violations)


def check_writes(
    run: Run, states: Sequence[NodeState], values: Sequence[float] | None, read_at: float
) -> list[Violation]:
    """Return a violation if an acknowledged write is missing from a later leader's log or from the final ``values``.

    Those need not have a write that was still in progress when their read began, at ``read_at``.
    """
    writes = [write for write in run.writes if write.entry]
    lost = dict(_overwritten(writes, states))
    for write in writes:
        if values is not None and write.ended <= read_at and values[write.client] < write.began - _ROUNDING_SECONDS:
            lost.setdefault(write, "")
    if not lost:
        return []
    first = min(lost, key=attrgetter("began"))
    return [Violation(LOST_WRITE, len(lost), f"at {first.began:.3f} s{lost[first]}")]


def _overwritten(writes: Sequence[Write], states: Sequence[NodeState]) -> Iterator[tuple[Write, str]]:
    """Yield the writes that a later leader has discarded. The writer's next value hides that from the final read."""
    leading: defaultdict[str, list[NodeState]] = defaultdict(list)
    first_commits: dict[int, NodeState] = {}
    for state in states:
        if state.role == "leader":
            leading[state.node].append(state)
            if state.term_at(state.commit) == state.term:
                first_commits.setdefault(state.term, state)
    for write in writes:
        if count := bisect_right(leading[write.node], write.ended, key=attrgetter("at")):
            term = leading[write.node][count - 1].term_at(write.entry)
            for later in first_commits.values():
                if term and later.term > term and write.entry >= later.first and later.term_at(write.entry) != term:
                    detail = (
                        f", writer {write.client} sent a write that {write.node} acknowledged as entry {write.entry}"
                    )
                    yield write, f"{detail}, but {later.node} led term {later.term} without it"
                    break


def stale_reads(run: Run) -> list[Read]:
    """Return the reads that returned an older value than a write or a read that had completed before them."""
    reads = [read for read in run.reads if read.entry]
    seen: defaultdict[int, list[tuple[float, float]]] = defaultdict(list)  # the time and the value, by writer
    for write in run.writes:
        if write.entry:
            seen[write.client].append((write.ended, write.began))
    for read in reads:
        seen[read.writer].append((read.ended, read.found))
    for responses in seen.values():
        responses.sort()
    newest = {writer: list(accumulate((value for _, value in responses), max)) for writer, responses in seen.items()}
    return [
        read
        for read in reads
        if (count := bisect_left(seen[read.writer], (read.began,)))
        and read.found < newest[read.writer][count - 1] - _ROUNDING_SECONDS
    ]


def check_reads(run: Run) -> list[Violation]:
    if not (stale := stale_reads(run)):
        return []
    first = min(stale, key=attrgetter("began"))
    location = f"at {first.began:.3f} s on {first.node}"
    states = {state.node: state for state in run.states if state.at <= first.began}
    if (own := states.get(first.node)) and own.role == "leader":
        leader = max((state for state in states.values() if state.role == "leader"), key=attrgetter("term"))
        if leader is not own:
            drifts = "clock-rate" in run.experiment.keywords
            cause = "whose lease had not expired on its own clock" if drifts else "which still served reads"
            location += f", {cause} although {leader.node} was already leader"
    return [Violation(STALE_READ, len(stale), location, first.ended)]
