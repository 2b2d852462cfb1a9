"""The parser of durations, for the server and the CLI: Go's notation, with ``d`` for days, or a number of seconds."""

from __future__ import annotations

import re

SECOND = 10**9

_UNITS = {"ns": 1, "us": 10**3, "µs": 10**3, "μs": 10**3, "ms": 10**6,
          "s": SECOND, "m": 60 * SECOND, "h": 3600 * SECOND, "d": 86400 * SECOND}  # fmt: skip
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
