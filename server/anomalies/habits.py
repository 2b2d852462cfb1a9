"""What is usual for a client, in limited memory."""

from __future__ import annotations

from typing import Any, Final, Generic, TypeVar

T = TypeVar("T", int, str)

MOST_VALUES: Final = 1000  # a client that uses more different values than this has no habit
_RARE: Final = 0.05
_WEEK: Final = 7 * 86400


class Habit(Generic[T]):
    """The different values that a client uses, such as paths or networks. Each counts once for the same ``time``, which
    is the number of an hour or a day.

    ``known`` has the last time at which a value was used, negative if that was the only one. ``once`` is the number of
    these.
    """

    __slots__ = ("known", "once", "used")

    def __init__(self) -> None:
        self.known: dict[T, int] = {}
        self.used = 0
        self.once = 0

    def use(self, value: T, time: int) -> bool:
        """Count the use of a known value. Returns False if it is new."""
        last = self.known.get(value)
        if last is None:
            return False
        if abs(last) != time:
            self.known[value] = time
            self.once -= last < 0
            self.used += 1
        return True

    def add(self, value: T, time: int) -> None:
        if len(self.known) < MOST_VALUES:
            self.known[value] = -time
            self.once += 1
            self.used += 1

    def state(self) -> list[Any]:
        """For ``restore``."""
        repeated = [value for value, last in self.known.items() if last >= 0]
        once = [value for value, last in self.known.items() if last < 0]
        return [self.used, repeated, once]

    def restore(self, state: list[Any]) -> None:
        self.used, repeated, once = state
        self.known = dict.fromkeys(repeated, 1) | dict.fromkeys(once, -1)
        self.once = len(once)

    def is_settled(self, enough: int) -> bool:
        """Whether the client has used values at least ``enough`` times, and rarely new ones.

        The probability that the next value is new is about the share of values that were used once (Good and Turing).
        """
        return self.used >= enough and self.once <= self.used * _RARE and len(self.known) < MOST_VALUES


class Peak:
    """The highest number in a period, in this week and the last one in which there was any."""

    __slots__ = ("before", "latest", "week")

    def __init__(self) -> None:
        self.before = self.latest = self.week = 0

    def add(self, number: int, time: float) -> None:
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


class Client:
    """What is known about a client. ``since`` is the time of its first request."""

    __slots__ = ("networks", "new_paths", "paths", "refusals", "requests", "since")

    def __init__(self, since: float) -> None:
        self.since = since
        self.paths: Habit[int] = Habit()  # CRC-32 of the paths that it has read
        self.networks: Habit[str] = Habit()
        self.requests, self.refusals, self.new_paths = Peak(), Peak(), Peak()

    @property
    def size(self) -> int:
        return len(self.paths.known) + len(self.networks.known)

    def state(self) -> list[Any]:
        """For ``restore``, as JSON types."""
        return [self.since, *(part.state() for part in self._parts)]

    def restore(self, state: list[Any]) -> None:
        for part, each in zip(self._parts, state[1:], strict=True):
            part.restore(each)

    @property
    def _parts(self) -> tuple[Habit[Any] | Peak, ...]:
        return self.paths, self.networks, self.requests, self.refusals, self.new_paths
