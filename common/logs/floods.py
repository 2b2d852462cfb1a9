"""Keeps a flood of refused requests or connections from displacing everything else in a log."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

_INTERVAL_SECONDS: Final = 60.0
_MAX_ADDRESSES: Final = 1000
_MAX_REPORTED_ADDRESSES: Final = 10


class FloodSummary:
    """Lets ``burst`` events be logged one by one, and then one each minute. The others are counted.

    Once a minute, ``report`` gets their number, and the addresses that caused the most.
    """

    def __init__(self, report: Callable[[int, Sequence[str]], object], burst: int = 100) -> None:
        self._report, self._burst = report, burst
        self._allowance, self._last_time = float(burst), 0.0
        self._counts = Counter[str]()
        self._timer: asyncio.TimerHandle | None = None

    def admit(self, address: str = "") -> bool:
        """Return whether to log an event. If not, it becomes part of the next summary."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        self._allowance = min(self._burst, self._allowance + max(now - self._last_time, 0) / _INTERVAL_SECONDS)
        self._last_time = now
        if self._allowance >= 1:
            self._allowance -= 1
            return True
        self._counts[address if address in self._counts or len(self._counts) < _MAX_ADDRESSES else ""] += 1
        self._timer = self._timer or loop.call_later(_INTERVAL_SECONDS, self.flush)
        return False

    def flush(self) -> None:
        """Report the counted events now, if there are any."""
        if self._timer is not None:
            self._timer.cancel()
            counts, self._counts, self._timer = self._counts, Counter(), None
            addresses = [address for address, _ in counts.most_common(_MAX_REPORTED_ADDRESSES) if address]
            self._report(counts.total(), addresses)
