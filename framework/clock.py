"""Time as a dependency: servers use ``SystemClock``, tests advance a ``FakeClock``."""

from __future__ import annotations

import re
import time
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Protocol

_EPOCH = datetime(1970, 1, 1)  # UTC


class Clock(Protocol):
    def time(self) -> float:
        """Return the seconds since the Unix epoch."""


class SystemClock:
    time = staticmethod(time.time)


class FakeClock:
    """A clock that moves only when ``advance`` is called."""

    def __init__(self, now: float = 1_750_000_000.0) -> None:
        self.now = now

    def time(self) -> float:
        return self.now

    def advance(self, seconds: float) -> None:
        self.now += seconds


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
