"""Models one direction of a TCP connection over a link, to compute when sent data is delivered."""

import random
from math import inf

from .shape import Link

SEGMENT_BYTES = 1448
"""The TCP payload of a 1500-byte packet."""
MIN_RTO_SECONDS = 0.2
"""Linux retransmits unacknowledged data after this time plus a round trip (TCP_RTO_MIN)."""
ACK_TIMEOUT_SECONDS = 10.0
"""A cluster connection is closed after this time without an acknowledgement."""


class TcpModel:
    """One direction of a TCP connection.

    Packets are not visible here, so a loss is simulated by delaying the data until it would have been retransmitted. If
    other packets follow, that takes one round trip (fast retransmit), and otherwise a retransmission timeout. Jitter
    never reorders data.

    ``acks_blocked`` means that the reverse direction is cut. Data then still arrives, but only until the sender times
    out.
    """

    def __init__(self, link: Link, rng: random.Random, acks_blocked: bool = False) -> None:
        self.link, self.acks_blocked = link, acks_blocked
        self.blocked_since = inf
        """The time since which sent data has gone unacknowledged, or inf."""
        self._rng = rng
        self._last = 0.0

    def delivery_time(self, now: float, size: int) -> float:
        """Return the delivery time of ``size`` bytes sent at ``now``, or inf if they must be sent again once the link
        works.

        The time is always later than that of earlier data, so that timers preserve the order.
        """
        link = self.link
        if link.cut or self.acks_blocked:
            self.blocked_since = min(self.blocked_since, now)
            if link.cut or now >= self.blocked_since + self._rto:
                return inf
        at = now + link.delay + self._rng.uniform(-link.jitter, link.jitter)
        if link.loss:
            lost = [self._rng.random() < link.loss for _ in range(-(-size // SEGMENT_BYTES))]
            if any(lost):
                at += self._rto if lost[-1] else 2 * link.delay
        self._last = max(self._last + 1e-7, at)
        return self._last

    @property
    def _rto(self) -> float:
        """The retransmission timeout in seconds."""
        return MIN_RTO_SECONDS + 2 * self.link.delay

    def change(self, link: Link, acks_blocked: bool, now: float) -> bool:
        """Update the link, and return whether the blocked data must be sent again now.

        The sender notices that the link works at its next retransmission, with exponential backoff.
        """
        self.link, self.acks_blocked = link, acks_blocked
        if link.cut or acks_blocked or self.blocked_since == inf:
            return False
        pause = self._rto
        attempt = self.blocked_since + pause
        while attempt < now:
            pause *= 2
            attempt += pause
        self._last = max(self._last, attempt + link.delay)
        self.blocked_since = inf
        return True
