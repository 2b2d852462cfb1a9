"""InstallSnapshot (Raft §7): the leader sends its state machine to a follower that needs compacted entries.

The leader sends one chunk at a time and waits for the response, so a slow follower slows down only its own transfer.
The follower writes the chunks to a separate file, which replaces its state machine only when it is complete and its
SHA-256 matches. A transfer resumes after a broken connection. An aborted one changes nothing. If either node has no
space for its copy, only the transfer fails, and is tried again later.

A follower whose state machine is damaged also gets a snapshot. It keeps its log and continues to replicate meanwhile,
so the snapshot can be older than the state machine that it replaces. The follower then applies the later entries again.
"""

import hashlib
import logging
from collections.abc import Callable
from dataclasses import field
from functools import partial
from math import inf

from ....common.errors import StorageDamaged, StoreError
from ....common.records import record_class
from ..log import commands
from ..log.raft_log import RaftLog
from ..state_machine.base import SnapshotSink, SnapshotSource, StateMachine
from ..transport.messages import InstallSnapshot, InstallSnapshotResponse
from .damage import Damage
from .election import Election
from .outputs import DiskTasks, Outbox
from .progress import FollowerState
from .pysyncobj_adapter import PySyncObjAdapter
from .replication import Replication

_log = logging.getLogger(__name__)

_CHUNK_BYTES, _MAX_CHUNK_BYTES = 128 << 10, 1 << 20
"""A broken connection loses the chunk in transit, so chunks grow only while they leave the link mostly idle."""
_FAILED_CHUNK_PAUSE_SECONDS = 5.0
"""A follower that has passed over a chunk probably has a full disk, so an immediate retry would fail too."""
_RECONNECT_TIMEOUT_SECONDS = 60.0
"""How long the copy for a disconnected follower may occupy the disk."""
_ABANDONED_AFTER_SECONDS = 600.0
"""A leader does not announce that it has given up a transfer. No usable link takes this long for a chunk."""
_COPY_RETRY_INTERVAL_SECONDS = 15.0
MAX_RETAINED_LOG_BYTES = 128 << 20
"""Compaction keeps the entries that a follower needs during a transfer, or while it catches up, until the log reaches
this size. Beyond it, the follower will need another snapshot."""
MAX_STALL_SECONDS = 60.0
"""A follower that stores nothing for this long is not catching up. Its hung disk must not fill that of the leader."""

type _Digest = hashlib._Hash  # only type checkers have this name


