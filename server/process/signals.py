"""Defers signals that arrive during startup, which takes seconds on a busy machine.

By default, SIGHUP would terminate the process, and SIGINT would interrupt an import, which crashes some libraries.
SIGTERM would leave files behind, and would have no effect in a container, where the server is PID 1.
"""

from __future__ import annotations

import signal
from types import FrameType, TracebackType
from typing import Any, Self

ENDING = (signal.SIGTERM, signal.SIGINT)


class Signals:
    """A context manager that records reload and shutdown signals until the event loop can handle them."""

    def __init__(self) -> None:
        self.reload = self.end = False
        self._before: dict[int, Any] = {}

    def __enter__(self) -> Self:
        self._before = {number: signal.signal(number, self._note) for number in (signal.SIGHUP, *ENDING)}
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)

    def _note(self, number: int, frame: FrameType | None) -> None:
        """Record a signal: SIGHUP requests a reload, and any other a shutdown."""
        if number == signal.SIGHUP:
            self.reload = True
            return
        self.end = True
        for signal_number in ENDING:  # a second signal terminates the process immediately
            signal.signal(signal_number, signal.SIG_DFL)
