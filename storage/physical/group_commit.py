"""Group commit: all batches that arrive while one group is being written form the next group."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable

from ...common.errors import StoreError
from ...framework.concurrency.tasks import SharedFuture, shield
from ...framework.storage import Batch

MAX_GROUP_BYTES = 64 << 20
"""When the values of a group reach this number of bytes, it accepts no more batches."""


class CommitGroup:
    """Batches that are written together, in order."""

    __slots__ = ("done", "rows", "size")

    def __init__(self) -> None:
        self.rows: dict[str, bytes | None] = {}
        self.size = 0  # bytes of values, including values that a later batch has replaced
        self.done = SharedFuture[None](loop=asyncio.get_running_loop())


class GroupCommitter:
    """Queues batches in groups, and runs the task that writes one group at a time."""

    def __init__(
        self, write: Callable[[CommitGroup], Awaitable[None]], convert_error: Callable[[BaseException], StoreError]
    ):
        """Create the queue. ``write`` writes a group and completes its future.

        ``convert_error`` turns the cause of a failure into the error that callers receive.
        """
        self._write = write
        self._convert_error = convert_error
        self._queue: deque[CommitGroup] = deque()
        self._writing: asyncio.Task[None] | None = None

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Add a batch to the next group, and return that group's future. Implements ``Physical.commit``."""
        if not self._queue or self._queue[-1].size >= MAX_GROUP_BYTES:
            self._queue.append(CommitGroup())
            if self._writing is None:
                self._writing = asyncio.create_task(self._write_all())
        group = self._queue[-1]
        group.rows.update(batch)
        group.size += sum(map(len, filter(None, batch.values())))
        return group.done

    async def drain(self) -> None:
        """Wait until all queued batches have been processed and no write is in progress."""
        while self._writing is not None:
            await asyncio.wait([self._writing])

    async def run_exclusively(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run ``work`` while nothing else is written. Commits that arrive in the meantime wait."""
        await self.drain()
        self._writing = asyncio.create_task(self._run_then_resume(work))
        await shield(self._writing)

    async def _run_then_resume(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run ``work`` in place of the writer task, and then resume writing the queued groups, even if it failed."""
        try:
            await work()
        finally:
            self._writing = asyncio.create_task(self._write_all()) if self._queue else None

    async def _write_all(self) -> None:
        """Write the queued groups in order. If one fails, fail all that are queued behind it."""
        group: CommitGroup | None = None
        try:
            while self._queue:
                group = self._queue.popleft()
                await self._write(group)
        except BaseException as error:
            # Batches behind it may depend on what was not written, so they fail too.
            for failed in (group, *self._queue):
                if failed is not None and not failed.done.done():
                    failed.done.set_exception(self._convert_error(error))
            self._queue.clear()
            if not isinstance(error, Exception):
                raise
        finally:
            self._writing = None


def failed_commit(error: StoreError) -> Awaitable[None]:
    """Return a future that has failed with ``error``, as the result of a ``commit`` that cannot be attempted."""
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    done.set_exception(error)
    return done
