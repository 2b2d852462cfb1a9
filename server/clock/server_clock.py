"""A clock that returns the system time, and notices when it jumps.

The *course* of a clock is the difference between its time and the monotonic time. It changes only if someone sets the
clock. After a large change, nothing tells whether the old course or the new one is right, so the time is *in doubt*.
That has two effects: ``earliest`` postpones cleanup, and ``setbacks`` keeps expired tokens expired.
"""

from __future__ import annotations

import logging
from typing import Final

from ...framework.clock import JUMP_SECONDS, Clock, SystemClock, rfc3339
from ...framework.records import dataclass
from ...framework.stored_record import StoredRecord, later_field

_log = logging.getLogger("caveau.server.clock")

CONFIRM_COMMAND: Final = "caveau write -f sys/clock/confirm"
SETTLE_SECONDS: Final = 3600.0
"""How far the system time must advance after a jump before it is trusted."""
_MAX_DOWNTIME_SECONDS: Final = 86400.0  # After a longer one, the clock may as well be wrong.


@dataclass(frozen=True, slots=True)
class ClockRecord(StoredRecord):
    """What a clock needs to know after a restart.

    ``time`` is the time on the trusted course. ``ahead_since`` and ``behind_since`` are the earliest times in doubt on
    either side of that course, or 0.
    """

    time: float = 0.0
    ahead: float = 0.0  # how much later the system time is; 0.4.0 has this instead of ``ahead_since``
    setback: float = 0.0  # only 0.4.0 uses this field and the next
    uptime: float = 0.0
    ahead_since: float = later_field(0.0, ignorable=True)
    behind_since: float = later_field(0.0, ignorable=True)
    setbacks: tuple[float, ...] = later_field((), ignorable=True)


class ServerClock(Clock):
    """Follows the ``system`` clock, and keeps the old course while the time is in doubt."""

    def __init__(self, system: Clock | None = None) -> None:
        self._system = system or SystemClock()
        self._course = self._system.time() - self._system.monotonic()
        self._ahead_since = self._behind_since = 0.0
        self._trusted_setbacks: tuple[float, ...] = ()
        self._has_record = False

    def time(self) -> float:
        return self._read()[0]

    def monotonic(self) -> float:
        return self._system.monotonic()

    def earliest(self) -> float:
        return min(self._read())

    def latest(self) -> float:
        return max(self._read())

    def doubt(self) -> float:
        now, trusted = self._read()
        return max(now - trusted, 0.0)

    @property
    def is_in_doubt(self) -> bool:
        now, trusted = self._read()
        return now != trusted

    def confirm(self) -> None:
        """Trust the system time."""
        if self.is_in_doubt:
            self._trust(self._system.time() - self.monotonic(), "has been confirmed")

    def record(self, *, confirmed: bool = False) -> ClockRecord:
        """Return the state to store, or with ``confirmed``, the state that ``confirm`` would leave."""
        now, trusted = self._read()
        if confirmed:
            return ClockRecord(now, setbacks=self._trusted_setbacks)
        return ClockRecord(
            trusted,
            ahead=max(now - trusted, 0.0),
            ahead_since=self._ahead_since,
            behind_since=self._behind_since,
            setbacks=self._trusted_setbacks,
        )

    def continue_from(self, record: ClockRecord) -> None:
        """Compare the system time with the stored ``record``, after an unseal or a change of role."""
        now, trusted = self._read()
        # A jump before the first unseal has not affected any token.
        own = self._trusted_setbacks if self._has_record else ()
        self.setbacks = self._trusted_setbacks = tuple(sorted({*record.setbacks, *own}, reverse=True))
        # An idle server does not update the record, so an old one is suspicious only after a start.
        if not self._has_record or trusted < record.time - JUMP_SECONDS:
            self._course = (now if 0 <= now - record.time < _MAX_DOWNTIME_SECONDS else record.time) - self.monotonic()
            self._ahead_since = record.ahead_since or (record.time + record.ahead if record.ahead else 0.0)
            self._behind_since = record.behind_since
        self._has_record = True

    def adopt_setbacks(self, record: ClockRecord) -> None:
        """Judge tokens as the active node does. Call this only if that node has the same system time."""
        self._read()
        self.setbacks = self._trusted_setbacks = record.setbacks

    def _read(self) -> tuple[float, float]:
        """Begin or end the doubt if necessary, and return the system time and the time on the trusted course."""
        now, ticks = self._system.time(), self._system.monotonic()
        trusted = self._course + ticks
        if -JUMP_SECONDS < now - trusted < JUMP_SECONDS:
            if self._ahead_since or self._behind_since:
                self._trust(now - ticks, "has returned to its old course")
            self._course = now - ticks
            return now, now
        # The hour is measured by the system time, and no later jump or restart begins it again. So the doubt also ends
        # on a machine that is never on for long, or that is suspended often. Each side has its own hour, because a
        # machine without a real-time clock starts behind each time, and only then jumps ahead.
        if now > trusted:
            previous = self._ahead_since
            since = self._ahead_since = min(previous or now, now)
        else:
            previous = self._behind_since
            since = self._behind_since = min(previous or now, now)
            if not previous:  # this setback covers the tokens of all those from an earlier time
                self._trusted_setbacks = *(time for time in self._trusted_setbacks if time > trusted), trusted
        if now >= since + SETTLE_SECONDS:
            self._trust(now - ticks, "has advanced by an hour")
            return now, now
        # A time that was ahead may have been right, so what expired by it is not valid while the clock is behind.
        self.setbacks = (*self._trusted_setbacks, self._ahead_since if now < trusted else 0.0)
        if not previous:
            _log.warning(
                "the time is in doubt: the system time is %s, but the last trusted time is %s. Purges and rotations "
                "wait for up to an hour. If the system time is right, run: %s",
                rfc3339(int(now)), rfc3339(int(trusted)), CONFIRM_COMMAND,
            )  # fmt: skip
        return now, trusted

    def _trust(self, course: float, reason: str) -> None:
        self._course, self._ahead_since, self._behind_since = course, 0.0, 0.0
        self.setbacks = self._trusted_setbacks
        _log.info("the system time is trusted, because it %s", reason)
