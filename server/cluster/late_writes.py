"""Rejects the writes that waited for a node while its cluster continued without it.

Their clients may have given up, and stored newer values through other nodes. A socket does not reveal that, because a
load balancer keeps its connection open. But a node knows when it was *interrupted*:

- As the leader, it was replaced without handing over. A leader that was only paused or slow is not interrupted, because
  no other node has acknowledged a write. So neither is a single node.
- As a standby, it was paused.
"""

import asyncio
from math import inf

from ...common.clock import SystemClock
from ...common.errors import OutcomeUnknown
from ..http.accept_queue import Backlog

_TICK_SECONDS = 0.2
_STALL_SECONDS = 0.4  # between two ticks: less than an election takes
_PAUSE_SECONDS = 3.0  # between two ticks: more than a busy machine causes
_BACKLOG_TICK_SECONDS, _BACKLOG_TICKS = 0.05, 20
"""The time for reading the sockets after a stall, once the last waiting connection has been accepted. Empty sockets
do not show that the backlog has been read, because a proxy sends its write only after the TLS handshake. The time is
counted in ticks, so that it is not used up while the event loop is blocked, as it can be by the change of role."""


class _Recovery:
    """The time after one stall in which this node reads what has waited for it."""

    def __init__(self) -> None:
        self._backlog, self._ticks = Backlog(), _BACKLOG_TICKS

    def tick(self) -> bool:
        """Return whether it is over."""
        if self._backlog.is_accepted():
            self._ticks -= 1
        return not self._ticks


class LateWriteGuard:
    """``led_term`` is the term in which this node leads, or 0."""

    def __init__(self, led_term: int) -> None:
        self._led_term = led_term  # kept until this node hands over or learns of a successor
        self._cutoff = -inf  # a write that was read before this loop time is rejected
        self._last_stall: _Recovery | None = None
        # All writes are rejected until this ends. Later stalls do not extend it, since a busy machine has many.
        self._interruption: _Recovery | None = None
        self._ticked_at = inf
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start watching for pauses, unless that has begun."""
        if self._timer is None:
            self._schedule_tick()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._ticked_at = None, inf

    def on_leading(self, term: int) -> None:
        """Record that this node leads. If it has missed a term since it last led, another node may have led in it."""
        self._detect_pause()
        if self._led_term < term - 1:
            self.on_other_leader()
        self._led_term = term

    def on_handover(self) -> None:
        """Record that this node offers its leadership to others. It counts as a standby until ``on_leading``."""
        self._led_term = 0

    def on_other_leader(self) -> None:
        """Record that another node leads. Unless the event loop has just stalled, no write waits in the kernel."""
        self._detect_pause()
        if self._led_term:
            self._led_term = 0
            self._cutoff, self._interruption = asyncio.get_running_loop().time(), self._last_stall

    def check(self, started_at: float) -> None:
        """Raise OutcomeUnknown if a write that was read at this loop time may have waited during an interruption.

        With any other error, a proxy would repeat the write, which would be just as late.
        """
        self._detect_pause()  # after a pause, requests can be read before the overdue tick
        if self._interruption or started_at < self._cutoff:
            raise OutcomeUnknown("this node was paused, or was replaced as the active node")

    def _detect_pause(self) -> None:
        seconds = SystemClock.monotonic() - self._ticked_at
        if seconds <= _STALL_SECONDS:
            return
        self._last_stall = _Recovery()
        if seconds > _PAUSE_SECONDS and not self._led_term:
            self._interruption = self._last_stall
        self._schedule_tick()

    def _schedule_tick(self) -> None:
        self.stop()
        self._ticked_at = SystemClock.monotonic()  # unlike the loop time, it advances while the machine is suspended
        seconds = _BACKLOG_TICK_SECONDS if self._last_stall else _TICK_SECONDS
        self._timer = asyncio.get_running_loop().call_later(seconds, self._tick)

    def _tick(self) -> None:
        self._detect_pause()
        over = [recovery for recovery in {self._last_stall, self._interruption} if recovery and recovery.tick()]
        if self._last_stall in over:
            self._last_stall = None
        if self._interruption in over:
            self._cutoff, self._interruption = asyncio.get_running_loop().time(), None
        self._schedule_tick()
