"""Checkpoints SQLite's write-ahead log (WAL) in the background, instead of between the writer's commits.

By default, SQLite checkpoints in each commit that takes the WAL to a thousand pages. The commits behind it have to
wait, which dominates their p99 latency. Here, a separate connection checkpoints while the writer continues. But as long
as the writer never pauses, no checkpoint is complete and the WAL keeps growing. So when the WAL is long, the writer
waits once for the small remainder to be checkpointed, and the WAL restarts from the beginning.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import perf_counter

import aiosqlite

from ..framework.metrics import Key, Timing
from .mover import Mover

_log = logging.getLogger(__name__)

_PAGE_BITS = 12  # 4096 bytes
_DUE = 128
"""The number of written pages that triggers a checkpoint. Commits wait for the disk while a checkpoint syncs.

With 32 writers and equal throughput, p99 latency was 20 ms if the writer checkpointed 1000 pages itself, 17 ms if that
was done in the background, 15 ms with 300 pages, and 11 ms with 100.
"""
_LONG = 2000  # 8 MB


class Checkpoints:
    """Schedules the WAL checkpoints for one writer, in one event loop."""

    def __init__(self, checkpointer: Mover, durations: Timing | None = None) -> None:
        """Create the scheduler. ``durations`` records how long the checkpoints take."""
        self._moves = durations or Timing(Key("sqlite.checkpoint"))
        self._mover = checkpointer
        self._thread = ThreadPoolExecutor(1, "checkpoint")
        self._written = 0  # approximate number of pages
        self._moving: asyncio.Task[None] | None = None
        self._long = False

    @classmethod
    async def open(cls, path: Path, writer: aiosqlite.Connection, durations: Timing | None = None) -> Checkpoints:
        """Disable the writer's automatic checkpoints, and return a scheduler with its own connection to ``path``."""
        await writer.execute("PRAGMA wal_autocheckpoint = 0")
        return cls(await asyncio.to_thread(Mover, path), durations)

    async def close(self) -> None:
        if self._moving is not None:
            await asyncio.wait([self._moving])
        await asyncio.get_running_loop().run_in_executor(self._thread, self._mover.close)
        self._thread.shutdown(wait=False)

    async def after_commit(self, rows: int, size: int) -> None:
        """Start a checkpoint if one is due, or wait for one if the WAL is long.

        Call this while the writer is idle, after it has committed ``rows`` rows with ``size`` bytes of values in total.
        """
        self._written += rows + (size >> _PAGE_BITS)
        if self._moving is not None:
            return
        if self._long:
            self._long = False
            await self._move()
        elif self._written >= _DUE:
            self._moving = asyncio.create_task(self._move_beside())

    async def _move_beside(self) -> None:
        """Run a checkpoint, and record whether the WAL is long enough that the writer must wait for the next one."""
        self._written = 0
        try:
            self._long = await self._move() > _LONG
        finally:
            self._moving = None

    async def _move(self) -> int:
        """Run a checkpoint in the worker thread, and return the number of pages in the WAL.

        If it fails, no data is lost, and the next commit reports the disk error.
        """
        started = perf_counter()
        try:
            pages, _ = await asyncio.get_running_loop().run_in_executor(self._thread, self._mover.move)
        except sqlite3.Error as error:
            _log.warning("the write-ahead log could not be moved into the store: %s", error)
            return 0
        self._moves.observe(perf_counter() - started)
        return pages
