"""Summarizes many runs of an experiment and points out the outliers."""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from ..prediction import quantile
from .experiment import Experiment
from .measures import MEASURES
from .run import Run
from .run_summary import NO_VIOLATION_NOTE, applicable_measures, format_measure, unfired_triggers, unmet_expectations
from .speedup import Speedups, predict_speedups

_MAX_LISTED_RUNS = 10


class Outcome(NamedTuple):
    """The result of one run. ``number`` is its seed if it was simulated, and otherwise its sequence number.

    ``failed`` lists the unmet expectations and the violated Raft guarantees. The later fields do not fail a run.
    """

    number: int
    measures: Mapping[str, float]
    failed: Sequence[str]
    unfired_triggers: Sequence[str] = ()
    progress_warnings: Sequence[str] = ()
    predicted: Speedups | None = None

    @property
    def exported_measures(self) -> dict[str, float | None]:
        """The measures for JSON and CSV, with None in place of an infinite latency."""
        return {name: None if value == inf else value for name, value in self.measures.items()}

    @classmethod
    def from_run(cls, run: Run, number: int) -> Outcome:
        """Summarize a run as its metrics, unmet expectations and violated guarantees. ``number`` is its seed or
        sequence number.
        """
        failed = [expectation.text for expectation in unmet_expectations(run)] + [
            violation.description for violation in run.violations
        ]
        measures = {name: MEASURES[name].evaluate(run) for name in applicable_measures(run)}
        warnings = [violation.description for violation in run.progress_warnings]
        return cls(number, measures, failed, unfired_triggers(run), warnings, predict_speedups(run))


def summarize_runs(experiment: Experiment, outcomes: Sequence[Outcome], label: str) -> list[str]:
    """Return paragraphs on the distribution of each measure, the most extreme runs and the failed runs. ``label`` is
    "seed" or "run".
    """
    rows = [f"    {'':<10}{'median':>10}{'1 in 100':>10}{'most':>10}   {label}"]
    for name in outcomes[0].measures:
        values = [outcome.measures[name] for outcome in outcomes]
        worst = max(outcomes, key=lambda outcome: outcome.measures[name])
        columns = quantile(values, 0.5), quantile(values, 0.99), worst.measures[name]
        rows.append(
            f"    {name:<10}"
            + "".join(f"{format_measure(name, value):>10}" for value in columns)
            + f"   {worst.number}"
        )
    parts = [experiment.title, f"{len(outcomes)} runs:", "\n".join(rows)]
    failed = failed_runs(outcomes)
    expected = [expectation.text for expectation in experiment.expectations]
    if all(failure in expected for failure in failed):
        parts.append(NO_VIOLATION_NOTE)
    for trigger in experiment.triggers:
        numbers = [outcome.number for outcome in outcomes if trigger.text in outcome.unfired_triggers]
        if numbers:
            parts.append(f"{trigger.text}: never triggered in {list_runs(numbers, label)}")
    for warning in sorted({warning for outcome in outcomes for warning in outcome.progress_warnings}):
        numbers = [outcome.number for outcome in outcomes if warning in outcome.progress_warnings]
        parts.append(f"Warning: {warning}: in {list_runs(numbers, label)}")
    for failure, numbers in failed.items():
        qualifier = "not met in" if failure in expected else "in"
        parts.append(f"{failure}: {qualifier} {list_runs(numbers, label)}")
    return [part for part in parts if part]


def failed_runs(outcomes: Sequence[Outcome]) -> dict[str, list[int]]:
    """Return the numbers of the runs in which each failure has occurred."""
    failed: dict[str, list[int]] = {}
    for outcome in outcomes:
        for failure in outcome.failed:
            failed.setdefault(failure, []).append(outcome.number)
    return failed


def list_runs(numbers: Sequence[int], label: str) -> str:
    named = ", ".join(map(str, numbers[:_MAX_LISTED_RUNS])) + ", ..." * (len(numbers) > _MAX_LISTED_RUNS)
    return f"{len(numbers)} of the runs: {label} {named}"
