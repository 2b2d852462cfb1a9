"""Decides which responses of other services are worth a retry within one request. ``backoff`` has the delays."""

import time
from collections.abc import Collection
from typing import Any, override

from ...common.backoff import Backoff, retry_after_seconds

TIMEOUT, _TOO_MANY_REQUESTS, _UNAVAILABLE = 408, 429, 503
TRANSIENT_STATUSES = frozenset({500, 502, 503, 504})
"""The statuses of transient server errors in cloud APIs."""

_AWS_TRANSIENT_CODES = (
    b"Throttl", b"RequestLimitExceeded", b"TooManyRequests", b"SlowDown", b"PriorRequestNotComplete", b"RequestTimeout",
    b"IDPCommunicationError", b"ConditionalRequestConflict",
)  # fmt: skip
_AWS_NOT_FOUND_CODES = (b"NoSuchEntity", b"InvalidInstanceID.NotFound")


class Retries:
    """The retry policy and state of one request. By default, it retries rate-limited requests with exponential backoff.

    See ``BaseHttpClient.request`` for how it is used.
    """

    def __init__(self, seconds: float, most: int = 6, first: float = 0.25, longest: float = 8.0) -> None:
        """``seconds`` is the timeout for all attempts together, and ``most`` the maximum number of retries.

        The backoff starts at ``first`` seconds and doubles up to ``longest``, unless the service sends ``Retry-After``.
        """
        self._max_retries, self._backoff = most, Backoff(first, longest)
        self._deadline = self._now() + seconds
        self._retry_count = 0

    @staticmethod
    def _now() -> float:
        return time.monotonic()

    @property
    def remaining_seconds(self) -> float:
        """The seconds remaining until the overall timeout."""
        return max(self._deadline - self._now(), 0.0)

    def is_temporary(self, status: int, body: bytes) -> bool:
        """Return whether a retry may succeed. ``status`` is 0 if there was no response.

        Subclasses override this for services that signal transient errors differently.
        """
        return status == _TOO_MANY_REQUESTS

    def next_delay(self, status: int, retry_after: str = "", body: bytes = b"") -> float | None:
        """Return the seconds to wait before the next attempt, or None if the request must not be retried.

        ``retry_after`` is the response's ``Retry-After`` header (RFC 9110, section 10.2.3).
        """
        if (
            not (self.is_temporary(status, body) or (status == _UNAVAILABLE and retry_after))
            or self._retry_count >= self._max_retries
        ):
            return None
        self._retry_count += 1
        # A caller is waiting and the attempts are limited, so here the service may also shorten the delay.
        if (wait := retry_after_seconds(retry_after)) is None:
            wait = self._backoff.delay(self._retry_count)
        return wait if wait < self.remaining_seconds else None


class ApiRetries(Retries):
    """The retry policy that Azure and Google recommend. Some Google services signal rate limiting with 403.

    See learn.microsoft.com/azure/architecture/best-practices/retry-service-specific and
    cloud.google.com/storage/docs/retry-strategy.
    """

    def __init__(
        self, seconds: float, *, repeatable: bool = True, temporary: Collection[bytes] = (), **pauses: Any
    ) -> None:
        """``repeatable`` is whether the request is idempotent, and so may be retried when its outcome is unknown.

        ``temporary`` lists error codes which mean that the request had no effect and may succeed shortly.
        """
        super().__init__(seconds, **pauses)
        self._repeatable, self._temporary = repeatable, (b"ateLimitExceeded", *temporary)

    @override
    def is_temporary(self, status: int, body: bytes) -> bool:
        """Return whether a failed request may be retried. Rate limiting and the listed error codes always qualify;
        timeouts, connection failures and transient statuses only for idempotent requests.
        """
        if status == _TOO_MANY_REQUESTS or (status >= 400 and any(code in body for code in self._temporary)):
            return True
        return self._repeatable and status in (0, TIMEOUT, *TRANSIENT_STATUSES)


class AwsRetries(ApiRetries):
    """The retry policy that AWS recommends, which also allows for eventual consistency of new users, roles and
    instances.

    See docs.aws.amazon.com/sdkref/latest/guide/feature-retry-behavior.html and
    docs.aws.amazon.com/ec2/latest/devguide/eventual-consistency.html.
    """

    def __init__(self, seconds: float, *, awaits_new: bool = True, **options: Any) -> None:
        """``awaits_new`` also retries "not found" errors, because the object may have just been created."""
        super().__init__(
            seconds, temporary=_AWS_TRANSIENT_CODES + (_AWS_NOT_FOUND_CODES if awaits_new else ()), **options
        )
