"""Formats times with Go layouts, which are written as the reference time Mon Jan 2 15:04:05 2006."""

from __future__ import annotations

import re
from datetime import UTC, datetime

_PARTS = {
    "January": "{at:%B}", "Jan": "{at:%b}", "1": "{at.month}", "01": "{at.month:02}",
    "Monday": "{at:%A}", "Mon": "{at:%a}", "2": "{at.day}", "_2": "{at.day:2}", "02": "{at.day:02}", "002": "{at:%j}",
    "2006": "{at.year:04}", "_2006": "_{at.year:04}", "06": "{at:%y}",
    "15": "{at.hour:02}", "3": "{hour}", "03": "{hour:02}", "PM": "{at:%p}", "pm": "{half}",
    "4": "{at.minute}", "04": "{at.minute:02}", "5": "{at.second}", "05": "{at.second:02}",
    "MST": "UTC", "Z07:00": "Z", "Z0700": "Z", "-07:00": "+00:00", "-0700": "+0000", "-07": "+00",
}  # fmt: skip
_PART = re.compile("|".join([r"[.,]0+(?!\d)", r"[.,]9+(?!\d)", *sorted(_PARTS, key=len, reverse=True)]))


def format_go_time(layout: str, seconds: float) -> str:
    """Format seconds since the epoch as a UTC time with a Go layout."""
    at = datetime.fromtimestamp(seconds, UTC)

    def part(match: re.Match[str]) -> str:
        name = match.group()
        if name in _PARTS:
            return _PARTS[name].format(at=at, hour=at.hour % 12 or 12, half=f"{at:%p}".lower())
        digits = f"{at.microsecond:06}000"[: len(name) - 1]
        if name[1] == "9":
            digits = digits.rstrip("0")
        return name[0] + digits if digits else ""

    return _PART.sub(part, layout)
