"""Checkpoints SQLite's write-ahead log (WAL) in the background, instead of between the writer's commits.

By default, SQLite checkpoints in each commit that takes the WAL to a thousand pages. The commits behind it have to
wait, which dominates their p99 latency. Here, a separate connection checkpoints while the writer continues. But as long
as the writer never pauses, no checkpoint is complete and the WAL keeps growing. So when the WAL is long, the writer
waits once for the small remainder to be checkpointed, and the WAL restarts from the beginning.

When the writer has become idle, the WAL is emptied. SQLite drops all commits that follow a damaged frame, so the WAL
is a worse place for data than the database file.
"""

import asyncio
import logging
import sqlite3
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import perf_counter

import aiosqlite

from ...framework.metrics import Key, Timing
from ..sqlite_file.checkpointer import Checkpointer
from ..sqlite_file.table import sqlite_store_error

_log = logging.getLogger("caveau.storage.checkpoint_scheduler")

_PAGE_BITS = 12  # 4096 bytes
_CHECKPOINT_PAGES = 256
"""The number of written pages that triggers a checkpoint. Commits wait for the disk while a checkpoint syncs.

With 32 writers and equal throughput, p99 latency was 20 ms if the writer checkpointed 1000 pages itself, 17 ms if that
was done in the background, 15 ms with 300 pages, and 11 ms with 100. However, each checkpoint copies the frequently
changed pages again, so half of this number writes about 10 % more bytes.
"""
_LONG_WAL_PAGES = 2000  # 8 MB
IDLE_SECONDS = 2.5
"""The writer is idle once a whole period of this length has passed without a commit."""


class CheckpointScheduler:
    """Schedules the WAL checkpoints for one writer, in one event loop."""

    def __init__(self, checkpointer: Checkpointer, durations: Timing | None = None) -> None:
        """Create the scheduler. ``durations`` records how long the checkpoints take."""
        self._durations = durations or Timing(Key("sqlite.checkpoint"))
        self._checkpointer = checkpointer
        self._thread = ThreadPoolExecutor(1, "checkpoint")
        self._written = 0  # approximate number of pages
        self._task: asyncio.Task[None] | None = None
        self._wal_is_long = False
        self._idle_watch: asyncio.Task[None] | None = None
        self._has_committed = False  # in the current period of ``IDLE_SECONDS``
        self.run_exclusively: Callable[[Callable[[], Awaitable[None]]], Awaitable[None]] | None = None
        """Runs a function between two commits. The WAL is emptied only if this is set."""

    @classmethod
    async def open(
        cls, path: Path, writer: aiosqlite.Connection, durations: Timing | None = None
    ) -> CheckpointScheduler:
        """Disable the writer's automatic checkpoints, and return a scheduler with its own connection to ``path``."""
        await writer.execute("PRAGMA wal_autocheckpoint = 0")
        return cls(await asyncio.to_thread(Checkpointer, path), durations)

    async def stop_idle_checkpoints(self) -> None:
        """Start no more checkpoints through ``run_exclusively``."""
        self.run_exclusively = None
        if (idle_watch := self._idle_watch) is not None:
            idle_watch.cancel()
            await asyncio.wait([idle_watch])

    async def close(self) -> None:
        """Wait for a running checkpoint, and then close the checkpointer and shut down its thread."""
        if self._task is not None:
            await asyncio.wait([self._task])
        await asyncio.get_running_loop().run_in_executor(self._thread, self._checkpointer.close)
        self._thread.shutdown(wait=False)

    async def after_commit(self, rows: int, size: int) -> None:
        """Start a checkpoint if one is due, or wait for one if the WAL is long.

        Call this while the writer is idle, after it has committed ``rows`` rows with ``size`` bytes of values in total.
        """
        self._written += rows + (size >> _PAGE_BITS)
        self._has_committed = True
        if self._idle_watch is None and self.run_exclusively is not None:
            self._idle_watch = asyncio.create_task(self._empty_wal_when_idle())
        if self._task is not None:
            return
        if self._wal_is_long:
            self._wal_is_long = False
            await self._checkpoint()
        elif self._written >= _CHECKPOINT_PAGES:
            self._task = asyncio.create_task(self._checkpoint_in_background())

    async def _empty_wal_when_idle(self) -> None:
        """Wait until commits have stopped, and empty the WAL once. The next commit starts this again."""
        try:
            while self._has_committed and self.run_exclusively is not None:
                self._has_committed = False
                await asyncio.sleep(IDLE_SECONDS)
                if not self._has_committed:
                    await self.run_exclusively(self._empty_wal)
        finally:
            self._idle_watch = None

    async def _empty_wal(self) -> None:
        self._written = 0
        try:
            await asyncio.get_running_loop().run_in_executor(self._thread, self._checkpointer.empty_wal)
        except sqlite3.Error as error:
            self._log_failure(error)

    async def _checkpoint_in_background(self) -> None:
        """Run a checkpoint, and record whether the WAL is long enough that the writer must wait for the next one."""
        self._written = 0
        try:
            self._wal_is_long = await self._checkpoint() > _LONG_WAL_PAGES
        finally:
            self._task = None

    async def _checkpoint(self) -> int:
        """Run a checkpoint in the worker thread, and return the number of pages in the WAL.

        If it fails, no data is lost, and the next commit reports the disk error.
        """
        started = perf_counter()
        try:
            pages, _ = await asyncio.get_running_loop().run_in_executor(self._thread, self._checkpointer.checkpoint)
        except sqlite3.Error as error:
            self._log_failure(error)
            return 0
        self._durations.observe(perf_counter() - started)
        return pages

    def _log_failure(self, error: sqlite3.Error) -> None:
        _log.warning("failed to checkpoint the write-ahead log: %s", sqlite_store_error(self._checkpointer.path, error))
