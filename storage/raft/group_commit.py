"""Group commit: the batches that are proposed between two cycles become one log entry, which needs one fsync."""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial

from ...common.errors import StoreError
from ...framework.concurrency.tasks import SharedFuture
from ...framework.storage import Batch
from .consensus.commit_timing import CommitTiming
from .consensus.proposals import Proposal
from .consensus.raft import Raft
from .interface import Overloaded
from .log import commands

_MAX_UNCOMMITTED_BATCHES = 10_000
_MAX_UNCOMMITTED_BYTES = 64 << 20


class _Group:
    """Batches that are merged into one entry. Later rows replace earlier ones."""

    __slots__ = ("committed", "count", "last_queued_at", "queued_at", "rows", "size")

    def __init__(self, queued_at: float) -> None:
        self.rows: dict[str, bytes | None] = {}
        self.count = self.size = 0
        self.queued_at = self.last_queued_at = queued_at
        self.committed = SharedFuture[int](loop=asyncio.get_running_loop())


class GroupCommit:
    """Queues batches until the next cycle, and limits how many may be uncommitted."""

    max_group_bytes = 4 << 20
    """A group accepts no more batches once its values reach this size."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._groups: deque[_Group] = deque()
        self.uncommitted_batches = 0
        self._uncommitted_bytes = 0  # bytes of their values

    def __bool__(self) -> bool:
        """Return whether any batches are queued."""
        return bool(self._groups)

    def admit(self) -> None:
        """Raise Overloaded if too many batches or bytes are waiting to be committed."""
        if self.uncommitted_batches >= _MAX_UNCOMMITTED_BATCHES or self._uncommitted_bytes >= _MAX_UNCOMMITTED_BYTES:
            raise Overloaded(
                f"{self.uncommitted_batches} writes ({self._uncommitted_bytes >> 10} KiB) are already "
                "waiting to be committed, and the cluster may have lost quorum: nothing was written, try "
                "again"
            )

    def add(self, batch: Batch) -> asyncio.Future[int]:
        """Queue a batch. The future gets the index of its entry once that is committed and applied."""
        groups, now = self._groups, self._clock()
        if not groups or groups[-1].size >= self.max_group_bytes:
            groups.append(_Group(now))
        group = groups[-1]
        group.last_queued_at = now
        group.rows.update(batch)
        size = sum(map(len, filter(None, batch.values())))
        group.size += size
        group.count += 1
        self.uncommitted_batches += 1
        self._uncommitted_bytes += size
        return group.committed

    def propose_to(self, raft: Raft) -> None:
        """Propose each queued group as one entry. If one cannot be encoded, it and all later groups fail."""
        while self._groups:
            self.propose_next_to(raft)

    def propose_next_to(self, raft: Raft) -> None:
        group = self._groups[0]
        try:
            command = commands.encode_batch(group.rows)
        except (StoreError, ValueError, MemoryError) as error:
            self.fail_queued(StoreError(str(error) or "out of memory"))  # later groups may depend on it
            return
        self._groups.popleft()
        timing = CommitTiming(group.queued_at, group.count, group.last_queued_at)
        raft.propose(Proposal(command, partial(self._complete_group, group), timing, group.rows))

    def fail_queued(self, error: StoreError) -> None:
        """Fail all groups that have not been proposed yet."""
        for group in self._groups:
            self._complete_group(group, 0, error)
        self._groups.clear()

    def _complete_group(self, group: _Group, index: int, error: Exception | None) -> None:
        """Remove a group from the uncommitted totals, and resolve its future."""
        self.uncommitted_batches -= group.count
        self._uncommitted_bytes -= group.size
        resolve_proposal(group.committed, index, error)


def resolve_proposal(committed: asyncio.Future[int], index: int, error: Exception | None) -> None:
    """Resolve a proposal's future with its index, or with ``error`` if there is one."""
    if error is None:
        committed.set_result(index)
    else:
        committed.set_exception(error)
