"""Batches that were proposed since the last round. They become a single entry, which needs only one sync."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial

from ...framework.errors import StoreError
from ...framework.storage import Batch
from ...framework.tasks import SharedFuture
from .consensus.proposals import Proposal
from .consensus.raft import Raft
from .interface import Overloaded
from .log import commands

_GROUP = 4 << 20
"""When the values of a group reach this number of bytes, it accepts no more batches."""
_MOST, _MOST_BYTES = 10_000, 64 << 20
"""How many batches, and bytes of their values, may wait to be committed before further ones are refused."""


class _Group:
    """Batches that become one entry, in their order."""

    __slots__ = ("count", "done", "queued", "rows", "size")

    def __init__(self, queued: float) -> None:
        self.rows: dict[str, bytes | None] = {}
        self.count = self.size = 0
        self.queued = queued
        self.done = SharedFuture[int](loop=asyncio.get_running_loop())


class Batches:
    """The batches that are not in an entry yet. This class also counts the batches that are not committed yet."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._groups: deque[_Group] = deque()
        self.waiting = 0
        """Number of batches without an answer."""
        self._waiting_bytes = 0  # bytes of their values

    def __bool__(self) -> bool:
        return bool(self._groups)

    def admit(self) -> None:
        """Raise Overloaded if too much waits to be committed."""
        if self.waiting >= _MOST or self._waiting_bytes >= _MOST_BYTES:
            raise Overloaded(
                f"{self.waiting} writes of {self._waiting_bytes >> 10} KiB wait to be committed already, and a"
                " majority of the cluster may be gone: nothing was written, try again"
            )

    def add(self, batch: Batch) -> asyncio.Future[int]:
        """Add a batch. The result is the index of its entry, as soon as that is committed and applied."""
        groups = self._groups
        if not groups or groups[-1].size >= _GROUP:
            groups.append(_Group(self._clock()))
        group = groups[-1]
        group.rows.update(batch)
        size = sum(map(len, filter(None, batch.values())))
        group.size += size
        group.count += 1
        self.waiting += 1
        self._waiting_bytes += size
        return group.done

    def propose_to(self, raft: Raft) -> None:
        """Propose the groups as entries."""
        while self._groups:
            group = self._groups.popleft()
            try:
                command = commands.batch(group.rows)
            except (StoreError, ValueError) as error:
                self._groups.appendleft(group)
                self.fail(StoreError(str(error)))  # later groups may depend on it
                return
            raft.propose(Proposal(command, partial(self._finish, group), group.queued, group.rows))

    def fail(self, error: StoreError) -> None:
        """Fail all groups: none of them becomes an entry."""
        for group in self._groups:
            self._finish(group, 0, error)
        self._groups.clear()

    def _finish(self, group: _Group, index: int, error: Exception | None) -> None:
        self.waiting -= group.count
        self._waiting_bytes -= group.size
        settle(group.done, index, error)


def settle(done: asyncio.Future[int], index: int, error: Exception | None) -> None:
    """Pass on the result of a proposal."""
    if error is None:
        done.set_result(index)
    else:
        done.set_exception(error)
