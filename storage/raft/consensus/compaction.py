"""Log compaction: section 7 of the Raft paper. The state is written to disk, and then entries that no node is likely to
need are dropped from the log."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .raft import Raft

TAIL = 10_000
"""Number of entries to keep for nodes that were offline."""
TAIL_BYTES = 16 << 20
"""Maximum bytes of these entries. Keeping as much as the size of the state would be useless, because the state can be
sent instead."""
_LEAST_BYTES = 256 << 10
_SMALL = 16 << 20
"""A state of this size is sent within half a second, so it does not need a long log."""
_OF_STATE = 4
"""Above that size, the log may take the n-th part of the additional bytes."""
_GROWS_BYTES = 1 << 20
"""The log has to grow by this number of bytes before it is compacted for its size alone, because this needs syncs of
the state."""
_ALONE = 32
"""A node without others keeps fewer entries by this factor."""
_FULL = 16.0
"""If ``StateMachine.fill`` is higher than this, commits wait until the state is written."""
_LATE = 0.25
"""After this number of seconds, the state is written even if there is little to write. A restarted node gets the rest
of the log applied as soon as others confirm that it is committed."""


class Compaction:
    """For one node. ``tail``: like ``TAIL``."""

    def __init__(self, raft: Raft, tail: int) -> None:
        self._raft = raft
        self._tail = tail
        self._busy = False
        self._stored = 0.0  # when the state was last written to its file

    def begin(self) -> None:
        """Write the state if it is time, in the background."""
        raft, log, machine = self._raft, self._raft.log, self._raft.machine
        if machine.fill > _FULL:
            raft.work.append(machine.store)
        if self._busy:
            return
        tail, size = self._kept()
        grows = _GROWS_BYTES if raft.replication.followers else size
        big = len(log) > 2 * tail or log.size > 2 * max(size, grows)
        if big or machine.due:
            self._busy = True
            raft.background(machine.checkpoint, self._compact)
        elif machine.fill >= 1 or (machine.fill and raft.now() > self._stored + _LATE):
            self._busy = True
            raft.background(machine.store, self._was_stored)

    def _was_stored(self, index: object) -> None:
        self._busy = False
        self._stored = self._raft.now()

    def _compact(self, durable: object) -> None:
        """The state is on disk up to the entry ``durable``."""
        assert isinstance(durable, int)
        self._busy = False
        raft, log = self._raft, self._raft.log
        tail, size = self._kept() if raft.replication.followers else (1, 0)  # there are no nodes to send them to
        kept = 0
        while kept < min(tail, len(log)) and size >= 0:
            kept += 1
            size -= len(log[-kept].command)
        keep = min(durable, log.last + 1 - kept, raft.transfers.needed())
        if keep > log.first:
            log.compact(keep)

    def _kept(self) -> tuple[int, int]:
        """How many entries, and how many bytes of them, a compaction keeps."""
        if not self._raft.replication.followers:
            return self._tail // _ALONE + 1, _LEAST_BYTES
        return self._tail, min(max((self._raft.machine.size - _SMALL) // _OF_STATE, _LEAST_BYTES), TAIL_BYTES)
