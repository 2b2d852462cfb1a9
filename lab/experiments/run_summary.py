"""Describes a run as text for a terminal."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from operator import itemgetter

from ..units import duration
from .experiment import Expectation
from .history import node_events
from .measures import MEASURES, SECONDS
from .run import Run

_MIN_STALL_SECONDS = 0.1
_STALL_FACTOR = 10  # how many times longer than the p99 a wait must be to count as a stall


def format_measure(name: str, value: float) -> str:
    """Format the value of the measure ``name`` in its unit. A latency without a successful request is "never"."""
    if value == inf:
        return "never"
    return duration(value) if MEASURES[name].unit is SECONDS else f"{value:,.0f}"


def _format_result(run: Run, name: str) -> str:
    return format_measure(name, MEASURES[name].evaluate(run))


def applicable_measures(run: Run) -> list[str]:
    """Return the names of the measures that apply to this run."""
    clients = run.experiment.clients
    return [name for name, measure in MEASURES.items() if not measure.about or measure.about in clients]


def describe_run(run: Run) -> list[str]:
    """Return paragraphs with the run's events, its measures, and its unmet expectations and violations."""
    experiment = run.experiment
    figures = [
        f"    {name:<10}{_format_result(run, name):>10}   {MEASURES[name].text}" for name in applicable_measures(run)
    ]
    events = [f"    {at:>8.2f} s  {description}" for at, description in sorted(_events(run), key=itemgetter(0))]
    parts = [experiment.title, "\n".join(events), "\n".join(figures), stall_note(run), "\n".join(failures(run))]
    return [part for part in parts if part]


def failures(run: Run) -> list[str]:
    """Return a line for each unmet expectation and each violated guarantee."""
    unmet = [
        f"{expectation.text}: not met, measured {_format_result(run, expectation.measure)}"
        for expectation in unmet_expectations(run)
    ]
    return [*unmet, *map(str, run.violations)]


def stall_note(run: Run) -> str:
    """Return a warning if closed-loop writers have hidden a stall from the percentiles, and otherwise ""."""
    wait, p99 = MEASURES["wait"].evaluate(run), MEASURES["p99"].evaluate(run)
    if all(period.rate for period in run.writing) or wait < max(_MIN_STALL_SECONDS, _STALL_FACTOR * p99):
        return ""
    return (
        f"The p99 hides a stall of {duration(wait)}, because these writers send nothing while they wait.\n"
        "To include stalls, use an open-loop workload such as: writers = 100/s"
    )


def unmet_expectations(run: Run) -> list[Expectation]:
    """Return the expectations that the run did not meet."""
    return [
        expectation
        for expectation in run.experiment.expectations
        if not expectation.is_met(MEASURES[expectation.measure].evaluate(run))
    ]


def _events(run: Run) -> Iterator[tuple[float, str]]:
    """Yield the time and description of each fault, vote, snapshot transfer and major change of a node."""
    for fault in run.faults:
        yield fault.since, fault.text
        if fault.since < fault.until < run.experiment.end:
            yield fault.until, f"end of {fault.text}"
    reported = set()  # deduplicates repeated vote requests and snapshot chunks
    for message in run.messages:
        if message.kind == "request":
            description = f"{message.source} starts an election at term {message.term}"
        elif message.kind == "vote":
            description = f"{message.source} votes for {message.target}"
        elif message.kind == "state":
            description = f"{message.source} sends a snapshot to {message.target}"
        else:
            continue
        if message.sent > 0 and (description, message.term, message.last) not in reported:
            reported.add((description, message.term, message.last))
            yield message.sent, description
    yield from ((event.at, event.text) for event in node_events(run) if event.is_major)
