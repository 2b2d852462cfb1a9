"""A clock that knows when the system time is in doubt.

The *course* of a clock is the difference between its time and the monotonic time. It changes only if someone sets the
clock. After a large change, there are two times: the old course, and the new one. Nothing tells which of them is right,
so both count until the system time returns to the old course, has been steady for a while, or is confirmed.
"""

from __future__ import annotations

import logging
import math
from typing import Final

from ...framework.clock import JUMP_SECONDS, Clock, SystemClock, rfc3339
from ...framework.records import dataclass
from ...framework.stored_record import StoredRecord

_log = logging.getLogger("caveau.server.clock")

CONFIRM_COMMAND: Final = "caveau write -f sys/clock/confirm"
SETTLE_SECONDS: Final = 3600.0
"""How long a new time must be steady before it is trusted."""
_FIRST_PLAUSIBLE_TIME: Final = 1_735_689_600.0  # 2025; an earlier time comes from a clock that has not been set


@dataclass(frozen=True, slots=True)
class ClockRecord(StoredRecord):
    """What a clock needs to know after a restart.

    ``time`` is the time on the trusted course, and ``ahead`` is how much later the time in doubt is. ``setback`` is how
    far the trusted course has gone back since deadlines were last moved.
    """

    time: float = 0.0
    ahead: float = 0.0
    setback: float = 0.0
    uptime: float = 0.0


class ServerClock(Clock):
    """Follows the ``system`` clock, except that both courses count after a jump."""

    def __init__(self, system: Clock | None = None) -> None:
        self.system = system or SystemClock()
        self._steady_since = self.system.monotonic()
        self._course = self.system.time() - self._steady_since
        self._new_course: float | None = None  # while the time is in doubt
        self._highest_course = -math.inf  # of those that were trusted since deadlines were last moved
        self._stored_later_course = -math.inf  # which was in doubt before a restart
        self._uptime_course = -self._steady_since

    def monotonic(self) -> float:
        return self.system.monotonic()

    def time(self) -> float:
        now = self.system.time()
        course = now - self.system.monotonic()
        if self._new_course is None and -JUMP_SECONDS < course - self._course < JUMP_SECONDS:
            self._course = course
            return now
        trusted, system = self._read()
        return max(trusted, self._stored_later_course + self.monotonic()) if system < trusted else system

    def earliest(self) -> float:
        trusted, system = self._read()
        return trusted if _is_unset(system, trusted) else min(trusted, system)

    def doubt(self) -> float:
        seconds = self.time() - self.earliest()
        return seconds if seconds >= JUMP_SECONDS / 2 else 0.0  # the two readings are never exactly the same

    def uptime(self) -> float:
        return self._uptime_course + self.monotonic()

    @property
    def is_in_doubt(self) -> bool:
        self._read()
        return self._new_course is not None

    def confirm(self) -> None:
        """Trust the system time."""
        self._read()
        self._steady_since = -math.inf
        if self._new_course is not None:
            self._trust(self._new_course, "has been confirmed")

    def record(self) -> ClockRecord:
        trusted, _ = self._read()
        differences = self.time() - trusted, self._highest_course - self._course
        ahead, setback = (seconds if seconds >= JUMP_SECONDS else 0.0 for seconds in differences)
        return ClockRecord(trusted, ahead, setback, self.uptime())

    def forget_setback(self) -> None:
        """Note that the deadlines from before the trusted course went back have been moved."""
        self._highest_course = -math.inf

    def continue_from(self, record: ClockRecord, max_gap: float) -> None:
        """Doubt the system time unless it lies within ``max_gap`` seconds after that of a stored ``record``."""
        _, system = self._read()
        ticks = self.system.monotonic()
        stored = record.time - ticks
        self._highest_course = stored + record.setback
        if not -JUMP_SECONDS < self._course - stored < max_gap:
            if -JUMP_SECONDS < system - record.time < max_gap:
                self._course = system - ticks
            else:
                if self._new_course is None and ticks - self._steady_since < SETTLE_SECONDS:
                    self._warn(system, record.time, "the server was last in use at")
                self._course, self._new_course = stored, system - ticks
                self._stored_later_course = stored + record.ahead
        has_passed = not self.is_in_doubt and not record.ahead
        self._uptime_course = record.uptime - ticks + (max(self._course - stored, 0.0) if has_passed else 0.0)

    def _read(self) -> tuple[float, float]:
        """Begin or end the doubt if necessary, and return the time on the trusted course and the system time."""
        now, ticks = self.system.time(), self.system.monotonic()
        course, previous = now - ticks, self._new_course
        if abs(course - self._course) < JUMP_SECONDS:
            if previous is not None:
                self._steady_since = ticks
                self._trust(course, "has returned to its old course")
        elif previous is None or abs(course - previous) >= JUMP_SECONDS:
            self._steady_since, self._new_course = ticks, course
            self._warn(now, self._course + ticks, "the expected time is")
        elif ticks - self._steady_since >= SETTLE_SECONDS and not _is_unset(now, self._course + ticks):
            self._trust(course, "has been steady for an hour")
        if self._new_course is None:
            self._course = course
            return now, now
        return self._course + ticks, now

    def _trust(self, course: float, reason: str) -> None:
        self._highest_course = max(self._highest_course, self._course)
        self._course, self._new_course, self._stored_later_course = course, None, -math.inf
        _log.info("the system time is trusted, because it %s", reason)

    @staticmethod
    def _warn(system: float, other: float, relation: str) -> None:
        _log.warning(
            "the time is in doubt: the system time is %s, but %s %s. Nothing is purged or rotated until the system "
            "time is corrected or has been steady for an hour. If it is right, run: %s",
            rfc3339(int(system)), relation, rfc3339(int(other)), CONFIRM_COMMAND,
        )  # fmt: skip


def _is_unset(system: float, trusted: float) -> bool:
    return system < _FIRST_PLAUSIBLE_TIME <= trusted and trusted - system >= JUMP_SECONDS
