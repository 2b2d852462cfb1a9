"""The retry policy: exponential backoff with jitter, and never sooner than the service's ``Retry-After``.

Callers choose only the bounds, from the limits of their service. ``clients.retries`` decides which HTTP responses are
worth a retry.
"""

from __future__ import annotations

from secrets import randbelow
from typing import NamedTuple

from .clock import system_time

_JITTER_FRACTION = 0.4
_MAX_RETRY_AFTER_SECONDS = 86_400.0  # a wrong header must not stop a job for good
_MAX_EXPONENT = 64  # avoids an overflow after very many failures


class Backoff(NamedTuple):
    """Delays that start at ``first`` seconds, and grow by ``factor`` up to ``longest``."""

    first: float
    longest: float
    factor: float = 2.0

    def delay(self, failures: int, retry_after: str = "", *, jitter: float | None = None) -> float:
        """Return the seconds to wait after this number of consecutive failures, which is at least 1.

        ``retry_after`` is that header of the last response. The backoff is shortened by up to 40%, so that clients
        that failed together do not retry together. ``jitter`` replaces the random number: 0 is shortest, 1 longest.
        """
        if jitter is None:
            jitter = randbelow(1001) / 1000
        seconds = min(self.first * self.factor ** min(failures - 1, _MAX_EXPONENT), max(self.first, self.longest))
        return max(seconds * (1 - _JITTER_FRACTION * (1 - jitter)), retry_after_seconds(retry_after) or 0.0)

    def capped_delay(self, failures: int, retry_after: str) -> float:
        """Like ``delay``, but never above ``longest``, for work whose token, lease or event expires while it waits.

        A proxy's maintenance page often has a fixed ``Retry-After`` of hours, however short the outage is.
        """
        return min(self.delay(failures, retry_after), max(self.first, self.longest))

    def delay_after(self, failing_seconds: float) -> float:
        """Return the delay for work that knows how long it has been failing, but not how often."""
        return self._replace(first=min(self.first + max(failing_seconds, 0) * (self.factor - 1), self.longest)).delay(1)


def retry_after_seconds(header: str) -> float | None:
    """Convert a ``Retry-After`` header (RFC 9110, section 10.2.3) to seconds from now, or None if it is invalid."""
    text = header.strip()
    if not text:
        return None
    if text.isascii() and text.isdigit():
        return min(float(text), _MAX_RETRY_AFTER_SECONDS)
    from email.utils import parsedate_to_datetime  # slow to import

    try:
        return min(max(parsedate_to_datetime(text).timestamp() - system_time(), 0.0), _MAX_RETRY_AFTER_SECONDS)
    except (ValueError, OverflowError):
        return None
