"""Restores a saved snapshot through the log. Each node stages the chunks, and a final command makes them the state
machine, at the same index on all nodes."""

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from time import perf_counter

from ...common.errors import StoreError
from ...framework.batches import in_batches, row_size
from ...framework.concurrency.tasks import shield
from ..sqlite_file.table import connect, sqlite_store_error
from .log import commands
from .log.commands import EntryKind

_CHUNK_BYTES = 1 << 18
"""Small, because a client's write that follows a chunk has to wait until the chunk is durable."""
_MAX_PAUSE_SECONDS = 1.0

Commit = Callable[[bytes, int], Awaitable[tuple[int, int]]]
"""Commits a command in the given term (0: any), and returns its index and term once the connected nodes have it. Raises
NotLeader or OutcomeUnknown."""


def _read_chunks(path: Path) -> Generator[bytes]:
    """Yield the rows of a snapshot file as STAGE commands. Raises StoreError if it is damaged or not a snapshot."""
    try:
        with closing(connect(path)) as snapshot:
            for rows in in_batches(snapshot.execute("SELECT k, v FROM entries ORDER BY k"), row_size, _CHUNK_BYTES):
                yield commands.encode_batch(dict(rows), EntryKind.STAGE)
    except sqlite3.Error as error:
        raise sqlite_store_error(path, error) from error


@asynccontextmanager
async def stage_snapshot(path: Path, commit: Commit) -> AsyncIterator[Callable[[], Awaitable[int]]]:
    """Stage a snapshot on all nodes, and yield the function that switches to it. Without that call, it is dropped on
    exit. All commands are tied to one term, because a new leader drops what was staged."""
    _, term = await commit(commands.encode_batch({}, EntryKind.STAGE), 0)
    is_staged = True
    try:
        await _replicate_chunks(path, commit, term)

        async def switch() -> int:
            """Make the staged snapshot the state machine of all nodes, and return the index of that entry."""
            nonlocal is_staged
            index, _ = await commit(commands.RESTORE, term)
            is_staged = False
            # The next entry tells the other nodes that this one is committed. They must know it before this node is
            # sealed, because the data may have other keys, and sealed nodes do not talk to each other.
            await _drop_staged(commit, term)
            return index

        yield switch
    finally:
        if is_staged:
            await _drop_staged(commit, term)


async def _replicate_chunks(path: Path, commit: Commit, term: int) -> None:
    """Commit the chunks of a snapshot one by one, with pauses that leave time for other requests."""
    chunks = _read_chunks(path)
    reading: asyncio.Future[bytes | None] | None = None
    try:
        while True:
            reading = asyncio.ensure_future(asyncio.to_thread(next, chunks, None))
            if (chunk := await shield(reading)) is None:
                return
            started_at = perf_counter()
            await commit(chunk, term)
            # Leave half of the time to other requests.
            await asyncio.sleep(min(perf_counter() - started_at, _MAX_PAUSE_SECONDS))
    finally:
        if reading is not None:
            await asyncio.wait([reading])  # the thread continues if this is cancelled
        await asyncio.to_thread(chunks.close)


async def _drop_staged(commit: Commit, term: int) -> None:
    """Commit a DROP command, even if the caller is cancelled. Errors are ignored."""
    with suppress(StoreError):  # a new leader drops it itself
        await shield(commit(commands.DROP, term))
