"""Linearizable reads with ReadIndex (dissertation §6.4).

The leader's commit index covers every acknowledged write, provided that it is still the leader. It confirms this with
one round of heartbeats for all pending reads, or skips the round while it has a lease (§6.4.1). Other nodes request the
index from the leader. The read then waits until its own node has applied that index.
"""

from collections.abc import Callable
from math import inf

from ....common.records import record_class
from ..log.raft_log import RaftLog
from ..transport.messages import ReadIndex, ReadIndexResponse
from .election import Election
from .outputs import Outbox
from .replication import Replication

ReadCallback = Callable[[int | None], None]
"""Called with the index, or with None if the request has failed and can be retried."""


@record_class(slots=True)
class _PendingRead:
    """A read on the leader that waits for a round of heartbeats, or for its index to be applied."""

    callback: ReadCallback
    index: int = 0
    round: int | None = None  # the round that a quorum must acknowledge; None: not started yet


class Reads:
    """The ReadIndex requests of one node. All methods are safe while a cycle is waiting for the disk."""

    def __init__(
        self,
        log: RaftLog,
        election: Election,
        replication: Replication,
        outbox: Outbox,
        clock: Callable[[], float],
        random: Callable[[], float],
    ) -> None:
        self._log = log
        self._election = election
        self._replication = replication
        self._outbox = outbox
        self._clock = clock
        self._pending: list[_PendingRead] = []  # on the leader
        self._unforwarded: list[ReadCallback] = []  # on other nodes, until a leader is known
        self._forwarded: dict[int, list[ReadCallback]] = {}  # by request ID, until the leader responds
        # IDs start at random. A response to a request from before a restart may still arrive, and its index is stale.
        self._last_request_id = int(random() * 2**52)
        self._apply_waiters: dict[ReadCallback, int] = {}

    @property
    def has_unforwarded(self) -> bool:
        """Whether any reads have yet to be forwarded to the leader."""
        return bool(self._unforwarded)

    @property
    def has_pending(self) -> bool:
        """Whether this leader has reads that it has not completed yet."""
        return bool(self._pending)

    @property
    def can_read_locally(self) -> bool:
        """Whether the state machine is linearizable right now: this node has a lease and has applied all commits."""
        return self.has_lease and self._replication.commit_index <= self._log.last_applied

    @property
    def has_lease(self) -> bool:
        """Whether this node leads, has committed an entry in its term, and holds an unexpired lease."""
        return self._replication.has_committed_in_term and self._clock() < self._replication.lease_expiry

    def request(self, callback: ReadCallback) -> bool:
        """Obtain a read index for ``callback``, on any node. A follower may not have applied that index yet. Returns
        whether a cycle is needed to make progress."""
        if self._election.is_leader:
            return self._request_as_leader(callback)
        self._unforwarded.append(callback)
        self.forward_to_leader()
        return self.has_unforwarded

    # On the leader

    def _request_as_leader(self, callback: ReadCallback) -> bool:
        """Pass the commit index to ``callback`` now or queue the read; pass None if this node does not lead. Returns
        whether a round of heartbeats is needed."""
        commit_index = self._replication.commit_index
        if not self._election.is_leader:
            callback(None)
        elif not self.has_lease:
            self._pending.append(_PendingRead(callback))
            return True
        elif commit_index <= self._log.last_applied:
            callback(commit_index)
        else:  # the lease confirms the index, so it needs no round, but the current cycle is still applying it
            self._pending.append(_PendingRead(callback, commit_index, round=0))
        return False

    def handle_read_index(self, sender: str, request: ReadIndex) -> None:
        """Respond to a follower with the read index once it is confirmed, or with 0 if this node does not lead."""
        if self._replication.commit_broadcast_at < inf:
            self._replication.commit_broadcast_at = 0.0  # the follower cannot apply the index until it is told so
        self._request_as_leader(
            lambda index: self._outbox.send_now(sender, ReadIndexResponse(request.request_id, index or 0))
        )

    def start_round(self) -> bool:
        """Assign the commit index and a new round of heartbeats to the reads that have none. Returns whether heartbeats
        must be sent. A new leader first has to commit an entry, because its commit index may be too low until then."""
        replication = self._replication
        new_reads = [read for read in self._pending if read.round is None]
        if not new_reads or not replication.has_committed_in_term:
            return False
        replication.read_round += 1
        for read in new_reads:
            read.index, read.round = replication.commit_index, replication.read_round
        return True

    def serve_unforwarded(self) -> None:
        """Take over the reads that were waiting for a leader, now that this node leads."""
        callbacks, self._unforwarded = self._unforwarded, []
        for callback in callbacks:
            self._request_as_leader(callback)

    def complete_confirmed(self) -> None:
        """Complete the reads whose round a quorum has acknowledged and whose index is applied. All of them
        belong to the current term, because ``Raft`` calls ``fail_pending`` as soon as a leadership ends."""
        if not self._pending:
            return
        confirmed_round, last_applied = self._replication.confirmed_read_round, self._log.last_applied
        reads, self._pending = self._pending, []
        for read in reads:
            if read.round is not None and read.round <= confirmed_round and read.index <= last_applied:
                read.callback(read.index)
            else:
                self._pending.append(read)

    def fail_pending(self) -> None:
        """Fail the reads that this node had accepted as the leader."""
        reads, self._pending = self._pending, []
        for read in reads:
            read.callback(None)

    # On other nodes

    def forward_to_leader(self) -> None:
        """Send one ReadIndex for all reads that are not forwarded yet, if a leader is known."""
        leader_id = self._election.leader_id
        if not self._unforwarded or leader_id is None:
            return
        self._last_request_id += 1
        self._forwarded[self._last_request_id], self._unforwarded = self._unforwarded, []
        self._outbox.send_now(leader_id, ReadIndex(self._last_request_id))

    def handle_read_index_response(self, sender: str, response: ReadIndexResponse) -> None:
        """Complete the reads that were forwarded with this request ID, or fail them if the index is 0."""
        for callback in self._forwarded.pop(response.request_id, ()):
            callback(response.index or None)

    def fail_forwarded(self) -> None:
        """Fail the reads that wait for a response, because the leader has changed or disconnected."""
        forwarded, self._forwarded = self._forwarded, {}
        for callbacks in forwarded.values():
            for callback in callbacks:
                callback(None)

    # Waiting for the state machine

    def call_when_applied(self, index: int, callback: ReadCallback) -> None:
        """Call ``callback`` with ``index`` as soon as this node has applied it, which may be immediately."""
        if index <= self._log.last_applied:
            callback(index)
        else:
            self._apply_waiters[callback] = index

    def cancel_wait(self, callback: ReadCallback) -> None:
        """Unregister a callback that was passed to ``call_when_applied``."""
        self._apply_waiters.pop(callback, None)

    def notify_applied(self) -> None:
        """Run the callbacks of ``call_when_applied`` whose index has been applied."""
        if self._apply_waiters:
            waiters, self._apply_waiters = self._apply_waiters, {}
            for callback, index in waiters.items():
                self.call_when_applied(index, callback)

    def fail_all(self) -> None:
        """Fail every read and every wait for an index, because this node is stopping."""
        self.fail_pending()
        self.fail_forwarded()
        callbacks, self._unforwarded = self._unforwarded, []
        for callback in (*callbacks, *self._apply_waiters):
            callback(None)
