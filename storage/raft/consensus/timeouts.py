"""Calculates how long nodes wait for each other, from the round trips that the leader measures.

A cluster in one rack notices within a second that its leader is gone. A cluster across continents does not mistake a
slow link for a dead leader. The leader sends the timeouts to the other nodes with every append.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Self

now = partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
"""Seconds, which also pass while the machine is suspended. On Linux, they do not for ``time.monotonic``, so a leader
that wakes up would rely on promises that have ended long ago."""

_ELECTION = 0.8  # minimum seconds of silence before an election; the maximum is twice that
_LONGEST = 10.0
_LEASE = 0.5
_HEARTBEAT = 0.1
_HESITATION = 4.0
_ROUND_TRIPS = 8  # number of round trips that fit into the shortest time before an election


class Timeouts:
    """All timeouts, in seconds. ``performance_multiplier`` multiplies them."""

    def __init__(self, multiplier: float = 1.0) -> None:
        """``multiplier``: from 1 to 10. Raises ValueError."""
        if not 1 <= multiplier <= 10:
            raise ValueError(f"performance_multiplier is between 1 and 10, not {multiplier:g}")
        self._scale(multiplier)
        self.kept = _LEASE
        """The part of ``lease`` on which a leader can rely. Each node may have its own multiplier, and after a restart,
        it only keeps to its own lease."""

    @classmethod
    def custom(cls, election: float = 0.0, heartbeat: float = 0.0) -> Self:
        """Any timeouts, for experiments, which must be the same for all nodes. ``election``: the shortest time before
        an election; all others are in proportion to it, except that of ``heartbeat``. 0: as usual."""
        timeouts = cls()
        if election:
            timeouts._scale(election / _ELECTION)
            timeouts.kept = timeouts.lease
        timeouts.heartbeat = heartbeat or timeouts.heartbeat
        return timeouts

    def _scale(self, multiplier: float) -> None:
        self._least = _ELECTION * multiplier
        self.spread = self._least
        """By how much the time until an election varies. It need not grow with the round trips, because one of two
        nodes yields that ask for votes at the same time."""
        self._multiplier = multiplier
        self._trips: dict[str, tuple[float, float]] = {}  # smoothed round trip and its deviation: RFC 6298 section 2
        self._told = 0.0
        self.lease = _LEASE * multiplier
        """For this time, a node that has heard from a leader votes for no other. It never changes in the life of a
        cluster, because a restarted node does not know what it has promised before."""
        self.heartbeat = _HEARTBEAT * multiplier
        self.hesitation = _HESITATION * multiplier
        """A leader that has to wait for its disk for longer than this lets another node take over."""
        self.election = self._least

    @property
    def give_up(self) -> float:
        """A leader steps down if a majority has not answered for this time."""
        return self.election * 0.9

    def observe(self, node: str, trip: float) -> None:
        """Record that a message to ``node`` was answered after ``trip`` seconds."""
        smooth, deviation = self._trips.get(node, (trip, trip / 2))
        deviation += (abs(trip - smooth) - deviation) / 4
        smooth += (trip - smooth) / 8
        self._trips[node] = smooth, deviation
        self._decide()

    def learn(self, election: float) -> None:
        """Use the election timeout that the leader has sent."""
        self._told = election
        self._decide()

    def begin(self, node: str) -> None:
        """This node, ``node``, has become the leader, or has stopped leading. Its measurements of other nodes are
        outdated."""
        self._trips = {of: trip for of, trip in self._trips.items() if of == node}
        self._told = 0.0
        self._decide()

    def _decide(self) -> None:
        measured = max((_ROUND_TRIPS * smooth + 4 * dev for smooth, dev in self._trips.values()), default=0.0)
        self.election = min(max(self._least, self._told, measured), _LONGEST * self._multiplier)

    def forget(self, node: str) -> None:
        """``node`` is no longer a member, or is not connected."""
        self._trips.pop(node, None)