@record_class(slots=True)
class _OutgoingSnapshot:
    """The leader's state of a transfer to one follower."""

    source: SnapshotSource
    term: int
    transfer_id: int
    retains_log_until: float  # infinite once the follower has stored a chunk, because installing can take minutes
    offset: int = 0  # of the chunk that the follower needs next
    chunk_bytes: int = _CHUNK_BYTES
    sent_at: float = 0.0
    retry_at: float = inf
    expires_at: float = inf  # finite while the follower is disconnected
    reading: bool = False  # a thread is reading that chunk
    digest: _Digest = field(default_factory=hashlib.sha256)
    hashed_bytes: int = 0

    def resize_chunks(self, now: float, round_trip_seconds: float) -> None:
        """Double the size if the last chunk's time was mostly latency, and halve it if it was mostly transmission."""
        if now - self.sent_at < 2 * round_trip_seconds:
            self.chunk_bytes = min(2 * self.chunk_bytes, _MAX_CHUNK_BYTES)
        elif now - self.sent_at > 4 * round_trip_seconds:
            self.chunk_bytes = max(self.chunk_bytes // 2, _CHUNK_BYTES)

    def read_chunk(self, offset: int) -> InstallSnapshot:
        """Read the chunk at ``offset`` from the disk, update the hash, and build the request. Runs on a thread."""
        source = self.source
        data = source.read(offset, self.chunk_bytes)
        if offset <= self.hashed_bytes < offset + len(data):  # what is resent is not hashed again
            self.digest.update(data[self.hashed_bytes - offset :])
            self.hashed_bytes = offset + len(data)
        is_last = offset + len(data) == source.size_bytes
        return InstallSnapshot(
            term=self.term,
            transfer_id=self.transfer_id,
            last_included_index=source.index,
            last_included_term=source.term,
            configuration=commands.encode_configuration(source.configuration),
            configuration_index=source.configuration.index,
            size=source.size_bytes,
            offset=offset,
            data=data,
            sha256=self.digest.digest() if is_last else b"",
        )


class SnapshotSender:
    """The leader's side of InstallSnapshot."""

    def __init__(
        self,
        log: RaftLog,
        state_machine: StateMachine,
        election: Election,
        replication: Replication,
        damage: Damage,
        outbox: Outbox,
        tasks: DiskTasks,
        clock: Callable[[], float],
    ) -> None:
        self._damage = damage
        self._log = log
        self._state_machine = state_machine
        self._election = election
        self._replication = replication
        self._outbox = outbox
        self._tasks = tasks
        self._clock = clock
        self._last_transfer_id = 0
        self._creating_for = ""  # the follower for which a snapshot is being created
        self._next_copy_at = -inf
        self._transfers: dict[str, _OutgoingSnapshot] = {}

    def advance(self) -> None:
        """Start a transfer for each follower that needs a snapshot, resend failed chunks, and end the transfers that
        are no longer needed. No transfer starts during a restore, because snapshots do not include staged data."""
        replication = self._replication
        lagging = sorted(filter(self._is_needed, replication.progress))
        for peer in [peer for peer in self._transfers if peer not in lagging]:
            self.end_transfer(peer)
        for peer in lagging:
            transfer = self._transfers.get(peer)
            if transfer is not None:
                self._check_transfer(peer, transfer)
            elif peer in replication.connected and self._may_copy() and self._is_recent(peer, self._log.last_applied):
                self._creating_for = peer
                self._tasks.run_copy(self._create_snapshot, self._on_snapshot_created)

    def _check_transfer(self, peer: str, transfer: _OutgoingSnapshot) -> None:
        now = self._clock()
        if now > transfer.expires_at:
            self.end_transfer(peer)
        elif now > transfer.retry_at:
            self._send_chunk(peer, transfer)
        elif self._replication.progress[peer].confirmed_sent_at > transfer.sent_at:
            # The follower has responded to a request that was behind the chunk on the replication stream. Until then,
            # the chunk is in transit, however long that takes, and another copy would only slow down the link.
            transfer.retry_at = min(transfer.retry_at, now + _FAILED_CHUNK_PAUSE_SECONDS)

    def on_connection_change(self, peer: str, connected: bool) -> None:
        """Suspend or resume a transfer. The follower keeps its chunks, and names the offset that it needs."""
        if (transfer := self._transfers.get(peer)) is not None:
            transfer.expires_at = inf if connected else self._clock() + _RECONNECT_TIMEOUT_SECONDS
            transfer.retry_at = -inf if connected else inf
            transfer.chunk_bytes = _CHUNK_BYTES

    def _may_copy(self) -> bool:
        return not (self._creating_for or self._state_machine.staging_index) and self._clock() >= self._next_copy_at

    def _is_recent(self, peer: str, index: int) -> bool:
        """Return whether a snapshot at ``index`` suits ``peer``. A learner needs the latest configuration, because an
        earlier one may list its ID as a voter."""
        return peer in self._election.other_voters or index >= self._log.configuration.index

    def _is_needed(self, peer: str) -> bool:
        """Return whether this node leads, is not damaged itself, and ``peer`` lags too far behind or is damaged."""
        progress = self._replication.progress.get(peer)
        if progress is None or not self._election.is_leader or self._damage.state_damaged:
            return False
        return progress.state is FollowerState.SNAPSHOT or self._damage.of_peer(peer).wants_snapshot

    def _create_snapshot(self) -> SnapshotSource | StoreError:
        """Copy and verify the state machine. Returns any error, which must not stop the node. Runs on a thread."""
        try:
            return self._state_machine.create_snapshot()
        except StoreError as error:
            return error

    def _on_snapshot_created(self, source: SnapshotSource | StoreError) -> None:
        """Start to send a new snapshot, or discard it if it has become unusable or unnecessary in the meantime."""
        peer, self._creating_for = self._creating_for, ""
        if isinstance(source, StorageDamaged):
            _log.error("this node does not send its state to node %s, because it is damaged: %s", peer, source)
            self._damage.found_in_state = True
            self._damage.on_damaged_snapshot(source)
            return
        if isinstance(source, StoreError):
            _log.error("node %s cannot catch up, because this node failed to create a snapshot: %s", peer, source)
            self._next_copy_at = self._clock() + _COPY_RETRY_INTERVAL_SECONDS
            return
        # If a restore began before the copy was taken, the follower would skip the entries with its first chunks.
        misses_staged_data = 0 < self._state_machine.staging_index <= source.index
        is_usable = not misses_staged_data and self._is_recent(peer, source.index)
        if not (is_usable and self._is_needed(peer) and peer in self._replication.connected):
            self._close_source(source)
            return
        self._last_transfer_id += 1
        transfer = self._transfers[peer] = _OutgoingSnapshot(
            source, self._election.term, self._last_transfer_id, self._clock() + MAX_STALL_SECONDS
        )
        self._send_chunk(peer, transfer)

    def _send_chunk(self, peer: str, transfer: _OutgoingSnapshot) -> None:
        """Read the next chunk in the background and then send it, unless a read is already in progress."""
        if not transfer.reading:
            transfer.reading = True
            read = partial(transfer.read_chunk, transfer.offset)
            self._tasks.run_in_background(read, partial(self._on_chunk_read, peer, transfer))

    def _on_chunk_read(self, peer: str, transfer: _OutgoingSnapshot, request: InstallSnapshot) -> None:
        """Send the chunk, or close the snapshot if its transfer has ended during the read."""
        transfer.reading = False
        if self._transfers.get(peer) is not transfer:
            self._close_source(transfer.source)
        elif request.offset != transfer.offset:  # a response has arrived during the read
            self._send_chunk(peer, transfer)
        else:
            transfer.sent_at, transfer.retry_at = self._clock(), inf
            self._replication.stalls.record_request(peer, transfer.sent_at, len(request.data))
            self._outbox.send_now(peer, request)

    def handle_install_snapshot_response(self, peer: str, response: InstallSnapshotResponse) -> None:
        """Send the chunk that the follower requests, or resume log replication after the snapshot if it needs no more.
        Ignores responses from other transfers."""
        transfer, progress = self._transfers.get(peer), self._replication.progress.get(peer)
        if transfer is None or progress is None or response.transfer_id != transfer.transfer_id:
            return
        if response.next_offset == transfer.offset:
            return  # a duplicate: that chunk is on its way, and a second copy would double all later ones too
        self._replication.stalls.record_response(peer, transfer.sent_at)
        if response.next_offset < transfer.source.size_bytes:
            transfer.offset, transfer.retains_log_until = response.next_offset, inf
            transfer.resize_chunks(self._clock(), progress.min_round_trip_seconds)
            self._send_chunk(peer, transfer)
            return
        self._replication.on_snapshot_sent(peer, transfer.source.index)
        self._damage.on_snapshot_sent(peer)
        self.end_transfer(peer)

    def first_needed_index(self) -> int:
        """Return the first entry that compaction must keep, so that followers can continue after their snapshots."""
        transfers = [transfer for transfer in self._transfers.values() if self._clock() < transfer.retains_log_until]
        if not transfers or self._log.size_bytes > MAX_RETAINED_LOG_BYTES:
            return self._log.last_index
        return min(transfer.source.index for transfer in transfers)

    def end_transfer(self, peer: str) -> None:
        """End the transfer to ``peer``, if there is one, and release its snapshot."""
        transfer = self._transfers.pop(peer, None)
        if transfer is not None and not transfer.reading:
            self._close_source(transfer.source)

    def end_all_transfers(self) -> None:
        for peer in list(self._transfers):
            self.end_transfer(peer)

    def _close_source(self, source: SnapshotSource) -> None:
        """Close a snapshot in the background, which deletes its file."""
        self._tasks.run_copy(source.close, lambda _: None)


@record_class(slots=True)
class _IncomingSnapshot:
    """A follower's state of a transfer."""

    key: tuple[str, int, int]  # leader, term and transfer ID
    sink: SnapshotSink
    next_offset: int = 0
    expires_at: float = inf
    digest: _Digest = field(default_factory=hashlib.sha256)


class SnapshotReceiver:
    """A follower's side of InstallSnapshot."""

    def __init__(
        self,
        log: RaftLog,
        state_machine: StateMachine,
        adapter: PySyncObjAdapter,
        election: Election,
        replication: Replication,
        damage: Damage,
        outbox: Outbox,
        tasks: DiskTasks,
        clock: Callable[[], float],
    ) -> None:
        self._clock = clock
        self._damage = damage
        self._log = log
        self._state_machine = state_machine
        self._adapter = adapter
        self._election = election
        self._replication = replication
        self._outbox = outbox
        self._tasks = tasks
        self._transfer: _IncomingSnapshot | None = None
        self._writing: tuple[str, InstallSnapshot] | None = None  # the leader and the chunk of the current cycle
        self._write_error: OSError | None = None

    def handle_install_snapshot(self, leader: str, request: InstallSnapshot) -> None:
        """Handle InstallSnapshot (figure 13): schedule the write of the expected chunk, or respond with the offset that
        is needed instead. A snapshot whose last entry this node already has is acknowledged without being received,
        unless it can repair the state machine."""
        self._election.accept_leader(leader)
        self._election.become_follower(request.term, leader)
        index = request.last_included_index
        is_in_log = self._log.term_at(index) == request.last_included_term
        if (index <= self._replication.commit_index or is_in_log) and not (is_in_log and self._damage.wants_snapshot):
            # By the Log Matching Property, the log equals the leader's up to that entry, and a snapshot contains only
            # committed entries. Installing it could only move the state machine backwards or drop later entries.
            self._adapter.learn_commit_index(request.term, index)
            if self._writing is None:  # Otherwise this cycle has yet to write a chunk of that transfer.
                self._discard_transfer()
            self._respond(leader, request, request.size)
            return
        if self._writing is not None:
            return  # one chunk per cycle; the leader will resend this one
        key = leader, request.term, request.transfer_id
        if self._transfer is None or self._transfer.key != key:
            self._discard_transfer()
            if request.offset:
                self._respond(leader, request, 0)
                return
            self._transfer = _IncomingSnapshot(key, self._state_machine.receive_snapshot(request.size))
        transfer = self._transfer
        transfer.expires_at = self._clock() + _ABANDONED_AFTER_SECONDS
        if request.offset != transfer.next_offset or request.offset + len(request.data) > request.size:
            self._respond(leader, request, transfer.next_offset)
            return
        transfer.digest.update(request.data)
        transfer.next_offset += len(request.data)
        self._writing = leader, request
        self._tasks.blocking.append(partial(self._write_chunk, request))

    def discard_if_abandoned(self) -> None:
        """Delete a partly received snapshot whose term is over, or whose leader has stopped sending it."""
        if (transfer := self._transfer) is not None and self._writing is None:
            _, term, _ = transfer.key
            if term != self._election.term or self._clock() > transfer.expires_at:
                self._discard_transfer()

    def first_needed_index(self) -> int:
        """Return the first entry that compaction must keep. A damaged node keeps its log, because it must be able to
        continue after a snapshot that the leader is still creating."""
        log = self._log
        may_install = self._damage.state_damaged and log.size_bytes <= MAX_RETAINED_LOG_BYTES
        return log.first_index if may_install or self._writing is not None else log.last_index

    def _write_chunk(self, request: InstallSnapshot) -> None:
        """Write a chunk, and install the snapshot if it is complete and its hash matches. Runs on a thread, and leaves
        an OSError for ``finish_chunk``."""
        transfer = self._transfer
        assert transfer is not None
        try:
            transfer.sink.write(request.data)
            if transfer.next_offset == request.size and transfer.digest.digest() == request.sha256:
                configuration = commands.decode_configuration(request.configuration, request.configuration_index)
                transfer.sink.install(request.last_included_index, request.last_included_term, configuration)
        except OSError as error:
            self._write_error = error

    def finish_chunk(self) -> InstallSnapshot | None:
        """Respond to the chunk that this cycle has written, if any. Returns its request if it has completed the
        snapshot, which is then installed. A write error or a wrong hash discards the transfer."""
        if self._writing is None:
            return None
        (leader, request), self._writing = self._writing, None
        error, self._write_error = self._write_error, None
        transfer = self._transfer
        assert transfer is not None
        if error is not None:
            _log.error("failed to store the snapshot from node %s: %s", leader, error)
            self._discard_transfer()
        elif transfer.next_offset != request.size:
            self._respond(leader, request, transfer.next_offset)
        elif transfer.digest.digest() != request.sha256:
            _log.error("the snapshot from node %s failed its checksum and must be sent again", leader)
            self._discard_transfer()
            self._respond(leader, request, 0)
        else:
            self._transfer = None
            self._respond(leader, request, request.size)
            return request
        return None

    def _respond(self, leader: str, request: InstallSnapshot, next_offset: int) -> None:
        """Queue the response to ``request``, to be sent when the log is durable."""
        response = InstallSnapshotResponse(self._election.term, request.transfer_id, next_offset)
        self._outbox.send_after_sync(leader, response)

    def _discard_transfer(self) -> None:
        """Abandon a partly received snapshot, and delete its file on a thread."""
        transfer, self._transfer = self._transfer, None
        if transfer is not None:
            self._tasks.blocking.append(transfer.sink.close)
