"""Counters, timings and gauges. Recording a value is cheap; the work is done when metrics are read.

Names have dots and no configured prefix (``core.handle_request``). Labels are keyword arguments. Look up a series that
is used often once, and keep it::

    self._lookups = metrics.timing("token.lookup")
    ...
    self._lookups.observe(perf_counter() - began)

Use all of this only from the thread of the event loop.
"""

import math
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple
from weakref import WeakValueDictionary

from ..common.records import record_class

Labels = tuple[tuple[str, str], ...]
"""Sorted by name."""

INTERVAL = 10.0
"""Length in seconds of the intervals over which current values are aggregated."""
_MAX_IDLE_INTERVALS = int(86_400 / INTERVAL)  # a series is dropped after this many intervals without a value
_MAX_SAMPLES = 256  # number of values in an interval from which quantiles are calculated


class Key(NamedTuple):
    """The identity of a series."""

    name: str
    labels: Labels = ()


class Value(NamedTuple):
    """The current value of a series."""

    key: Key
    value: float


@record_class(frozen=True, slots=True)
class Summary:
    """The values observed during a period. ``recent``: the last of them."""

    count: int = 0
    total: float = 0.0
    low: float = 0.0
    high: float = 0.0
    recent: tuple[float, ...] = ()

    @property
    def mean(self) -> float:
        return self.total / self.count if self.count else 0.0

    @property
    def deviation(self) -> float:
        """Sample standard deviation, of the recent values."""
        if len(self.recent) < 2:
            return 0.0
        mean = math.fsum(self.recent) / len(self.recent)
        return math.dist(self.recent, (mean,) * len(self.recent)) / math.sqrt(len(self.recent) - 1)


def quantile(ordered: Sequence[float], share: float) -> float:
    """Return the quantile ``share`` (0 to 1) of sorted values, or NaN if there are none."""
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)] if ordered else math.nan


EMPTY_SUMMARY = Summary()


class Counter:
    """A value that only grows."""

    def __init__(self, key: Key) -> None:
        self.key = key
        self.value = 0.0
        self.idle = 0  # intervals since the last change
        self.last = 0.0  # in the last whole interval
        self._interval_start_value = 0.0

    def add(self, amount: float = 1) -> None:
        self.value += amount

    @property
    def current(self) -> float:
        """The increase since the last complete interval. A counter that is kept elsewhere starts again when the server
        is unsealed."""
        return self.value - self._interval_start_value if self.value >= self._interval_start_value else self.value

    def end_interval(self) -> None:
        """Close the current interval, and record its increase in ``last``."""
        self.last, self._interval_start_value = self.current, self.value
        self.idle = 0 if self.last else self.idle + 1


class Timing:
    """Durations, shown in milliseconds; or other quantities, shown unchanged."""

    def __init__(self, key: Key, scale: float = 1000.0) -> None:
        """``scale``: the factor between observed and shown values."""
        self.key = key
        self.scale = scale
        self.count = 0
        self.total = 0.0
        self.idle = 0  # intervals since the last value
        self.last = EMPTY_SUMMARY  # the last whole interval
        self._buffer: list[float] = []
        self.observe: Callable[[float], None] = self._buffer.append
        """Record a value (a duration in seconds). This is called several times for every request, so it only stores the
        value."""
        self._recent: list[float] = []  # an empty deque would double the size of an idle series
        self._low, self._high = math.inf, -math.inf
        self._start = (0, 0.0)  # count and total when the interval began

    def observe_equal(self, value: float, count: int) -> None:
        self._buffer += [value] * count

    def add(self, observed: Summary) -> None:
        """Add the values that another process has observed."""
        self.flush()
        self.count += observed.count
        self.total += observed.total
        self._low, self._high = min(self._low, observed.low), max(self._high, observed.high)
        self._recent = [*self._recent, *observed.recent][-_MAX_SAMPLES:]

    def flush(self) -> None:
        """Process the recorded values. Afterwards ``count`` and ``total`` are up to date."""
        if not (buffer := self._buffer):
            return
        self.count += len(buffer)
        self.total += sum(buffer)
        self._low, self._high = min(self._low, min(buffer)), max(self._high, max(buffer))
        self._recent = (self._recent + buffer)[-_MAX_SAMPLES:]
        buffer.clear()

    @property
    def current(self) -> Summary:
        """The values since the last complete interval."""
        self.flush()
        count, total = self._start
        if self.count == count:
            return EMPTY_SUMMARY
        return Summary(self.count - count, self.total - total, self._low, self._high, tuple(self._recent))

    def end_interval(self) -> None:
        """Close the current interval, and record its summary in ``last``."""
        self.last = self.current
        self.idle = 0 if self.last.count else self.idle + 1
        self._start = (self.count, self.total)
        self._low, self._high = math.inf, -math.inf
        self._recent.clear()


