"""Tests whether two groups of runs differ significantly.

For each measure, the Mann-Whitney U test checks whether the runs of one group tend to have higher values than those of
the other. It assumes that the runs are independent, and nothing about the distribution of the values. The p-value is
estimated by random permutation. Holm's method corrects for testing several measures together.
"""

import random
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

_PERMUTATION_BOUNDS = (999, 9999)
"""The minimum and maximum number of random permutations."""
SIGNIFICANCE_LEVEL = 0.05
"""A difference with a lower p-value is significant."""
MIN_RUNS = 8
"""With fewer runs per group, the test can hardly reach significance after the correction."""
METHOD = (
    f"Mann-Whitney U test at {SIGNIFICANCE_LEVEL:.0%}, with Holm's correction for the number of metrics. "
    "The test assumes that the runs are independent."
)


@dataclass(frozen=True, slots=True)
class Difference:
    """The result of the test. ``higher`` is the fraction of all pairs of runs in which the second group's value is
    higher.
    """

    higher: float
    p_value: float

    @property
    def is_significant(self) -> bool:
        return self.p_value < SIGNIFICANCE_LEVEL


def compare[K](first: Mapping[K, Sequence[float]], second: Mapping[K, Sequence[float]]) -> dict[K, Difference]:
    """Test each measure that both groups have, and return the results with Holm-corrected p-values."""
    results = {name: mann_whitney(first[name], second[name]) for name in first if name in second}
    adjusted, p_value = {}, 0.0
    for rank, name in enumerate(sorted(results, key=lambda name: results[name].p_value)):
        p_value = min(max(p_value, results[name].p_value * (len(results) - rank)), 1.0)
        adjusted[name] = Difference(results[name].higher, p_value)
    return {name: adjusted[name] for name in results}


def mann_whitney(first: Sequence[float], second: Sequence[float]) -> Difference:
    """Run a two-sided Mann-Whitney U test with a permutation p-value."""
    rng = random.Random(1)
    ordered = sorted([*first, *second])
    ranks = [(bisect_left(ordered, value) + bisect_right(ordered, value) + 1) / 2 for value in (*second, *first)]
    expected = len(second) * (len(ranks) + 1) / 2
    observed = sum(ranks[: len(second)]) - expected
    permutations = min(max(1_000_000 // len(ranks), _PERMUTATION_BOUNDS[0]), _PERMUTATION_BOUNDS[1])
    deviations = (sum(rng.sample(ranks, len(second))) - expected for _ in range(permutations))
    as_extreme = 1 + sum(abs(deviation) >= abs(observed) for deviation in deviations)
    return Difference(0.5 + observed / (len(first) * len(second)), as_extreme / (permutations + 1))
