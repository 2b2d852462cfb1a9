"""Election and heartbeat timeouts that adapt to the measured round trips.

A cluster in one rack detects a failed leader within about a second, and a cluster across continents does not mistake a
slow link for a failure. The leader sends its election timeout to the followers in every AppendEntries.
"""

from collections.abc import Mapping
from typing import Self

_MIN_ELECTION_SECONDS = 0.8
_MAX_ELECTION_SECONDS = 10.0
_LEASE_SECONDS = 0.5
_HEARTBEAT_SECONDS = 0.1
_MAX_DISK_STALL_SECONDS = 4.0
_RECONNECT_SECONDS = 4.0
_ROUND_TRIPS_PER_ELECTION_TIMEOUT = 8


class Timeouts:
    """All timeouts of one node, in seconds."""

    def __init__(self, multiplier: float = 1.0) -> None:
        """``multiplier`` is the setting ``performance_multiplier``. Raises ValueError unless it is from 1 to 10."""
        if not 1 <= multiplier <= 10:
            raise ValueError(f"performance_multiplier must be between 1 and 10, not {multiplier:g}")
        self._scale(multiplier)
        self._is_voter: Mapping[str, bool] = {}
        self.guaranteed_lease = _LEASE_SECONDS
        """The part of ``lease`` that a leader can rely on. A follower may have a smaller multiplier, and after a
        restart it observes only its own lease."""

    @classmethod
    def custom(cls, election: float = 0.0, heartbeat: float = 0.0, max_election: float = 0.0) -> Self:
        """Create timeouts without the usual limits, for experiments in which all nodes use the same ones. Everything
        but the heartbeat interval scales with ``election``. 0 selects the default. With ``max_election``, the
        election timeout is always between ``election`` and that value, and does not adapt to the round trips."""
        timeouts = cls()
        if election:
            timeouts._scale(election / _MIN_ELECTION_SECONDS)
            timeouts.guaranteed_lease = timeouts.lease
        if max_election:
            timeouts._max_election, timeouts.jitter = timeouts.election, max_election - election
        timeouts.heartbeat = heartbeat or timeouts.heartbeat
        return timeouts

    def _scale(self, multiplier: float) -> None:
        """Set the timeouts to their defaults times ``multiplier``, and clear all measurements."""
        self._min_election = _MIN_ELECTION_SECONDS * multiplier
        self._max_election = _MAX_ELECTION_SECONDS * multiplier
        self._round_trips: dict[str, tuple[float, float]] = {}  # smoothed value and deviation
        self._leader_timeout = 0.0
        self.election = self._min_election
        """The election timeout without jitter."""
        self.jitter = self._min_election
        """The maximum random addition to the election timeout. It need not grow with the round trips, because the
        pre-vote breaks ties."""
        self.lease = _LEASE_SECONDS * multiplier
        """How long a node rejects candidates after it has heard from the leader. It does not adapt, because a restarted
        node would not know which lease it had granted."""
        self.heartbeat = _HEARTBEAT_SECONDS * multiplier
        self.max_disk_stall = _MAX_DISK_STALL_SECONDS * multiplier
        """A leader that waits longer for its disk stops sending heartbeats, so that another node takes over."""
        self.reconnect = _RECONNECT_SECONDS * max(multiplier, 1)
        """How long a node without a leader keeps a silent connection, beyond one election timeout."""
        self.max_stream_stall = _MAX_ELECTION_SECONDS * max(multiplier, 1)
        """How long a leader keeps a stalled connection that it does not need for a quorum."""

    @property
    def check_quorum(self) -> float:
        """How long a leader waits for responses from a quorum before it steps down."""
        return self.election * 0.9

    @property
    def election_basis(self) -> str:
        """What determines ``election`` at the moment, for reports."""
        if self.election == self._min_election:
            return "the minimum"
        return "the leader's round trips" if self.election == self._leader_timeout else "its own fsync times"

    def limit(self, seconds: float) -> float:
        """Limit a measured duration to the maximum election timeout."""
        return min(seconds, self._max_election)

    def set_peers(self, is_voter: Mapping[str, bool]) -> None:
        """Name the other members, and whether each one votes."""
        for peer in self._is_voter.keys() - is_voter.keys():
            self.forget_peer(peer)
        self._is_voter = is_voter
        self._update_election_timeout()

    def round_trip(self, peer: str) -> float:
        """Return the smoothed round trip to ``peer``, or 0 if it is unknown."""
        return self._round_trips.get(peer, (0.0, 0.0))[0]

    def record_round_trip(self, peer: str, seconds: float) -> None:
        """Add a sample to ``peer``'s smoothed round trip (RFC 6298 §2), and update the election timeout."""
        smoothed, deviation = self._round_trips.get(peer, (seconds, seconds / 2))
        deviation += (abs(seconds - smoothed) - deviation) / 4
        smoothed += (seconds - smoothed) / 8
        self._round_trips[peer] = smoothed, deviation
        self._update_election_timeout()

    def adopt_leader_timeout(self, seconds: float) -> None:
        """Use the leader's election timeout as a lower bound for this node's."""
        self._leader_timeout = seconds
        self._update_election_timeout()

    def reset(self, own_id: str) -> None:
        """Discard the leader's timeout and the peers' round trips, after this node has gained or lost the leadership.
        The samples of its own disk, recorded under ``own_id``, stay."""
        self._round_trips = {node: estimate for node, estimate in self._round_trips.items() if node == own_id}
        self._leader_timeout = 0.0
        self._update_election_timeout()

    def forget_peer(self, peer: str) -> None:
        """Discard the round trips of a peer that has disconnected."""
        self._round_trips.pop(peer, None)

    def _update_election_timeout(self) -> None:
        """Derive the election timeout from the slowest connected voter, this node's disk and the leader's timeout.

        The fastest quorum would not do: under packet loss, it is whichever voters have been lucky for a moment.
        """
        measured = (
            _ROUND_TRIPS_PER_ELECTION_TIMEOUT * smoothed + 4 * deviation
            for node, (smoothed, deviation) in self._round_trips.items()
            if self._is_voter.get(node, True)  # this node's disk is not among the peers
        )
        self.election = self.limit(max(self._min_election, self._leader_timeout, *measured))
