"""Cron expressions with the meaning that they have in Vault (robfig/cron v3, five fields).

cronsim parses and evaluates them, but follows Debian's cron. This module translates where the two differ: how the two
day fields combine, steps in the day of the week, time zones, and daylight saving time.
"""

import math
import re
from contextlib import suppress
from datetime import UTC, datetime, tzinfo
from functools import lru_cache

from cronsim import CronSim, CronSimError

_MAX_EXPRESSION_LENGTH = 256
_MAX_SEARCH_YEARS = 50  # as in cronsim
_DAY_SECONDS = 24 * 3600
_ZONE_PREFIX = re.compile(r"(?:CRON_)?TZ=([^ ]*) ")
_ZONE_NAME = re.compile(r"[A-Za-z][\w+-]*(?:/[A-Za-z][\w+-]*)*", re.ASCII)
_WEEKDAY = re.compile(r"0*[0-6]|[A-Za-z]{3}")
_FULL_RANGES = ("0-59", "0-23", "1-31", "1-12", "0-6")
_DAY_OF_WEEK = 4  # index of the field


class UnknownTimeZone(ValueError):
    """The prefix of an expression names a time zone that is not in the IANA database."""


def next_time(expression: str, after: float) -> float:
    """Return the first time of a schedule that is later than ``after``. Both are in seconds since the epoch.

    The time zone is UTC, unless the expression starts with ``CRON_TZ=NAME`` or ``TZ=NAME``. Raises ValueError if the
    expression is invalid or never matches.
    """
    if len(expression) > _MAX_EXPRESSION_LENGTH:
        raise ValueError("the expression is too long")
    prefix = _ZONE_PREFIX.match(expression)
    zone = _time_zone(prefix[1] if prefix else "")
    fields = expression[prefix.end() if prefix else 0 :].split()
    if len(fields) != len(_FULL_RANGES):
        raise ValueError("the expression does not have five fields")
    translated = " ".join(_translate_field(field, index) for index, field in enumerate(fields))

    # Vault runs a schedule whenever the local clock shows a matching time: never if daylight saving time skips that
    # time, and twice if it repeats. So cronsim gets local times without a zone, and each match is converted afterwards.
    # Unlike in Vault, this also holds where clocks change at midnight, within an hour, or by other than one hour.
    # If the clock is about to be set back, local times that have already passed will occur again, so the search starts
    # with the smaller of today's and tomorrow's UTC offsets. It ends at the first local time whose first occurrence is
    # in the future, because all later local times occur after that.
    offset = min(_utc_offset(after, zone), _utc_offset(after + _DAY_SECONDS, zone))
    start = datetime.fromtimestamp(math.floor(after) + offset, UTC).replace(tzinfo=None)
    earliest = math.inf
    try:
        for local_time in CronSim(translated, start):
            if local_time.year > start.year + _MAX_SEARCH_YEARS:
                break  # every match falls into a skipped hour
            occurrences = _occurrences(local_time, zone)
            earliest = min([earliest, *(moment for moment in occurrences if moment > after)])
            if occurrences and occurrences[0] > after:
                return earliest
    except CronSimError as error:
        raise ValueError(str(error)) from None
    raise ValueError("the expression never matches")


def _translate_field(field: str, index: int) -> str:
    """Rewrite a field for cronsim, so that it starts with ``*`` only if Vault considers it unrestricted.

    A day must match both day fields if one of them is unrestricted, and either of them otherwise. For cronsim, that is
    every field that starts with ``*``, including ``*/2``. For Vault, it is a field in which any term is ``*`` or ``?``
    without a step greater than 1.
    """
    terms, unrestricted = [], False
    for term in filter(None, field.split(",")):
        span, slash, step = re.sub(r"(?<![^/-])\+(?=[0-9])", "", term).partition("/")  # Go allows a sign before numbers
        if span.partition("-")[0] in ("*", "?"):
            unrestricted = unrestricted or not slash or step.lstrip("0") == "1"
            span = _FULL_RANGES[index]
        elif index == _DAY_OF_WEEK and slash and _WEEKDAY.fullmatch(span):
            span += "-6"  # cronsim would continue to 7, which is Sunday again
        terms.append(span + slash + step)
    if not terms:
        raise ValueError("a field is empty")
    return ",".join(["*", *terms] if unrestricted else terms)


@lru_cache(maxsize=64)
def _time_zone(name: str) -> tzinfo | None:
    """Load an IANA time zone. Returns None for ``Local``, the system's zone. Raises ValueError if it is unknown."""
    if name in ("", "UTC"):
        return UTC
    if name == "Local":
        return None
    from zoneinfo import ZoneInfo

    if _ZONE_NAME.fullmatch(name):
        with suppress(KeyError, OSError, ValueError):
            return ZoneInfo(name)
    raise UnknownTimeZone(name)


def _utc_offset(moment: float, zone: tzinfo | None) -> int:
    """Return how many seconds the zone's clock is ahead of UTC at ``moment``."""
    seconds = math.floor(moment)
    return int(datetime.fromtimestamp(seconds, zone).replace(tzinfo=UTC).timestamp()) - seconds


def _occurrences(local_time: datetime, zone: tzinfo | None) -> list[float]:
    """Return the moments at which the zone's clock shows ``local_time``, in order: none, one or two."""
    moments = sorted({local_time.replace(tzinfo=zone, fold=fold).timestamp() for fold in (0, 1)})
    return [moment for moment in moments if datetime.fromtimestamp(moment, zone).replace(tzinfo=None) == local_time]
