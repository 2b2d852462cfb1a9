"""``sys/monitor``: streams new log lines to a client."""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import override

from ...common.errors import CaveauError
from ...common.logs import log_levels
from ...framework.concurrency.tasks import wait_at_most

_MAX_BUFFERED_LINES = 1024
"""Maximum number of buffered lines. A client that falls further behind is disconnected."""
_HEARTBEAT_SECONDS = 1.0  # how often to check that the client is still connected


class Monitor(logging.Handler):
    """A log handler that buffers lines for one client. Any thread may log; ``lines`` runs on the event loop."""

    def __init__(self, level: int, formatter: logging.Formatter) -> None:
        super().__init__(level)
        self.setFormatter(formatter)
        self.addFilter(lambda record: record.name.startswith("caveau.") or record.levelno >= logging.WARNING)
        self.overrun = False
        self._loop = asyncio.get_running_loop()
        self._buffer: deque[str] = deque()
        self._has_lines = asyncio.Event()

    @override
    def emit(self, record: logging.LogRecord) -> None:
        """Buffer a formatted record and wake the reader. If the buffer is full, discard it, set ``overrun`` and ignore
        all further records.
        """
        if self.overrun:
            return
        if len(self._buffer) >= _MAX_BUFFERED_LINES:
            self.overrun = True
            self._buffer.clear()
        else:
            self._buffer.append(self.format(record))
        try:
            self._loop.call_soon_threadsafe(self._has_lines.set)
        except RuntimeError:  # the loop is closed
            self.overrun = True

    async def lines(self, ended: Callable[[], bool], authorize: Callable[[], Awaitable[None]]) -> AsyncIterator[bytes]:
        """Yield new log lines until ``ended`` returns True, ``authorize`` raises CaveauError or the client falls
        behind. While idle, yield b"" every second.
        """
        root = logging.getLogger()
        root.addHandler(self)
        log_levels.watch(self.level)
        try:
            while not ended() and not self.overrun:
                self._has_lines.clear()
                if not self._buffer:
                    await wait_at_most(_HEARTBEAT_SECONDS, self._has_lines)
                lines = [self._buffer.popleft() + "\n" for _ in range(len(self._buffer))]
                await authorize()
                yield "".join(lines).encode("utf-8", "backslashreplace")
        except CaveauError:
            return
        finally:
            root.removeHandler(self)
            log_levels.unwatch(self.level)
