"""When to repeat a request that another service refuses because it gets too many."""

from __future__ import annotations

import time
from collections.abc import Collection
from email.utils import parsedate_to_datetime
from secrets import randbelow
from typing import Any

TIMEOUT, _TOO_MANY, _UNAVAILABLE = 408, 429, 503
FAULTS = frozenset({500, 502, 503, 504})
"""Answers of clouds that have a fault for a moment."""

_AWS_BUSY = (
    b"Throttl", b"RequestLimitExceeded", b"TooManyRequests", b"SlowDown", b"PriorRequestNotComplete", b"RequestTimeout",
    b"IDPCommunicationError",
)  # fmt: skip
_AWS_MISSING = (b"NoSuchEntity", b"InvalidInstanceID.NotFound")


class Retries:
    """The repetitions of one request. For how to use them, see ``BaseHttpClient.request``."""

    def __init__(self, seconds: float, most: int = 6, first: float = 0.25, longest: float = 8.0) -> None:
        """``seconds``: all attempts together take no longer, because users are waiting. ``most``: how many repetitions
        there are at most. ``first``: seconds before the first one, unless the service says when to come back. Each
        further pause is twice as long, up to ``longest``."""
        self._most, self._first, self._longest = most, first, longest
        self._end = self._now() + seconds
        self._done = 0

    @staticmethod
    def _now() -> float:
        return time.monotonic()

    @property
    def left(self) -> float:
        """The time that is left for an attempt, in seconds."""
        return max(self._end - self._now(), 0.0)

    def is_temporary(self, status: int, body: bytes) -> bool:
        """Return whether the same request may succeed a moment later. ``status``: 0 if there was no answer. Services
        that say this in other ways have a subclass."""
        return status == _TOO_MANY

    def pause(self, status: int, retry_after: str = "", body: bytes = b"") -> float | None:
        """Return how many seconds to wait before the next attempt, or None if the answer has to be used.

        ``retry_after``: the header of the answer (RFC 9110, section 10.2.3).
        """
        if (
            not (self.is_temporary(status, body) or (status == _UNAVAILABLE and retry_after))
            or self._done >= self._most
        ):
            return None
        wait = _seconds(retry_after)
        if wait is None:
            wait = min(self._first * 2**self._done, self._longest)
            wait *= 1 - randbelow(500) / 1000  # otherwise all who were refused would come back together
        self._done += 1
        return wait if wait < self.left else None


class ApiRetries(Retries):
    """The repetitions that Azure and Google recommend (learn.microsoft.com/azure/architecture/best-practices/
    retry-service-specific, cloud.google.com/storage/docs/retry-strategy).

    Some services of Google answer 403 if they get too many requests.
    """

    def __init__(
        self, seconds: float, *, repeatable: bool = True, temporary: Collection[bytes] = (), **pauses: Any
    ) -> None:
        """``repeatable``: whether the request may be sent again if nobody knows whether it has had an effect.
        ``temporary``: codes in the answers to requests that have had none, and may succeed a moment later."""
        super().__init__(seconds, **pauses)
        self._repeatable, self._temporary = repeatable, (b"ateLimitExceeded", *temporary)

    def is_temporary(self, status: int, body: bytes) -> bool:
        if status == _TOO_MANY or (status >= 400 and any(code in body for code in self._temporary)):
            return True
        return self._repeatable and status in (0, TIMEOUT, *FAULTS)


class AwsRetries(ApiRetries):
    """Those that AWS recommends (docs.aws.amazon.com/sdkref/latest/guide/feature-retry-behavior.html). It may not know
    users, roles and instances yet that were created a moment ago (docs.aws.amazon.com/ec2/latest/devguide/
    eventual-consistency.html)."""

    def __init__(self, seconds: float, *, awaits_new: bool = True, **more: Any) -> None:
        """``awaits_new``: whether something that is missing may have just been created."""
        super().__init__(seconds, temporary=_AWS_BUSY + (_AWS_MISSING if awaits_new else ()), **more)


def _seconds(retry_after: str) -> float | None:
    """Return the number of seconds from now in a ``Retry-After`` header; None if it has none."""
    text = retry_after.strip()
    if text.isascii() and text.isdigit():
        return float(text)
    try:
        return max(parsedate_to_datetime(text).timestamp() - time.time(), 0.0)
    except (ValueError, OverflowError):
        return None
