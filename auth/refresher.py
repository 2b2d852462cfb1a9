"""Background refresh of data that logins need from an external service, such as a JWKS or a CRL."""

import asyncio
from collections.abc import Awaitable, Callable

from ..common.clock import Clock
from ..common.errors import CaveauError
from ..framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS
from ..framework.concurrency import tasks
from ..framework.problems import Job


class Refresher:
    """Rate limits the refreshes of some data, and lets concurrent callers share one attempt.

    A slow or unavailable service does not block callers that have stale data. They wait briefly at first, and then not
    at all until the service recovers.
    """

    def __init__(self, clock: Clock, min_interval: float, max_wait: float, job: Job | None = None) -> None:
        """Create a refresher that waits ``min_interval`` seconds between attempts.

        Callers with stale data wait at most ``max_wait`` seconds for an attempt. Failures go to ``job``; omit it if
        unauthenticated clients choose what is fetched.
        """
        self._clock, self._min_interval, self._max_wait = clock, min_interval, max_wait
        self._job = job
        self._last_attempt = float("-inf")
        self._slow = False  # Whether the last attempt failed or exceeded ``max_wait``.
        self._task: asyncio.Task[str] | None = None

    async def close(self) -> None:
        await tasks.cancel_and_wait(self._task)
        if self._job:
            self._job.clear()

    async def refresh(self, fetch: Callable[[], Awaitable[None]], *, usable: bool, needed: bool = False) -> str:
        """Start or join a refresh. Return the error message if it failed, and otherwise an empty string.

        ``fetch`` raises CaveauError on failure. ``usable`` means that stale data exists, so the rate limit and
        ``max_wait`` apply. With ``needed``, the caller waits for the attempt to finish regardless.
        """
        if self._task is None or self._task.done():
            if usable and self._clock.monotonic() - self._last_attempt <= self._min_interval:
                return ""
            self._last_attempt = self._clock.monotonic()
            self._task = asyncio.create_task(self._attempt(fetch), name="refresh login data")
        task, must_wait = self._task, needed or not usable
        if self._slow and not must_wait:
            return ""
        await asyncio.wait({task}, timeout=None if must_wait else self._max_wait)
        if not task.done():
            self._slow = True
            return ""
        return "the configuration has changed, please try again" if task.cancelled() else task.result()

    async def _attempt(self, fetch: Callable[[], Awaitable[None]]) -> str:
        """Call ``fetch`` with a timeout. Return the error message, or "" on success."""
        try:
            async with asyncio.timeout(DEFAULT_TIMEOUT_SECONDS):
                await fetch()
        except (CaveauError, TimeoutError) as error:
            self._last_attempt, self._slow = self._clock.monotonic(), True
            if self._job:
                self._job.fail(f"failed to refresh {self._job.subject}", error)
            return str(error) or "timed out"
        self._slow = False
        if self._job:
            self._job.clear()
        return ""
