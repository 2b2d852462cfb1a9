"""Busy-polls the event loop when the next request is likely to arrive soon.

A client that sends requests back to back sends the next one within microseconds. Putting the CPU to sleep in between,
and waking it with cold caches, takes longer than handling the request. Busy polling serves a single client 1.6 times as
fast. For slower clients, or several concurrent ones, the event loop sleeps as usual.
"""

from __future__ import annotations

import asyncio
import os
from time import perf_counter

from ...framework.machine import processors

_SOON = 200e-6
"""How long after a response to poll for the next request, if the previous one arrived within this time."""
_WAKING = 300e-6
"""The additional delay of a request that can be explained by the CPUs on both sides waking up."""
_TRY = 8  # one in this many requests with such a delay is treated as if the client were fast
_AMONG = 0.1
"""After this many seconds without another client, a client counts as the only one."""


class BusyPoll:
    """Decides when to busy-poll. Call ``on_request`` for each request, and ``on_response`` after responding to a sole
    client.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._until = 0.0  # the next request is late after this time
        self._soon = self._looking = False
        self._leaves = processors() < 2  # the client needs the only CPU
        self._woken = 0  # requests whose delay could be explained by CPU wake-up
        self._client, self._since = 0, 0.0  # the last client, and since when it has been the only one

    def came(self, client: object) -> None:
        """Record that a request arrived from ``client``, and whether it followed the last response quickly."""
        now = perf_counter()
        self._soon = now < self._until
        if not self._soon and now < self._until + _WAKING:
            self._woken += 1
            self._soon = self._woken % _TRY == 0
        self._until = 0.0
        if id(client) != self._client:
            self._client, self._since = id(client), now

    @property
    def crowded(self) -> bool:
        """Whether there was more than one client recently, so that one may have to wait for another."""
        return perf_counter() - self._since < _AMONG

    def answered(self) -> None:
        """Open the polling window after a response, and start polling if the last request came quickly."""
        if self._leaves:
            return
        self._until = perf_counter() + _SOON
        if self._soon and not self._looking:
            self._looking = True
            self._loop.call_soon(self._look)

    def _look(self) -> None:
        """Yield the CPU and reschedule this callback until the window closes, so that the event loop does not sleep."""
        if perf_counter() < self._until:
            os.sched_yield()
            self._loop.call_soon(self._look)
        else:
            self._looking = False
