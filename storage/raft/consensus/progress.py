"""What a leader knows about one follower, and how much it may send to it. The states are those of etcd.

Only ``match_index`` counts towards a commit, and only an acknowledgement raises it. The state, the next index and the
window merely decide what is sent when. A wrong guess costs time, because the follower checks every request (§5.3).
"""

from collections import deque
from dataclasses import field
from enum import StrEnum
from math import inf

from ....common.records import record_class
from ..interface import FollowerTrace

_MAX_INFLIGHT_BYTES = 4 << 20
"""No request follows once this much is unacknowledged. An entry of any size can therefore be sent."""


class FollowerState(StrEnum):
    PROBE = "probe"
    """The leader does not know where the logs match. It sends one request, and waits for the response."""
    REPLICATE = "replicate"
    """The logs match, and the leader sends entries without waiting, until the window is full."""
    SNAPSHOT = "snapshot"
    """The follower needs compacted entries, and gets no others until it has installed a snapshot."""


@record_class(slots=True)
class Progress:
    """What the leader knows about one follower or learner. Times are on the leader's clock."""

    voter: bool
    next_index: int
    last_contact: float
    advanced_at: float  # when it last acknowledged a new entry or the whole log
    match_index: int = 0  # the highest entry known to be on its disk

    state: FollowerState = FollowerState.PROBE
    reset_at: float = -inf  # the response to an earlier request says nothing about ``next_index``
    inflight: deque[tuple[int, int]] = field(default_factory=deque)  # the last index and the size of each request
    inflight_bytes: int = 0
    announced: tuple[int, int] = (0, 0)  # the commit index and the read round in the last request
    last_sent_at: float = -inf  # of the last request on the replication stream
    confirmed_sent_at: float = -inf  # of the last such request to which it has responded
    heartbeat_at: float = -inf

    # A round of catching up ends when it has all that the log had at the start of the round (dissertation §4.2.1).
    round_index: int = 0
    round_started_at: float = -inf
    last_round_seconds: float = inf

    read_round: int = 0  # the latest round of heartbeats that it has acknowledged
    lease_expiry: float = 0.0  # it votes for no other node until then
    last_response: FollowerTrace | None = None
    min_round_trip_seconds: float = inf  # the latency of the link, without the time in its queues
    sampled_at: float = 0.0  # when a round trip was last passed to the timeouts

    def reset(self, state: FollowerState, next_index: int, now: float) -> None:
        """Continue at ``next_index`` in ``state``, and give up the requests in flight."""
        self.state, self.next_index, self.reset_at = state, next_index, now
        self.inflight.clear()
        self.inflight_bytes = 0

    @property
    def is_paused(self) -> bool:
        """Whether entries must wait for a response or a snapshot."""
        if self.state is FollowerState.REPLICATE:
            return self.inflight_bytes >= _MAX_INFLIGHT_BYTES
        return self.state is FollowerState.SNAPSHOT or bool(self.inflight)

    @property
    def awaits_response(self) -> bool:
        """Whether the replication stream may be busy, so that another request could be delayed."""
        return self.confirmed_sent_at < self.last_sent_at

    def record_sent(self, last_index: int, size_bytes: int) -> None:
        """Count a request against the window. Unless it is a probe, assume that it will succeed."""
        self.inflight.append((last_index, size_bytes))
        self.inflight_bytes += size_bytes
        if self.state is FollowerState.REPLICATE:
            self.next_index = last_index + 1

    def record_match(self, index: int, last_index: int, now: float) -> None:
        """Record that it has the log on disk up to ``index``. The leader's log ends at ``last_index``."""
        if index > self.match_index or index == last_index:
            self.match_index, self.advanced_at = index, now
        if index >= self.round_index:
            self.last_round_seconds = now - self.round_started_at
            self.round_index, self.round_started_at = last_index, now
        if self.state is FollowerState.REPLICATE:
            self.next_index = max(self.next_index, index + 1)
            while self.inflight and self.inflight[0][0] <= index:
                self.inflight_bytes -= self.inflight.popleft()[1]
