"""Sprig's functions for dates and durations. All times are in UTC."""

from __future__ import annotations

import time
from typing import Any

from ...common import durations
from ...common.formats.go_dates import format_go_time
from ...common.formats.gotemplate import TemplateError
from .values import FunctionTable, Time

_SECONDS_PER_UNIT = {"y": 31_536_000, "mo": 2_592_000, "d": 86_400, "h": 3600, "m": 60, "s": 1}


def _epoch_seconds(value: Any) -> float:
    """Convert a time or a number to seconds since the epoch."""
    return value.epoch_seconds if isinstance(value, Time) else float(value)


def _epoch_seconds_or_now(value: Any) -> float:
    """Convert a time or an integer to seconds since the epoch. As in Sprig, any other value means the current time."""
    return _epoch_seconds(value) if type(value) in (Time, int) else time.time()


def format_date(layout: str, value: Any) -> str:
    """Format a time with a Go layout, such as ``2006-01-02``."""
    return format_go_time(layout, _epoch_seconds_or_now(value))


def format_date_in_zone(layout: str, value: Any, zone: str) -> str:
    """Format a date with a Go time layout. Raises TemplateError unless ``zone`` is UTC or empty."""
    if zone not in ("", "UTC"):
        raise TemplateError("only the UTC time zone is supported")
    return format_date(layout, value)


def add_duration(duration: str, value: Any) -> Time:
    """Add a duration such as ``24h`` or ``-30m`` to a time."""
    try:
        seconds = durations.parse_nanoseconds(duration.removeprefix("-")) / durations.SECOND
    except ValueError:
        raise TemplateError("the first argument is not a duration such as 24h or -30m") from None
    return Time(_epoch_seconds_or_now(value) + (-seconds if duration.startswith("-") else seconds))


def seconds_to_duration(seconds: Any) -> str:
    """Format a number of seconds as a Go duration. An invalid value gives ``0s``."""
    try:
        return durations.format_duration(int(seconds))
    except (TypeError, ValueError):
        return "0s"


def round_duration(value: Any) -> str:
    """Return only the largest unit of a duration, or of the distance to a time: ``2h`` for ``2h10m5s``."""
    from ...framework.wire import parse_duration  # The single-file client lacks its dependencies.

    try:
        seconds = abs(time.time() - value.epoch_seconds if isinstance(value, Time) else parse_duration(value))
    except ValueError:
        return "0s"
    return next((f"{int(seconds // size)}{unit}" for unit, size in _SECONDS_PER_UNIT.items() if seconds >= size), "0s")


FUNCTIONS: FunctionTable = {
    "now": lambda: Time(time.time()),
    "date": format_date, "dateInZone": format_date_in_zone, "date_in_zone": format_date_in_zone,
    "htmlDate": lambda value: format_go_time("2006-01-02", _epoch_seconds(value)),
    "dateModify": add_duration, "date_modify": add_duration,
    "unixEpoch": lambda value: str(int(_epoch_seconds_or_now(value))),
    "duration": seconds_to_duration, "durationRound": round_duration,
    "ago": lambda value: seconds_to_duration(time.time() - _epoch_seconds(value)),
}  # fmt: skip
