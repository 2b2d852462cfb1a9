"""Summarizes the runs for each value of ``-vary``, and tests whether neighbours differ. Times are in seconds."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from itertools import pairwise
from math import inf
from typing import Any, NamedTuple

from .commit import LatencyBreakdown, latency_breakdown, typical_commit
from .comparison import compare
from .experiments.outcomes import Outcome
from .experiments.run import Run
from .experiments.speedup import median_speedups
from .load import Load
from .prediction import quantile

LATENCIES = ("median", "p99")
WITHIN_NOISE = "within the noise"

Row = dict[str, Any]
"""The results for one value, as ``-format=json`` prints them. An infinite latency is None."""


class NoCommits(ValueError):
    """A run has no latency, because no write was committed."""


class Sample(NamedTuple):
    """One run. ``rate`` and ``shared`` are as in ``Load``."""

    outcome: Outcome
    rate: float
    shared: float
    parts: LatencyBreakdown

    @classmethod
    def from_run(cls, run: Run, number: int) -> Sample:
        """Raises NoCommits."""
        try:
            load = Load.from_run(run)
        except ValueError:
            raise NoCommits from None
        parts = latency_breakdown(typical_commit(load.commits))
        return cls(Outcome.from_run(run, number), load.rate, load.shared, parts)


def build_rows(samples: Mapping[str, Sequence[Sample]]) -> list[Row]:
    """Return a row for each value. Its ``change`` says how each latency differs from that of the previous value."""
    changes = _changes(samples)
    return [{"value": value, **_summarize(runs), "change": changes[value]} for value, runs in samples.items()]


def _measured(samples: Sequence[Sample], name: str) -> list[float]:
    return [sample.outcome.measures[name] for sample in samples]


def _exported(seconds: float) -> float | None:
    return None if seconds == inf else seconds


def _summarize(samples: Sequence[Sample]) -> Row:
    latencies = {name: _measured(samples, name) for name in LATENCIES}
    # The medians of the parts would not add up, so they all come from the run in the middle.
    middle = sorted(samples, key=lambda sample: sample.outcome.measures["median"])[len(samples) // 2]
    return {
        "rate": quantile([sample.rate for sample in samples], 0.5),
        "shared": quantile([sample.shared for sample in samples], 0.5),
        **{name: _exported(quantile(values, 0.5)) for name, values in latencies.items()},
        "parts": asdict(middle.parts),
        "runs": len(samples),
        "range": {name: [_exported(min(values)), _exported(max(values))] for name, values in latencies.items()},
        "predicted": median_speedups([sample.outcome.predicted for sample in samples]),
    }


def _changes(samples: Mapping[str, Sequence[Sample]]) -> dict[str, dict[str, str]]:
    """All differences are tested together, because a long table would otherwise show some by chance."""
    changes: dict[str, dict[str, str]] = {value: {} for value in samples}
    if any(len(runs) == 1 for runs in samples.values()):
        return changes
    before, after = {}, {}
    for previous, value in pairwise(samples):
        for name in LATENCIES:
            before[value, name] = _measured(samples[previous], name)
            after[value, name] = _measured(samples[value], name)
    for (value, name), difference in compare(before, after).items():
        direction = "higher" if difference.higher > 0.5 else "lower"
        changes[value][name] = direction if difference.is_significant else WITHIN_NOISE
    return changes
