"""Operations in progress: commits to the physical store, and reads of values and listings from it."""

import asyncio
from collections.abc import Callable
from dataclasses import field
from time import perf_counter
from typing import Any

from ...common.errors import CaveauError, StoreError
from ...common.records import record_class


@record_class(slots=True, eq=False)
class PendingCommit:
    """A batch that was passed to the physical store. It is settled when it is durable, or has failed with ``error``."""

    sequence: int
    writes: dict[str, bytes | None]
    callbacks: list[Callable[[], object]]
    done: asyncio.Future[None]
    waiters: list[asyncio.Future[None]] = field(default_factory=list)
    settled: bool = False
    error: BaseException | None = None
    started_at: float = field(default_factory=perf_counter)

    def finished(self) -> asyncio.Future[None]:
        """Return a future for one caller that completes when the batch is settled."""
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.waiters.append(waiter)
        return waiter

    def settle(self, error: BaseException | None) -> None:
        """Record the outcome, and wake all waiters."""
        self.settled, self.error = True, error
        self.callbacks.clear()  # later transactions may keep this batch alive, but must not keep its request alive
        for waiter in self.waiters:
            if not waiter.done():
                waiter.set_result(None)


@record_class(slots=True, eq=False)
class PendingKey:
    """A key that batches in progress change: the durable value, and the value after the last of these batches."""

    old: Any  # ``MISSING`` if the old value was not read; the key's value is then known only after the commit
    new: bytes | None
    pending_commit: PendingCommit


@record_class(slots=True, eq=False)
class PendingRead:
    """A value that is being read from the physical store. It becomes stale if a commit changes its key."""

    readers: int = 0
    stale: bool = False


@record_class(slots=True, eq=False)
class PendingListing:
    """A listing in progress. ``present`` contains the keys under its prefix that commits change before it completes,
    and whether they exist in the durable state."""

    prefix: str
    present: dict[str, bool]
    stale: bool = False


def error_for_waiter(error: BaseException) -> CaveauError:
    """Return the error of a failed batch as a StoreError that can be raised to one of its waiters."""
    if isinstance(error, StoreError):
        return error.with_traceback(None)
    failure = StoreError(str(error))
    failure.__cause__ = error
    return failure
