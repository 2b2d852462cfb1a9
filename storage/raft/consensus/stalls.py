"""Detects connections that are open, but deliver nothing.

TCP cannot report these. A forwarder acknowledges data that it will never pass on, and a path that drops large packets
still carries the heartbeats, which have their own connection. So only the peer itself can show that the replication
stream moves: with a response to a request on it, or with a receipt for a part of a large one.

A wrong verdict costs a reconnect or an election, but is never unsafe.
"""

import logging
from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from dataclasses import field
from math import inf

from ....common.records import record_class
from ..transport.base import TLS_RECORD_BYTES, Connections
from .timeouts import Timeouts

_log = logging.getLogger(__name__)

_MIN_BYTES_PER_SECOND = 16_000
"""The bandwidth that is assumed until a link has proved to be slower."""
_GAP_FACTOR, _GAP_HALF_LIFE_SECONDS = 4, 60.0
"""After a gap in its progress, a stream may take this many times as long. Packet loss causes gaps that double with
each retransmission, and the round trips hide them, because most samples are from the faster of two connections."""


@record_class(slots=True)
class _Stream:
    """The replication stream to one peer."""

    unconfirmed: deque[tuple[float, int]] = field(default_factory=deque)  # when each request was sent, and its size
    waiting_since: float = 0.0
    receipts: int | None = None
    gap_seconds: float = 0.0
    gap_ended_at: float = 0.0

    def longest_recent_gap(self, now: float) -> float:
        return float(self.gap_seconds * 0.5 ** (max(now - self.gap_ended_at, 0.0) / _GAP_HALF_LIFE_SECONDS))

    def end_gap(self, now: float, max_seconds: float) -> None:
        seconds, self.waiting_since = min(now - self.waiting_since, max_seconds), now
        if self.unconfirmed and seconds > self.longest_recent_gap(now):
            self.gap_seconds, self.gap_ended_at = seconds, now


class Stalls:
    """One node's view of whether its connections deliver."""

    def __init__(self, connections: Connections, timeouts: Timeouts, clock: Callable[[], float]) -> None:
        self._connections = connections
        self._timeouts = timeouts
        self._clock = clock
        self._streams: defaultdict[str, _Stream] = defaultdict(_Stream)
        self._silent_since: dict[str, float] = {}
        self._reconnect_at: dict[str, float] = {}

    def reset(self, peer: str) -> None:
        """Expect no response to the requests that were sent to ``peer`` so far."""
        self._streams[peer].unconfirmed.clear()
        self.record_contact(peer)

    def discount_pause(self, seconds: float) -> None:
        for stream in self._streams.values():
            stream.waiting_since = min(stream.waiting_since + seconds, self._clock())
        self._silent_since = {peer: since + seconds for peer, since in self._silent_since.items()}

    def reconnect(self, peer: str) -> None:
        """Replace the connections to ``peer``. The next ones get more time, in case the link is merely very slow."""
        _log.warning("reconnecting to node %s: its connection is open, but delivers nothing", peer)
        self._streams[peer].end_gap(self._clock(), self._timeouts.reconnect)
        self.reset(peer)
        self._connections.reconnect(peer)

    # The leader

    def record_request(self, peer: str, sent_at: float, size_bytes: int) -> None:
        """Record a request on the replication stream."""
        stream = self._streams[peer]
        if not stream.unconfirmed:
            stream.waiting_since = sent_at
        stream.unconfirmed.append((sent_at, size_bytes))

    def record_response(self, peer: str, sent_at: float) -> None:
        """Record that the request from ``sent_at`` has arrived, so that no earlier one is in transit either."""
        stream = self._streams[peer]
        stream.end_gap(self._clock(), self._timeouts.reconnect)
        while stream.unconfirmed and stream.unconfirmed[0][0] <= sent_at:
            if stream.unconfirmed.popleft()[0] == sent_at:
                break  # on a coarse clock, later requests can have the same time

    def is_stalled(self, peer: str, seconds: float) -> bool:
        """Return whether the stream has not moved for ``seconds``, beyond what its bandwidth and its losses explain."""
        stream, now = self._streams[peer], self._clock()
        if not stream.unconfirmed:
            return False
        if (receipts := self._connections.count_receipts(peer)) != stream.receipts:
            stream.receipts = receipts
            stream.end_gap(now, self._timeouts.reconnect)
        size_bytes = min(stream.unconfirmed[0][1], TLS_RECORD_BYTES)  # each record of a larger request gets a receipt
        seconds = max(seconds, self._timeouts.limit(_GAP_FACTOR * stream.longest_recent_gap(now)))
        return now - stream.waiting_since > seconds + size_bytes / _MIN_BYTES_PER_SECOND

    # Other nodes

    def reconnect_after_election(self, peers: Iterable[str]) -> None:
        """Reconnect shortly. This node should first learn who succeeds it, because a new handshake may fail too."""
        self._reconnect_at = dict.fromkeys(peers, self._clock() + self._timeouts.election / 2)

    @property
    def next_deadline(self) -> float:
        return min(self._reconnect_at.values(), default=inf)

    def record_contact(self, peer: str) -> None:
        self._silent_since.pop(peer, None)

    def tick(self, awaited: Iterable[str]) -> None:
        """Carry out the reconnects that are due, including to those ``awaited`` peers that have stayed silent."""
        now = self._clock()
        self._silent_since = {peer: self._silent_since.get(peer, now) for peer in awaited}
        for peer, since in list(self._silent_since.items()):
            if now - since > self._timeouts.reconnect + self._timeouts.election:
                self.reconnect(peer)
        for peer in [peer for peer, at in self._reconnect_at.items() if at <= now]:
            del self._reconnect_at[peer]
            self.reconnect(peer)
