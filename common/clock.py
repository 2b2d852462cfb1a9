"""Time as a dependency. This is the only module of the server that reads the system time.

The system time can be wrong, and can jump in either direction. A ``Clock`` therefore has three readings:

- ``time``, the system time, for timestamps and deadlines, and to decide whether a credential is still valid.
- ``monotonic`` for intervals that are kept in memory, such as rate limits, caches and retries.
- ``earliest`` for deleting something because of its age. A scheduled job needs none, because the server postpones it.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import math
import re
import sys
import time
from collections import ChainMap
from datetime import UTC, datetime, timedelta
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

JUMP_SECONDS: Final = 300.0
"""The smallest change of the system time that puts it in doubt."""
MAX_SKEW_SECONDS: Final = 3600.0
"""How far the clock that issued something may have been ahead of the clock that checks it."""
_EPOCH = datetime(1970, 1, 1)  # UTC


class Moment(NamedTuple):
    """Both readings of a clock at one moment."""

    time: float
    monotonic: float


class Clock:
    """Base class of clocks. One that defines only ``time`` is never in doubt."""

    set_back_from = 0.0
    """The last time before a setback that was still in doubt at the last reading, or 0."""

    def time(self) -> float:
        """Return the seconds since the Unix epoch."""
        raise NotImplementedError

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary moment. Setting the system time does not affect them."""
        return self.time()

    def earliest(self) -> float:
        """Return a time that has certainly come: while the time is in doubt, the earlier of the old and the new one."""
        return self.time()

    def latest(self) -> float:
        """Return the latest time that may have come."""
        return self.time()

    def doubt(self) -> float:
        """Return the seconds between ``earliest`` and ``time``."""
        return 0.0

    @property
    def is_in_doubt(self) -> bool:
        """Whether the system time has jumped, and is not trusted yet."""
        return False

    def is_due(self, deadline: float) -> bool:
        """Return whether a stored deadline has come, at the expiry index's precision of a millisecond."""
        return int(deadline * 1000) <= int(self.time() * 1000)

    def moment(self) -> Moment:
        return Moment(self.time(), self.monotonic())

    def age_of(self, moment: Moment) -> float:
        """Return the seconds since ``moment``, or infinity if the clock has been set back far behind it.

        Use this for a penalty, which the wrong time may have caused, and which every restart would otherwise renew
        until its date has come.
        """
        return math.inf if is_from_future(moment.time, self.time()) else self.monotonic() - moment.monotonic

    def time_at(self, monotonic: float) -> float:
        """Convert a reading of ``monotonic`` to seconds since the epoch."""
        return self.time() + (monotonic - self.monotonic())


system_time: Final = time.time
"""The unchecked system time, for timestamps in logs and file names, and for code that runs without a server."""
system_time_ns: Final = time.time_ns
# Unlike ``time.monotonic`` on Linux, ``boot_time`` keeps running while the machine is suspended. Otherwise, a leader
# that resumes would rely on a lease that has long expired.
if sys.platform == "win32":
    boot_time = time.monotonic
else:
    boot_time = partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class SystemClock(Clock):
    """The clocks of the operating system. A server wraps them in its ``ServerClock``."""

    time = staticmethod(system_time)
    monotonic = staticmethod(boot_time)


class FakeClock(Clock):
    """A clock that moves only when ``advance`` is called. Its monotonic time ignores a move backwards."""

    def __init__(self, now: float = 1_750_000_000.0) -> None:
        self.now = now
        self._stepped = 0.0

    def time(self) -> float:
        return self.now

    def monotonic(self) -> float:
        return self.now - self._stepped

    def advance(self, seconds: float) -> None:
        self.now += seconds
        self._stepped += min(seconds, 0.0)

    def step(self, seconds: float) -> None:
        """Set the time forward or back, although none has passed."""
        self.now += seconds
        self._stepped += seconds


class _PlainClock(Clock):
    """Adds the methods of ``Clock`` to another object, which keeps all state that it accepts."""

    def __init__(self, source: Any) -> None:
        super().__setattr__("_source", source)

    @property
    def __dict__(self) -> ChainMap[str, Any]:  # type: ignore[override]
        # pytest and mock undo a patch by deleting the attribute, unless they find its old value here.
        own = super().__dict__
        source = own.get("_source")
        return ChainMap(own, {name: getattr(source, name, None) for name in dir(source) if not hasattr(Clock, name)})

    def time(self) -> float:
        return float(self._source.time())

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_source"), name)  # a copy has no source at first

    def __setattr__(self, name: str, value: Any) -> None:
        # A patched method stays here. On the source, undoing the patch would make ``time`` call itself.
        if hasattr(Clock, name):
            super().__dict__[name] = value
            return
        try:
            setattr(self._source, name, value)
        except (AttributeError, TypeError, ValueError):  # The source is frozen, has slots, or is a validated model.
            super().__dict__[name] = value
        else:
            super().__dict__.pop(name, None)

    def __delattr__(self, name: str) -> None:
        if name in super().__dict__:
            del super().__dict__[name]
        else:
            delattr(self._source, name)


def as_clock(source: Any) -> Clock:
    """Return ``source`` as a ``Clock``. The tests of a plugin may pass any object that has a method ``time``."""
    return source if isinstance(source, Clock) else _PlainClock(source)


def is_from_future(timestamp: float, now: float) -> bool:
    """Return whether ``timestamp`` was taken by a clock that was ahead, so that deadlines based on it are due now."""
    return timestamp > now + MAX_SKEW_SECONDS


def system_datetime() -> datetime:
    """Return ``system_time`` in UTC."""
    return datetime.fromtimestamp(system_time(), UTC)


def rfc3339(seconds: float) -> str:
    """Format UTC time as Vault does: RFC 3339 with up to nine decimals, no trailing zeros, and ``Z``."""
    whole, micros = divmod(round(seconds * 1_000_000), 1_000_000)
    decimals = str(micros).zfill(6).rstrip("0")
    return f"{_format_whole_seconds(whole)}.{decimals}Z" if micros else f"{_format_whole_seconds(whole)}Z"


def optional_rfc3339(seconds: float) -> str:
    """Format a UTC time like ``rfc3339``, but return an empty string for 0, which means never."""
    return rfc3339(seconds) if seconds else ""


def exact_rfc3339(seconds: int, nanoseconds: int) -> str:
    """Format a UTC time like ``rfc3339``, with nanosecond precision, which a float cannot hold."""
    text = rfc3339(seconds)
    return f"{text[:-1]}.{nanoseconds:09}".rstrip("0") + "Z" if nanoseconds else text


def utc_rfc3339(text: str) -> str:
    """Convert an RFC 3339 time of any time zone to UTC. It keeps all decimals. Raises ValueError."""
    decimals = re.match(r"[^.]*\.(\d{1,9})", text)
    return exact_rfc3339(int(parse_rfc3339(text)), int(decimals[1].ljust(9, "0")) if decimals else 0)


@lru_cache(64)
def _format_whole_seconds(seconds: int) -> str:
    return (_EPOCH + timedelta(seconds=seconds)).isoformat()


def parse_rfc3339(text: str) -> float:
    """Convert an RFC 3339 time to seconds since the epoch, with up to six decimals. Raises ValueError."""
    return datetime.fromisoformat(text).timestamp()
