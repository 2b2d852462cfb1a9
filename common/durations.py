"""Parses and formats durations in Go's notation (``1h30m``, ``250ms``). The parser also accepts days and seconds."""

from __future__ import annotations

import re

NANOSECOND, MICROSECOND, MILLISECOND, SECOND = 1, 1_000, 1_000_000, 1_000_000_000
MINUTE, HOUR = 60 * SECOND, 3600 * SECOND

_UNITS = {"ns": NANOSECOND, "us": MICROSECOND, "µs": MICROSECOND, "μs": MICROSECOND, "ms": MILLISECOND,
          "s": SECOND, "m": MINUTE, "h": HOUR, "d": 24 * HOUR}  # fmt: skip
_PART = re.compile(r"(?=\.?[0-9])([0-9]*)(?:\.([0-9]*))?(ns|us|µs|μs|ms|s|m|h|d)")
_MAX_LENGTH = 1000  # in characters
_MAX_SECONDS = (2**63 - 1) // SECOND  # Go's time.Duration


def check_range(amount: float, per_second: int = 1) -> None:
    """Raise ValueError if a duration is too long. It may be in a smaller unit, of which a second has ``per_second``."""
    if not abs(amount) <= _MAX_SECONDS * per_second:
        raise ValueError("duration is out of range: at most 292 years")


def parse_nanoseconds(text: str) -> int:
    """Parse a duration such as ``90``, ``1d12h`` or ``-.5s``. Raises ValueError if it is invalid."""
    text = text.strip()
    if len(text) > _MAX_LENGTH:
        raise ValueError(f"invalid duration: it has more than {_MAX_LENGTH} characters")
    sign, body = (-1, text[1:]) if text.startswith("-") else (1, text.removeprefix("+"))
    if body.isascii() and body.isdigit():
        body += "s"  # A plain number means seconds.
    total = end = 0
    while part := _PART.match(body, end):  # to search for the next one would take quadratic time
        fraction = part[2] or ""
        nanoseconds, remainder = divmod(int(part[1] + fraction) * _UNITS[part[3]], 10 ** len(fraction))
        total += nanoseconds + bool(remainder)  # A positive duration must not become 0, which often means "unlimited".
        end = part.end()
    if not end or end != len(body):
        raise ValueError(f'invalid duration {text[:64]!r}: use seconds or a form such as "1h30m"')
    check_range(total, SECOND)
    return sign * total


def to_seconds(nanoseconds: int) -> int:
    """Round a duration down to seconds. A positive one never becomes 0, which the server reads as "not set"."""
    return nanoseconds // SECOND or int(nanoseconds > 0)


def format_go(nanoseconds: int) -> str:
    """Format a duration as Go does: ``1h0m0s``, ``1.5s``, ``0s``."""
    if nanoseconds < 0:
        return "-" + format_go(-nanoseconds)
    if 0 < nanoseconds < SECOND:
        for unit, size in (("ms", MILLISECOND), ("µs", MICROSECOND), ("ns", NANOSECOND)):
            if nanoseconds >= size:
                return _format_decimal(nanoseconds, size) + unit
    hours, rest = divmod(nanoseconds, HOUR)
    minutes, rest = divmod(rest, MINUTE)
    seconds = _format_decimal(rest, SECOND) + "s"
    if hours:
        return f"{hours}h{minutes}m{seconds}"
    return f"{minutes}m{seconds}" if minutes else seconds


def format_duration(seconds: int) -> str:
    """Like ``format_go``, for seconds."""
    return format_go(seconds * SECOND)


def format_compact(seconds: int) -> str:
    """Format a duration for tables and messages, without zero parts: ``768h``, ``59m57s``, ``0s``."""
    full = format_duration(seconds)
    if full.endswith("m0s"):
        full = full[:-2]
    return full.replace("h0m", "h", 1)


def _format_decimal(amount: int, unit: int) -> str:
    """Format ``amount / unit`` as a decimal number without trailing zeros."""
    whole, fraction = divmod(amount, unit)
    if not fraction:
        return str(whole)
    return f"{whole}." + str(fraction).zfill(len(str(unit)) - 1).rstrip("0")
