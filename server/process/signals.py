"""Defers signals that arrive during startup, which takes seconds on a busy machine.

By default, SIGHUP would terminate the process, and SIGINT would interrupt an import, which crashes some libraries.
SIGTERM would leave files behind, and would have no effect in a container, where the server is PID 1.
"""

import signal
from types import FrameType, TracebackType
from typing import Any, Self

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class Signals:
    """A context manager that records reload and shutdown signals until the event loop can handle them."""

    def __init__(self) -> None:
        self.reload = self.shutdown = False
        self._previous_handlers: dict[int, Any] = {}

    def __enter__(self) -> Self:
        self._previous_handlers = {
            number: signal.signal(number, self._record_signal) for number in (signal.SIGHUP, *SHUTDOWN_SIGNALS)
        }
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)

    def _record_signal(self, number: int, frame: FrameType | None) -> None:
        """Record a signal: SIGHUP requests a reload, and any other a shutdown."""
        if number == signal.SIGHUP:
            self.reload = True
            return
        self.shutdown = True
        for signal_number in SHUTDOWN_SIGNALS:  # a second signal terminates the process immediately
            signal.signal(signal_number, signal.SIG_DFL)
