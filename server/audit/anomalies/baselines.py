"""Per-client baselines of normal behaviour, with bounded memory use."""

from typing import Any, Final

MAX_VALUES: Final = 1000  # a client that uses this many distinct values has no stable baseline
_MAX_NEW_VALUE_RATIO: Final = 0.05
_WEEK: Final = 7 * 86400


class ValueHistory[T: (int, str)]:
    """The distinct values, such as paths or networks, that a client has used.

    ``time`` is the index of an hour or a day, and a value counts at most once per index. ``known`` maps each value to
    the time of its last use, negated if that was its only use. ``once`` is the number of values that were used only
    once, and ``used`` is the total number of uses.
    """

    __slots__ = ("known", "once", "used")

    def __init__(self) -> None:
        self.known: dict[T, int] = {}
        self.used = 0
        self.once = 0

    def use(self, value: T, time: int) -> bool:
        """Count a use of a known value. Returns False, and counts nothing, if the value is new."""
        last = self.known.get(value)
        if last is None:
            return False
        if abs(last) != time:
            self.known[value] = time
            self.once -= last < 0
            self.used += 1
        return True

    def add(self, value: T, time: int) -> None:
        """Record the first use of a new value, unless the history is full."""
        if len(self.known) < MAX_VALUES:
            self.known[value] = -time
            self.once += 1
            self.used += 1

    def state(self) -> list[Any]:
        """Serialize the history as JSON types, for ``restore``."""
        repeated = [value for value, last in self.known.items() if last >= 0]
        once = [value for value, last in self.known.items() if last < 0]
        return [self.used, repeated, once]

    def restore(self, state: list[Any]) -> None:
        """Load the history from the result of ``state``. The times of last use are not saved, so they are reset."""
        self.used, repeated, once = state
        self.known = dict.fromkeys(repeated, 1) | dict.fromkeys(once, -1)
        self.once = len(once)

    def is_stable(self, min_uses: int) -> bool:
        """Return whether there were at least ``min_uses`` uses, and new values have become rare.

        The probability that the next value is new is about the share of values used only once (Good-Turing estimate).
        """
        return self.used >= min_uses and self.once <= self.used * _MAX_NEW_VALUE_RATIO and len(self.known) < MAX_VALUES


class Peak:
    """Tracks the highest per-period count over the two most recent weeks with any activity."""

    __slots__ = ("before", "latest", "week")

    def __init__(self) -> None:
        self.before = self.latest = self.week = 0

    def add(self, number: int, time: float) -> None:
        """Record the count of the period at ``time``, starting a new week if necessary."""
        if (week := int(time // _WEEK)) != self.week:
            self.before, self.latest, self.week = self.latest, 0, week
        self.latest = max(self.latest, number)

    @property
    def highest(self) -> int:
        return max(self.before, self.latest)

    def state(self) -> list[int]:
        return [self.before, self.latest, self.week]

    def restore(self, state: list[int]) -> None:
        self.before, self.latest, self.week = state


class ClientBaseline:
    """The learned baseline of a client. ``since`` is the time of its first request."""

    __slots__ = ("networks", "new_paths", "paths", "refusals", "requests", "since")

    def __init__(self, since: float) -> None:
        self.since = since
        self.paths: ValueHistory[int] = ValueHistory()  # CRC-32 of the paths that it has read
        self.networks: ValueHistory[str] = ValueHistory()
        self.requests, self.refusals, self.new_paths = Peak(), Peak(), Peak()

    @property
    def size(self) -> int:
        """The number of known paths and networks, which counts towards the memory limit."""
        return len(self.paths.known) + len(self.networks.known)

    def state(self) -> list[Any]:
        """Serialize the baseline as JSON types, for ``restore``."""
        return [self.since, *(part.state() for part in self._parts)]

    def restore(self, state: list[Any]) -> None:
        for part, part_state in zip(self._parts, state[1:], strict=True):
            part.restore(part_state)

    @property
    def _parts(self) -> tuple[ValueHistory[Any] | Peak, ...]:
        return self.paths, self.networks, self.requests, self.refusals, self.new_paths
