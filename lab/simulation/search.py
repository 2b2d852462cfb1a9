"""Searches random experiments for a violation or an extreme measurement, and shrinks the result."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from ..experiments.language import ExperimentErrors, parse_experiment
from ..experiments.measures import MEASURES
from ..experiments.run import Run
from ..experiments.run_summary import applicable_measures
from .world import simulate_run

_KEPT_FRACTION = 0.95  # of a measurement, because removing any statement changes the random timing a little


class Trial(NamedTuple):
    seed: int
    text: str
    run: Run

    @classmethod
    def simulate(cls, seed: int, text: str) -> Trial:
        return cls(seed, text, simulate_run(parse_experiment(text), seed))

    def value(self, measure: str) -> float:
        return MEASURES[measure].evaluate(self.run) if measure in applicable_measures(self.run) else 0.0


def find_violation(trials: Iterable[Trial], report: Callable[[str], None]) -> Trial | None:
    """Return the first trial with a violation, shrunk. ``report`` gets progress messages."""
    failed = next((trial for trial in trials if trial.run.violations), None)
    if failed is None:
        return None
    description = failed.run.violations[0].description
    return _shrink(failed, lambda trial: any(each.description == description for each in trial.run.violations), report)


def find_maximum(trials: Iterable[Trial], measure: str, report: Callable[[str], None]) -> Trial:
    """Return the trial with the highest value of ``measure``, shrunk."""
    worst = max(trials, key=lambda trial: trial.value(measure))
    minimum = _KEPT_FRACTION * worst.value(measure)
    return _shrink(worst, lambda trial: trial.value(measure) >= minimum, report)


def _shrink(trial: Trial, is_reproduced: Callable[[Trial], bool], report: Callable[[str], None]) -> Trial:
    """Remove statements until the result needs each remaining one."""
    previous = None
    while trial is not previous:
        previous = trial
        for position in reversed(range(len(trial.text.splitlines()))):
            lines = trial.text.splitlines()
            report(f"shrinking seed {trial.seed}: {len(lines)} statements")
            del lines[position]
            with suppress(ExperimentErrors):  # another statement depends on this one
                shorter = Trial.simulate(trial.seed, "\n".join(lines))
                trial = shorter if is_reproduced(shorter) else trial
    return trial
