"""Limits the bandwidth of one direction of a connection."""

import asyncio
from collections import deque
from collections.abc import Callable

from .shape import Link


class Throttle:
    """Delivers data in order, at the bandwidth of the link. A new bandwidth also applies to the data that waits."""

    def __init__(self, link: Link) -> None:
        self.queued_bytes = 0
        self._link = link
        self._loop = asyncio.get_running_loop()
        self._queue: deque[tuple[int, Callable[[], None]]] = deque()
        self._sent_bytes = 0.0  # of the first item, by the time ``_updated_at``
        self._updated_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def add(self, size: int, deliver: Callable[[], None]) -> None:
        """Call ``deliver`` when ``size`` more bytes have passed, which is immediately on an unlimited link."""
        if not (self._queue or self._link.bandwidth):
            deliver()
            return
        self._queue.append((size, deliver))
        self.queued_bytes += size
        if len(self._queue) == 1:
            self._schedule()

    @property
    def partial_bytes(self) -> float:
        """How much of the first item has passed."""
        return self._sent_bytes + ((self._loop.time() - self._updated_at) * self._link.bandwidth if self._timer else 0)

    def change(self, link: Link) -> None:
        if self._timer:
            self._timer.cancel()
            self._sent_bytes = self.partial_bytes
        self._link = link
        self._schedule()

    def _schedule(self) -> None:
        self._timer, self._updated_at = None, self._loop.time()
        if self._queue and not self._link.cut:
            seconds = (self._queue[0][0] - self._sent_bytes) / self._link.bandwidth if self._link.bandwidth else 0.0
            self._timer = self._loop.call_later(max(seconds, 0.0), self._deliver_first)

    def _deliver_first(self) -> None:
        size, deliver = self._queue.popleft()
        self.queued_bytes -= size
        self._sent_bytes = 0.0
        self._schedule()
        deliver()
