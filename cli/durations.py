"""Durations in Go's notation (``1h30m``, ``250ms``), held as whole nanoseconds."""

from __future__ import annotations

from ..framework.formats.durations import parse_nanoseconds

NANOSECOND, MICROSECOND, MILLISECOND, SECOND = 1, 1_000, 1_000_000, 1_000_000_000
MINUTE, HOUR = 60 * SECOND, 3600 * SECOND


def parse(text: str) -> int:
    """Parse a duration into nanoseconds. Raises ValueError, with the message of Vault's CLI, if it is invalid."""
    try:
        return parse_nanoseconds(text)
    except ValueError:
        raise ValueError(f'time: invalid duration "{text[:100]}"') from None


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


def format_compact(seconds: int) -> str:
    """Format a duration for tables, without zero parts: ``768h``, ``59m57s``, ``0s``."""
    full = format_go(seconds * SECOND)
    if full.endswith("m0s"):
        full = full[:-2]
    return full.replace("h0m", "h", 1)


def _format_decimal(amount: int, unit: int) -> str:
    """Format ``amount / unit`` as a decimal number without trailing zeros."""
    whole, fraction = divmod(amount, unit)
    if not fraction:
        return str(whole)
    return f"{whole}." + str(fraction).zfill(len(str(unit)) - 1).rstrip("0")
