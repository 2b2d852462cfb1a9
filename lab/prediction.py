"""Predicts commit latency from measurements of the network and the disks, assuming that consensus itself costs nothing.

A quorum of nodes must have an entry on disk, so the slowest node of the fastest quorum determines the latency. A
follower needs a round trip plus its own write.

The measurements are distributions, and the fastest of several nodes is faster than a single one, so their medians
cannot be added. Instead, this module samples each distribution and takes quantiles of the sums.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

DRAWS = 5000


@dataclass(frozen=True, slots=True)
class Baseline:
    """Disk and network timings in seconds, measured without consensus.

    ``disks`` holds the times of a write and sync on each node, the leader first. ``trips`` holds the round trips to
    each follower.
    """

    disks: Sequence[Sequence[float]]
    trips: Sequence[Sequence[float]]

    def __post_init__(self) -> None:
        if len(self.disks) != len(self.trips) + 1 or not all((*self.disks, *self.trips)):
            raise ValueError("a prediction needs the leader's disk, and each follower's disk and link")

    def __add__(self, other: Baseline) -> Baseline:
        """Combine the samples of two measurements."""
        disks = [[*a, *b] for a, b in zip(self.disks, other.disks, strict=True)]
        return Baseline(disks, [[*a, *b] for a, b in zip(self.trips, other.trips, strict=True)])


def predict(baseline: Baseline, draws: int = DRAWS, seed: int = 1) -> list[float]:
    """Return ``draws`` predicted latencies in seconds, by Monte Carlo sampling."""
    rng = random.Random(seed)
    leader, *others = baseline.disks
    latencies = []
    for _ in range(draws):
        responses = (rng.choice(t) + rng.choice(d) for t, d in zip(baseline.trips, others, strict=True))
        latencies.append(sorted([rng.choice(leader), *responses])[len(baseline.disks) // 2])
    return latencies


def quantile(values: Sequence[float], q: float) -> float:
    """Return the ``q`` quantile (0 to 1), with linear interpolation (R's type 7). Raises ValueError if there are no
    values.
    """
    if not values:
        raise ValueError("cannot compute a quantile without values")
    ordered = sorted(values)
    position = q * (len(ordered) - 1)
    below = int(position)
    if position == below or ordered[below] == inf:  # interpolating with an infinite value would give nan
        return ordered[below]
    above = min(below + 1, len(ordered) - 1)
    return ordered[below] + (ordered[above] - ordered[below]) * (position - below)
