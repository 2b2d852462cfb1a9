"""Searches random experiments for a violation or an extreme measurement, and shrinks the result."""

import random
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from math import ceil, inf
from typing import NamedTuple

from ..experiments.client_history import has_harmed_clients
from ..experiments.language import ExperimentErrors, parse_experiment
from ..experiments.measures import MEASURES
from ..experiments.run import Run
from ..experiments.run_summary import applicable_measures
from .schedules import random_sequel
from .world import simulate_run

_EXTRA_TRIALS = 200
_HARM_TRIALS = 22
_SEQUELS = 16
_SEQUEL_SECONDS = 4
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


def find_violation(trials: Iterator[Trial], report: Callable[[str], None]) -> Trial | None:
    """Return the first trial with a violation, shrunk. ``report`` gets progress messages."""
    failed = next((trial for trial in trials if trial.run.violations), None)
    if failed is None:
        return None
    if failed.run.experiment.end <= failed.run.violations[0].at < inf:  # the timeline omits the final recovery
        others = (trial for trial in islice(trials, _EXTRA_TRIALS) if trial.run.violations)
        failed = next((trial for trial in others if _severity(trial).is_on_timeline), failed)
    worst = _aggravate(failed, report)  # before shrinking, because the harm may need more faults than the broken rule
    if not _severity(worst).has_consequences:  # a rule is broken in many experiments, and few of them do harm
        others = (trial for trial in islice(trials, _HARM_TRIALS) if trial.run.violations)
        worst = next((trial for trial in others if _shows_harm(trial)), worst)
    return _shrink(worst, partial(_is_as_bad, worst), report)


class _Severity(NamedTuple):
    is_on_timeline: bool
    has_harmed_clients: bool
    has_consequences: bool


def _severity(trial: Trial) -> _Severity:
    run = trial.run
    has_consequences = any(violation.rule is None for violation in run.violations)
    return _Severity(run.violations[0].at < run.experiment.end, has_harmed_clients(run), has_consequences)


def _shows_harm(trial: Trial) -> bool:
    severity = _severity(trial)
    return severity.is_on_timeline and severity.has_consequences


def _is_as_bad(original: Trial, trial: Trial) -> bool:
    """Return whether ``trial`` begins with the same violation, and shows as much."""
    descriptions = [violation.description for violation in trial.run.violations]
    return descriptions[:1] == [original.run.violations[0].description] and _severity(trial) >= _severity(original)


def _aggravate(trial: Trial, report: Callable[[str], None]) -> Trial:
    """Add faults after the first wrong step. The checks notice it long before a client would."""
    worst, at, rng = trial, trial.run.violations[0].at, random.Random(trial.seed)
    lines = [line for line in trial.text.splitlines() if not line.endswith(": end")]
    for attempt in range(1, _SEQUELS + 1):
        if at == inf or has_harmed_clients(worst.run):
            break
        report(f"looking for consequences of seed {trial.seed}: attempt {attempt} of {_SEQUELS}")
        sequel = [*random_sequel(rng, at, trial.run.experiment.nodes), f"at {ceil(at) + _SEQUEL_SECONDS}s: end"]
        longer = Trial.simulate(trial.seed, "\n".join([*lines, *sequel]))
        if longer.run.violations and _severity(longer) > _severity(worst):
            worst = longer
    return worst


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
            if lines.pop(position).endswith(": end") and trial.run.violations[:1] and trial.run.violations[0].at < inf:
                continue  # the default end is later, so every further attempt would take longer
            with suppress(ExperimentErrors):  # another statement depends on this one
                shorter = Trial.simulate(trial.seed, "\n".join(lines))
                trial = shorter if is_reproduced(shorter) else trial
    return trial
