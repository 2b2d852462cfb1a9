"""Polling for conditions that other processes bring about."""

from __future__ import annotations

import time
from collections.abc import Callable


def until(condition: Callable[[], object], seconds: float = 120.0, problem: Callable[[], object] = str) -> None:
    """Wait until ``condition`` holds. If this takes too long, the test fails with the result of ``problem``, such as a
    server's log."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, problem()
        time.sleep(0.05)
