"""Keeps a transaction from being starved by concurrent writes.

Transactions are optimistic, so a slow one would lose every conflict against a stream of quick ones. Two kinds therefore
have *precedence*, and a commit that would invalidate what they have read waits until they have ended:

- A transaction that keeps conflicting. Such transactions wait in a queue, and run one at a time.
- A revocation, from its first attempt and also over the first kind. The caller who is about to lose access must not be
  able to delay it.

A transaction waits only for those of a higher rank, so two never wait for each other.
"""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from contextvars import ContextVar
from typing import Final, NamedTuple, Protocol

QUEUED: Final = 1
REVOCATION: Final = 2
"""The bits of a transaction's rank."""
# Both waits are bounded, because the other transaction may need a lock that the waiting request holds.
_MAX_WAIT_SECONDS = 5.0
_MAX_REVOCATION_WAIT_SECONDS = 30.0
_has_turn = ContextVar("_has_turn", default=False)


class Ranked(Protocol):
    rank: int

    def has_read_any(self, keys: Collection[str]) -> bool: ...


class _Precedence(NamedTuple):
    task: asyncio.Task[object] | None
    ended: asyncio.Event


class ConflictQueue:
    """``preceding`` has the running transactions that have precedence."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self.preceding: dict[Ranked, _Precedence] = {}

    async def acquire(self) -> Callable[[], None] | None:
        """Wait for the lock, and return the function that releases it. After a timeout, proceed without the lock.

        Return None if this transaction is nested in one that has already passed the queue.
        """
        if _has_turn.get():
            return None
        acquired = False
        with suppress(TimeoutError):
            async with asyncio.timeout(_MAX_WAIT_SECONDS):
                acquired = await self._lock.acquire()
        context_token = _has_turn.set(True)  # inherited by nested transactions

        def release() -> None:
            _has_turn.reset(context_token)
            if acquired:
                self._lock.release()

        return release

    def promote(self, txn: Ranked, rank: int) -> None:
        """Give a running transaction precedence until ``end`` is called for it."""
        txn.rank |= rank
        self.preceding.setdefault(txn, _Precedence(asyncio.current_task(), asyncio.Event()))

    def end(self, txn: Ranked) -> None:
        if (precedence := self.preceding.pop(txn, None)) is not None:
            precedence.ended.set()

    async def give_way(self, txn: Ranked, writes: Collection[str]) -> None:
        """Wait until no transaction of a higher rank has read any of the keys that ``txn`` is about to commit."""
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        began, rank = loop.time(), txn.rank | (QUEUED if _has_turn.get() else 0)
        while ahead := [
            other
            for other, precedence in self.preceding.items()
            if other.rank > rank and precedence.task is not task and other.has_read_any(writes)
        ]:
            first = max(ahead, key=lambda other: other.rank)
            limit = _MAX_REVOCATION_WAIT_SECONDS if first.rank & REVOCATION else _MAX_WAIT_SECONDS
            try:
                async with asyncio.timeout_at(began + limit):
                    await self.preceding[first].ended.wait()
            except TimeoutError:
                return
