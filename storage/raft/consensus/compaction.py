"""Log compaction (§7 of the Raft paper): checkpoint the state machine, then drop the entries that it contains. Some
trailing entries stay, so that a follower that was briefly offline does not need a snapshot. A leader keeps more of them
for a member that lags."""

from collections.abc import Callable
from functools import partial
from math import inf

from ..log.raft_log import RaftLog
from ..state_machine.base import StateMachine
from .election import Election
from .install_snapshot import MAX_RETAINED_LOG_BYTES, MAX_STALL_SECONDS, SnapshotReceiver, SnapshotSender
from .outputs import DiskTasks
from .progress import FollowerState
from .replication import Replication

MAX_TRAILING_ENTRIES = 10_000
_MAX_TRAILING_BYTES = 16 << 20
_MIN_TRAILING_BYTES = 256 << 10
_SMALL_STATE_BYTES = 16 << 20
"""Up to this size, a snapshot is cheap enough that a longer log is kept only for a member that is known to need it."""
_STATE_BYTES_PER_TRAILING_BYTE = 4
"""For the part of the state machine that exceeds ``_SMALL_STATE_BYTES``."""
_MIN_GROWTH_BYTES = 1 << 20
"""How much the log must grow before its size alone triggers a compaction, which costs several fsyncs."""
_SINGLE_NODE_DIVISOR = 32
"""A node without peers compacts after this fraction of ``MAX_TRAILING_ENTRIES``."""
_BACKPRESSURE_BUFFER_FILL = 16.0
"""Above this ``StateMachine.buffer_fill``, commits wait until the buffer is flushed."""
_FLUSH_INTERVAL_SECONDS = 0.25
"""How often a buffer that is not full is flushed. A restarted node can apply the rest of its log only after a leader
has confirmed that it is committed."""


class Compaction:
    """Decides when one node flushes and checkpoints its state machine, and how much of its log it keeps."""

    def __init__(
        self,
        log: RaftLog,
        state_machine: StateMachine,
        election: Election,
        replication: Replication,
        snapshot_sender: SnapshotSender,
        snapshot_receiver: SnapshotReceiver,
        tasks: DiskTasks,
        clock: Callable[[], float],
        max_trailing_entries: int,
    ) -> None:
        self._log = log
        self._state_machine = state_machine
        self._election = election
        self._replication = replication
        self._snapshot_sender = snapshot_sender
        self._snapshot_receiver = snapshot_receiver
        self._tasks = tasks
        self._clock = clock
        self._max_trailing_entries = max_trailing_entries
        self._in_progress = False
        self.is_forced = False
        """Set this to compact the log as soon as possible, without keeping trailing entries."""
        self._flushed_at = 0.0
        self._kept_entries = self._kept_bytes = 0  # by the last compaction
        self._max_durable_index = inf

    def start_if_due(self) -> None:
        """Start a background checkpoint followed by compaction, or just a flush of the state machine, if one is due. If
        the write buffer is far too full, the next cycle waits for a flush."""
        log, state_machine = self._log, self._state_machine
        buffer_fill = state_machine.buffer_fill
        if buffer_fill > _BACKPRESSURE_BUFFER_FILL:
            self._tasks.blocking.append(state_machine.flush)
        if self._in_progress:
            return
        max_entries, max_bytes = self._trailing_limits()
        if self._replication.progress:
            max_bytes = max(max_bytes, _MIN_GROWTH_BYTES)
        # What the last compaction had to keep must not trigger the next one immediately.
        max_entries += max(max_entries, self._kept_entries)
        max_bytes += max(max_bytes, self._kept_bytes)
        is_too_long = len(log.entries) > max_entries or log.size_bytes > max_bytes
        # Only applied entries can be dropped. Without any, one checkpoint would follow another until the next commit.
        can_shrink = log.last_applied > log.first_index
        if (is_too_long and can_shrink) or state_machine.checkpoint_due or self.is_forced:
            self._in_progress, self._max_durable_index = True, inf
            self._tasks.run_in_background(state_machine.checkpoint, partial(self._compact_log, self.is_forced))
            self.is_forced = False
        elif buffer_fill >= 1 or (buffer_fill and self._clock() > self._flushed_at + _FLUSH_INTERVAL_SECONDS):
            self._in_progress = True
            self._tasks.run_in_background(state_machine.flush, self._on_flushed)

    def on_snapshot_installed(self, index: int) -> None:
        """Limit the result of a running checkpoint, which may describe a replaced state machine that was further
        ahead."""
        self._kept_entries = self._kept_bytes = 0
        self._max_durable_index = min(self._max_durable_index, index)

    def _on_flushed(self, flushed_index: int) -> None:
        """Record the completion of a background flush, so that the next one can start."""
        self._in_progress = False
        self._flushed_at = self._clock()

    def _compact_log(self, is_forced: bool, checkpoint_index: int) -> None:
        """Drop the entries before a completed checkpoint, except for the trailing entries and those that follow a
        snapshot that is being sent or received."""
        self._in_progress = False
        log = self._log
        keeps_trailing = self._replication.progress and not is_forced
        first_index = self._start_of_tail(*(self._trailing_limits() if keeps_trailing else (1, 0)))
        if keeps_trailing and self._election.is_leader:
            first_index = min(first_index, self._first_index_for_members())
        first_index = min(
            first_index, self._snapshot_sender.first_needed_index(), self._snapshot_receiver.first_needed_index()
        )
        log.compact(int(min(checkpoint_index, self._max_durable_index, first_index)))
        # If the checkpoint was the limit, the next one can free more.
        is_complete = log.first_index >= first_index
        self._kept_entries, self._kept_bytes = (len(log.entries), log.size_bytes) if is_complete else (0, 0)

    def _start_of_tail(self, max_entries: int, remaining_bytes: int) -> int:
        """Return the first index of the last entries that reach one of these limits."""
        log, trailing = self._log, 0
        while trailing < min(max_entries, len(log.entries)) and remaining_bytes >= 0:
            trailing += 1
            remaining_bytes -= len(log.entries[-trailing].command)
        return log.last_index + 1 - trailing

    def _first_index_for_members(self) -> int:
        """Return the first entry that a lagging member needs. Nothing is kept for one that is beyond the bounds."""
        log = self._log
        first_index, bound = log.last_index, self._start_of_tail(self._max_trailing_entries, _MAX_TRAILING_BYTES)
        for progress in self._replication.progress.values():
            index = progress.match_index or progress.next_index - 1
            # After a long transfer, the smaller bound would force another snapshot, and so on for ever.
            is_stalled = self._clock() > progress.advanced_at + MAX_STALL_SECONDS
            is_catching_up = progress.state is FollowerState.REPLICATE and not is_stalled
            if index >= bound or (is_catching_up and log.size_bytes <= MAX_RETAINED_LOG_BYTES):
                first_index = min(first_index, index - 1)  # a probe overlaps by one entry
        return first_index

    def _trailing_limits(self) -> tuple[int, int]:
        """Return the target size of the log, in entries and in bytes. Twice as much triggers a compaction."""
        if not self._replication.progress:
            return self._max_trailing_entries // _SINGLE_NODE_DIVISOR + 1, _MIN_TRAILING_BYTES
        proportional = (self._state_machine.size_bytes - _SMALL_STATE_BYTES) // _STATE_BYTES_PER_TRAILING_BYTE
        return self._max_trailing_entries, min(max(proportional, _MIN_TRAILING_BYTES), _MAX_TRAILING_BYTES)
