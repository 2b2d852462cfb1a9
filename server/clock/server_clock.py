"""A clock that returns the system time, and notices when it jumps.

The *offset* of a clock is the difference between its time and the monotonic time. It changes only if someone sets the
clock. After a large change, nothing tells whether the old offset or the new one is right, so the time is *in doubt*.
That has two effects: ``earliest`` postpones cleanup, and ``latest`` keeps expired tokens expired.
"""

import logging
from typing import Final, override

from ...common.clock import JUMP_SECONDS, Clock, SystemClock, rfc3339
from ...common.records import record_class
from ...framework.stored_record import StoredRecord, later_field

_log = logging.getLogger("caveau.server.clock")

CONFIRM_COMMAND: Final = "caveau write -f sys/clock/confirm"
SETTLE_SECONDS: Final = 3600.0
"""How far the system time must advance after a jump before it is trusted."""
_MAX_DOUBT_SECONDS: Final = 3 * SETTLE_SECONDS  # of running time, for a machine that is suspended often
_MAX_DOWNTIME_SECONDS: Final = 86400.0  # After a longer one, the clock may as well be wrong.


@record_class(frozen=True, slots=True)
class ClockRecord(StoredRecord):
    """What a clock needs to know after a restart.

    ``time`` is the time with the trusted offset. ``ahead_since`` and ``behind_since`` are the times from which the hour
    of doubt counts on either side of that time, or 0. ``set_back_from`` is that of ``Clock``.
    """

    time: float = 0.0
    ahead: float = 0.0  # how much later the system time is; a record of 0.4.0 has this instead of ``ahead_since``
    setback: float = 0.0  # only records of 0.4.0 set this field and the next
    uptime: float = 0.0
    ahead_since: float = later_field(0.0, ignorable=True)
    behind_since: float = later_field(0.0, ignorable=True)
    set_back_from: float = later_field(0.0, ignorable=True)


class ServerClock(Clock):
    """Follows the ``system`` clock, and keeps the old offset while the time is in doubt."""

    def __init__(self, system: Clock | None = None) -> None:
        self._system = system or SystemClock()
        self._offset = self._system_offset = self._system.time() - self._system.monotonic()
        self._ahead_since = self._behind_since = self._doubt_deadline = 0.0
        self._confirmed_offset = float("inf")
        self._has_record = self._expects_time_sync = False

    @override
    def time(self) -> float:
        return self._read()[0]

    @override
    def monotonic(self) -> float:
        return self._system.monotonic()

    @override
    def earliest(self) -> float:
        return min(self._read())

    @override
    def latest(self) -> float:
        # The trusted time stops at the setback. A token that expired by it later would be valid again after the doubt.
        return max(self.time(), self.set_back_from, self._ahead_since)

    @override
    def doubt(self) -> float:
        now, trusted = self._read()
        return max(now - trusted, 0.0)

    @property
    @override
    def is_in_doubt(self) -> bool:
        now, trusted = self._read()
        return now != trusted

    @property
    def is_confirmed(self) -> bool:
        """Whether an operator has confirmed the system time in this process, and it has not jumped since."""
        return abs(self._system.time() - self.monotonic() - self._confirmed_offset) < JUMP_SECONDS

    def confirm(self) -> None:
        """Trust the system time."""
        self._confirmed_offset = self._system.time() - self.monotonic()
        self._end_doubt()

    def _end_doubt(self) -> None:
        if self.is_in_doubt:
            self._trust(self._system.time() - self.monotonic(), "has been confirmed")

    def record(self) -> ClockRecord:
        now, trusted = self._read()
        ahead = max(now - trusted, 0.0)
        return ClockRecord(trusted, ahead, 0.0, 0.0, self._ahead_since, self._behind_since, self.set_back_from)

    def continue_from(self, record: ClockRecord) -> None:
        """Compare the system time with the stored ``record``, after an unseal, a restore or a change of role."""
        now, trusted = self._read()
        # An idle server does not update the record, so an old one is suspicious only after a start.
        if not self._has_record or trusted < record.time - JUMP_SECONDS:
            self._offset = (now if 0 <= now - record.time < _MAX_DOWNTIME_SECONDS else record.time) - self.monotonic()
            self._ahead_since = record.ahead_since or (record.time + record.ahead if record.ahead else 0.0)
            self._behind_since, self.set_back_from = record.behind_since, record.set_back_from
            self._doubt_deadline = 0.0
            self._expects_time_sync = bool(self._ahead_since) and not self._has_record
        elif record.behind_since and now < trusted:  # the active node may have noticed the setback first
            self._behind_since, self.set_back_from = record.behind_since, record.set_back_from
        elif record.time - JUMP_SECONDS < now < max(trusted, record.time + JUMP_SECONDS):
            self._end_doubt()  # the data has never seen this node's old offset
        self._has_record = True

    def _read(self) -> tuple[float, float]:
        """Begin or end the doubt if necessary, and return the system time and the time with the trusted offset."""
        now, ticks = self._system.time(), self._system.monotonic()
        trusted = self._offset + ticks
        step, self._system_offset = now - ticks - self._system_offset, now - ticks
        if -JUMP_SECONDS < now - trusted < JUMP_SECONDS:
            if self._ahead_since or self._behind_since:
                self._trust(now - ticks, "has returned to its old offset")
            self._offset = now - ticks
            return now, now
        # The system time measures the hour, so that downtime counts, but a jump begins the hour again. The exception is
        # the first jump ahead after a start in an older doubt: that is how a machine without a real-time clock learns
        # of its downtime. Such a machine may start behind each time, so a setback keeps the hour of the other side.
        previous = self._ahead_since if now > trusted else self._behind_since
        if abs(step) >= JUMP_SECONDS:
            previous = previous if now > trusted and self._expects_time_sync else 0.0
            self._expects_time_sync &= now < trusted
        since = min(previous or now, now)
        self._ahead_since, self._behind_since = (since, 0.0) if now > trusted else (self._ahead_since, since)
        self.set_back_from = 0.0 if now > trusted else self.set_back_from or trusted
        self._doubt_deadline = self._doubt_deadline or ticks + _MAX_DOUBT_SECONDS
        if now >= since + SETTLE_SECONDS or ticks >= self._doubt_deadline:
            self._trust(now - ticks, "has advanced by an hour")
            return now, now
        if not previous:
            _log.warning(
                "the time is in doubt: the system time is %s, but the last trusted time is %s. Purges and rotations "
                "wait for up to an hour. If the system time is right, run: %s",
                rfc3339(int(now)), rfc3339(int(trusted)), CONFIRM_COMMAND,
            )  # fmt: skip
        return now, trusted

    def _trust(self, offset: float, reason: str) -> None:
        self._offset, self._expects_time_sync = offset, False
        self._ahead_since = self._behind_since = self.set_back_from = self._doubt_deadline = 0.0
        _log.info("the system time is trusted, because it %s", reason)