class Metrics:
    """All series of a server.

    A series exists as long as other code refers to it, and for a day after its last value. Otherwise mounts and
    namespaces that come and go would leave more and more of them.
    """

    def __init__(self) -> None:
        self._counters: WeakValueDictionary[Key, Counter] = WeakValueDictionary()
        self._timings: WeakValueDictionary[Key, Timing] = WeakValueDictionary()
        self._retained: set[Counter | Timing] = set()  # those with a value in the last day
        self._gauges: dict[str, Callable[[], Iterable[Value]]] = {}
        self._counts: dict[str, Callable[[], Iterable[Value]]] = {}
        self.interval_ended_at = 0.0  # when the last whole interval ended, seconds since the epoch; 0: there was none

    # For code that records values

    def counter(self, name: str, /, **labels: str) -> Counter:
        """Return the counter with this name and labels, creating it if necessary."""
        return self._counter(_key(name, labels))

    def timing(self, name: str, scale: float = 1000.0, /, **labels: str) -> Timing:
        """Return the timing with this name and labels, creating it if necessary."""
        key = _key(name, labels)
        timing = self._timings.get(key)
        if timing is None:
            timing = Timing(key, scale)
            self.adopt(timing)
        return timing

    def adopt(self, timing: Timing) -> None:
        """Include a timing that was created elsewhere."""
        self._timings[timing.key] = timing
        self._retained.add(timing)

    def count(self, name: str, amount: float = 1, /, **labels: str) -> None:
        """Add to a counter. Only for events that do not happen thousands of times a second."""
        self.counter(name, **labels).add(amount)

    def observe(self, name: str, seconds: float, /, **labels: str) -> None:
        """Record a duration. Only for events that do not happen thousands of times a second."""
        self.timing(name, 1000.0, **labels).observe(seconds)

    def gauge(self, name: str, read: Callable[[], float], /, **labels: str) -> None:
        """Register a gauge. ``read`` is called each time the metrics are read. Registering a gauge again replaces
        it."""
        key = _key(name, labels)
        self.gauges(f"{name} {key.labels}", lambda: (Value(key, read()),))

    def gauges(self, source: str, read: Callable[[], Iterable[Value]]) -> None:
        """Register gauges whose labels are known only when metrics are read. ``source`` identifies the group."""
        self._gauges[source] = read

    def counts(self, source: str, read: Callable[[], Iterable[Value]]) -> None:
        """Register counters that are kept elsewhere."""
        self._counts[source] = read

    def drop(self, source: str) -> None:
        """Remove what ``gauges`` or ``counts`` registered."""
        self._gauges.pop(source, None)
        self._counts.pop(source, None)

    def flush(self) -> None:
        """Process the values that timings have recorded. Must be called regularly, or they grow without limit."""
        for timing in self._timings.values():
            timing.flush()

    # For code that reads metrics

    def end_interval(self, now: float) -> None:
        """End an interval. Called every ``INTERVAL`` seconds."""
        self.interval_ended_at = now
        for source in self._counts.values():
            for key, value in source():
                counter = self._counter(key)
                counter.value, counter.idle = value, 0
        all_series: list[Counter | Timing] = [*self._counters.values(), *self._timings.values()]
        for series in all_series:
            series.end_interval()
            if series.idle == 0:
                self._retained.add(series)
            elif series.idle > _MAX_IDLE_INTERVALS:
                self._retained.discard(series)

    def all_gauges(self) -> list[Value]:
        return [value for read in list(self._gauges.values()) for value in read()]

    def all_counters(self) -> list[Counter]:
        """Update the counters that are collected from registered callbacks, and return all counters."""
        for source in list(self._counts.values()):
            for key, value in source():
                self._counter(key).value = value
        return list(self._counters.values())

    def all_timings(self) -> list[Timing]:
        """Aggregate the pending samples, and return all timing series."""
        self.flush()
        return list(self._timings.values())

    def _counter(self, key: Key) -> Counter:
        """Return the counter for ``key``, creating it if necessary."""
        counter = self._counters.get(key)
        if counter is None:
            counter = self._counters[key] = Counter(key)
            self._retained.add(counter)
        return counter


def _key(name: str, labels: dict[str, str]) -> Key:
    return Key(name, tuple(sorted(labels.items())) if labels else ())


def value(name: str, amount: float, /, **labels: str) -> Value:
    return Value(_key(name, labels), amount)
