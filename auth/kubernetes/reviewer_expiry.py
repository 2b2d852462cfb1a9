"""Lists the reviewer token as a problem before it expires, because all logins fail from then on."""

import asyncio
from contextlib import suppress

from ...common.clock import rfc3339
from ...framework import Context
from ...framework.formats.web_tokens import WebToken
from ...framework.problems import AdvanceNotice

_NOTICE_SECONDS = 30 * 86400
_MAX_NOTICE_FRACTION = 0.2  # of the lifetime, so that a token that is replaced regularly causes no notice
_CHECK_INTERVAL_SECONDS = 300.0
_MAX_TIME = 2**37  # later times cannot be formatted


def validity(token: str) -> tuple[float, float] | None:
    """Return when a token was issued and when it expires, or None if it does not say that it expires."""
    with suppress(ValueError, KeyError, TypeError, OverflowError):
        claims = WebToken.parse(token.strip()).claims
        if 0 < claims["exp"] < _MAX_TIME:
            return float(claims.get("iat", 0)), float(claims["exp"])
    return None


class ReviewerExpiry:
    """A timer takes the place of a scheduled job, so that an existing configuration is watched without a write."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._timer: asyncio.TimerHandle | None = None

    def watch(self, token: str) -> None:
        self.stop()
        if not self._context.active:
            return
        job, now = self._context.job("config", "reviewer_token"), self._context.clock.time()
        if (times := validity(token)) is None:
            job.clear()
            return
        issued, expires = times
        if expires <= now:
            job.fail(f"token_reviewer_jwt expired at {rfc3339(expires)}, so no pod can log in")
        elif expires - now <= min(_NOTICE_SECONDS, _MAX_NOTICE_FRACTION * (expires - issued)):
            job.fail(AdvanceNotice(f"token_reviewer_jwt expires at {rfc3339(expires)}, and then no pod can log in"))
        else:
            job.clear()
        self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL_SECONDS, self.watch, token)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
