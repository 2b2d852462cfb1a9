"""Renewal schedules for tokens and leases."""

from __future__ import annotations

import logging
import secrets
import time
from typing import NamedTuple

from ..common.logs.logs import values

_log = logging.getLogger("caveau.agent")
_JITTER_FRACTION = 0.1  # in both directions, so that many agents do not send requests at the same time
MAX_SLEEP_SECONDS = 60.0
"""The longest sleep between two clock readings, so that a suspension, which timers do not count, is detected in
time.
"""
_MIN_CLOCK_JUMP_SECONDS = 10.0  # smaller clock corrections do not matter
PERMISSION_DENIED_MESSAGE = "1 error occurred:\n\t* permission denied"
"""The error when a token's policies deny a request. A token that does not exist gets a different error."""
NOT_EXTENDED = "the server does not extend it any further"
TOKEN_REPLACED = "the agent has a new token"


def is_temporary(status: int) -> bool:
    """Return whether a retry may succeed: the server is sealed, busy, rate limiting, or has not yet caught up."""
    return status >= 500 or status in (412, 429)


def is_namespace_locked(message: str) -> bool:
    """Return whether an error with the status 503 is an administrator's denial. Vault has no error code for that."""
    return "API access to this namespace has been locked" in message


def log_given_up(lease: str, accessor: str, reason: str) -> None:
    """Log that the agent no longer renews a lease, or the token with this accessor."""
    if lease:
        _log.info("giving up a lease", extra=values(lease_id=lease, reason=reason))
    elif accessor:
        _log.info("giving up a token", extra=values(accessor=accessor, reason=reason))


def add_jitter(seconds: float) -> float:
    """Return ``seconds`` with up to 10% of random jitter in either direction."""
    return seconds * (1 - _JITTER_FRACTION + 2 * _JITTER_FRACTION * secrets.randbelow(1001) / 1000)


class SuspendAwareClock:
    """A monotonic clock, in seconds, that also counts suspension and forward jumps of the system time.

    The time jumps, for example, after a machine without a clock battery boots. Leases may have expired in either case.
    """

    def __init__(self) -> None:
        self._offset = time.time() - time.monotonic()
        self._skipped = 0.0

    def __call__(self) -> float:
        now = time.monotonic()
        before, self._offset = self._offset, time.time() - now
        if self._offset - before > _MIN_CLOCK_JUMP_SECONDS:
            self._skipped += self._offset - before
        return now + self._skipped


class RenewalPlan(NamedTuple):
    """The next action for a token or lease: at the time ``due``, renew it if ``renews`` is set, or else replace it."""

    due: float
    renews: bool
    ends: float


def plan_renewal(now: float, ttl: float, first_ttl: float, renewable: bool, fraction: float = 0.8) -> RenewalPlan:
    """Schedule the renewal or replacement of a token or lease.

    ``ttl`` is the remaining lifetime in seconds, and ``first_ttl`` the one originally granted. If a renewal grants less
    than half of that, the maximum TTL is near, so the secret is replaced after ``fraction`` of its lifetime instead.
    """
    renews = renewable and ttl >= first_ttl / 2
    return RenewalPlan(now + min(add_jitter(ttl * (0.6 if renews else fraction)), ttl * 0.98), renews, now + ttl)


def plan_reread(now: float, seconds: float) -> RenewalPlan:
    """Return a plan to read something that has no lease again after about ``seconds``."""
    return RenewalPlan(now + add_jitter(seconds), False, 0)
