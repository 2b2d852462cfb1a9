"""When the writes of an open-loop writer are due. Times are in seconds since the writer's start."""

import random
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from math import ceil


class Arrivals:
    """An endless schedule of ``rate`` writes per second, which are numbered from 0.

    Without a ``seed``, they are evenly spaced. With one, they are a Poisson process, whose gaps are exponential. Every
    node and the report derive the same schedule from the seed, so a new leader can continue it.
    """

    def __init__(self, rate: int, seed: int | None) -> None:
        self._rate = rate
        self._rng = None if seed is None else random.Random(seed)
        self._times = array("d")  # the random ones that have been drawn

    def due_at(self, number: int) -> float:
        if self._rng is None:
            return number / self._rate
        while len(self._times) <= number:
            previous = self._times[-1] if self._times else 0.0
            self._times.append(previous + self._rng.expovariate(self._rate))
        return self._times[number]

    def count_before(self, seconds: float) -> int:
        """Return how many writes are due before this time, which is also the number of the next one."""
        if self._rng is None:
            return max(ceil(seconds * self._rate), 0)
        while not self._times or self._times[-1] < seconds:
            self.due_at(len(self._times))
        return bisect_left(self._times, seconds)

    def number_at(self, seconds: float) -> int:
        """Return the number of the write that is due at this time, which may have a rounding error."""
        later = self.count_before(seconds)
        return min(max(later - 1, 0), later, key=lambda number: abs(self.due_at(number) - seconds))

    def gaps(self, since: float, until: float) -> Iterator[float]:
        """Yield the length of each interval without a write that overlaps the given one."""
        for number in range(self.count_before(since), self.count_before(until) + 1):
            yield self.due_at(number) - (self.due_at(number - 1) if number else 0.0)
