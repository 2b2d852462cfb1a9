"""Busy-polls the event loop when the next request is likely to arrive soon.

A client that sends requests back to back sends the next one within microseconds. Putting the CPU to sleep in between,
and waking it with cold caches, takes longer than handling the request. Busy polling serves a single client 1.6 times as
fast. For slower clients, or several concurrent ones, the event loop sleeps as usual.
"""

from __future__ import annotations

import asyncio
import os
from time import perf_counter

from ...framework.host.machine import available_cpus

_POLL_WINDOW_SECONDS = 200e-6
"""How long after a response to poll for the next request, if the previous one arrived within this time."""
_WAKEUP_LATENCY_SECONDS = 300e-6
"""The additional delay of a request that can be explained by the CPUs on both sides waking up."""
_PROBE_EVERY = 8  # one in this many requests with such a delay is treated as if the client were fast


class BusyPoll:
    """Decides when to busy-poll. Call ``on_request`` for each request, and ``on_response`` after responding to a sole
    client.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._poll_until = 0.0  # the next request is late after this time
        self._client_is_fast = self._polling = False
        self._disabled = available_cpus() < 2  # the client needs the only CPU
        self._wakeup_count = 0  # requests whose delay could be explained by CPU wake-up

    def on_request(self) -> None:
        """Record that a request arrived, and whether it followed the last response quickly."""
        now = perf_counter()
        self._client_is_fast = now < self._poll_until
        if not self._client_is_fast and now < self._poll_until + _WAKEUP_LATENCY_SECONDS:
            self._wakeup_count += 1
            self._client_is_fast = self._wakeup_count % _PROBE_EVERY == 0
        self._poll_until = 0.0

    def on_response(self) -> None:
        """Open the polling window after a response, and start polling if the last request came quickly."""
        if self._disabled:
            return
        self._poll_until = perf_counter() + _POLL_WINDOW_SECONDS
        if self._client_is_fast and not self._polling:
            self._polling = True
            self._loop.call_soon(self._poll)

    def _poll(self) -> None:
        """Yield the CPU and reschedule this callback until the window closes, so that the event loop does not sleep."""
        if perf_counter() < self._poll_until:
            os.sched_yield()
            self._loop.call_soon(self._poll)
        else:
            self._polling = False
