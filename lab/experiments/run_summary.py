"""Describes a run as text for a terminal."""

from __future__ import annotations

from collections.abc import Iterator

from ..units import duration
from .experiment import Expectation
from .measures import MEASURES, SECONDS
from .run import Run


def format_measure(name: str, value: float) -> str:
    """Format the value of the measure ``name`` in its unit."""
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
    events = [f"    {at:>8.2f} s  {description}" for at, description in sorted(_events(run))]
    unmet = [
        (
            f"{expectation.text}: not met, measured "
            f"{format_measure(expectation.measure, MEASURES[expectation.measure].evaluate(run))}"
        )
        for expectation in unmet_expectations(run)
    ]
    parts = [experiment.title, "\n".join(events), "\n".join(figures), "\n".join([*unmet, *map(str, run.violations)])]
    return [part for part in parts if part]


def unmet_expectations(run: Run) -> list[Expectation]:
    """Return the expectations that the run did not meet."""
    return [
        expectation
        for expectation in run.experiment.expectations
        if not expectation.is_met(MEASURES[expectation.measure].evaluate(run))
    ]


def _events(run: Run) -> Iterator[tuple[float, str]]:
    """Yield the time and description of each fault, vote, snapshot transfer and new leader."""
    for fault in run.faults:
        yield fault.since, fault.text
        if fault.until < run.experiment.end:
            yield fault.until, f"end of {fault.text}"
    reported = set()  # deduplicates repeated vote requests and snapshot chunks
    for message in run.messages:
        if message.kind == "request":
            description = f"{message.source} starts an election at term {message.term}"
        elif message.kind == "vote":
            description = f"{message.source} votes for {message.target}"
        elif message.kind == "state":
            description = f"{message.source} sends a snapshot to {message.target}, which is too far behind"
        else:
            continue
        if message.sent > 0 and (description, message.term, message.last) not in reported:
            reported.add((description, message.term, message.last))
            yield message.sent, description
    for turn in run.leader_changes:
        if turn.leader == turn.node:
            yield turn.at, f"{turn.node} becomes leader at term {turn.term}"
