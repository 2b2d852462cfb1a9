"""Turns the file of a snapshot into log commands. Each node collects the parts, and the last command makes them the
state, at the same index on all nodes."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from time import perf_counter

from ...framework.errors import StoreError
from ..table import connect, explain
from .log import commands
from .log.commands import Kind

_PART = 1 << 18
"""Size of a part in bytes. A commit that comes after a part has to wait until the part is on the disks."""
_LONGEST_PAUSE = 1.0

Commit = Callable[[bytes, int], Awaitable[tuple[int, int]]]
"""Commits a command on the leader of a term (0: any term). Returns its index and term as soon as all connected nodes
have it. Raises NotLeader and OutcomeUnknown."""


def parts(path: Path) -> Generator[bytes, None, None]:
    """The file as a sequence of commands. Raises StoreError if it is damaged or not a state of Caveau."""
    try:
        with closing(connect(path)) as state:
            rows: dict[str, bytes | None] = {}
            size = 0
            for key, value in state.execute("SELECT k, v FROM entries ORDER BY k"):
                rows[key] = value
                size += len(value)
                if size >= _PART:
                    yield commands.batch(rows, Kind.STAGE)
                    rows, size = {}, 0
            if rows:
                yield commands.batch(rows, Kind.STAGE)
    except sqlite3.Error as error:
        raise explain(path, error) from error


@asynccontextmanager
async def staged(path: Path, commit: Commit) -> AsyncIterator[Callable[[], Awaitable[int]]]:
    """Like ``Snapshots.restoring``. All commands must be from the same leader's term, because another leader discards
    what was staged."""
    _, term = await commit(commands.batch({}, Kind.STAGE), 0)
    needed = True
    try:
        await _stage(path, commit, term)

        async def switch() -> int:
            nonlocal needed
            index, _ = await commit(commands.RESTORE, term)
            needed = False
            # The next entry tells the other nodes that this one is committed. They must know it before this node is
            # sealed, because the data may have other keys, and sealed nodes do not talk to each other.
            await _drop(commit, term)
            return index

        yield switch
    finally:
        if needed:
            await _drop(commit, term)


async def _stage(path: Path, commit: Commit, term: int) -> None:
    remaining = parts(path)
    reading: asyncio.Future[bytes | None] | None = None
    try:
        while True:
            reading = asyncio.ensure_future(asyncio.to_thread(next, remaining, None))
            if (part := await asyncio.shield(reading)) is None:
                return
            began = perf_counter()
            await commit(part, term)
            # Leave half of the time to other requests.
            await asyncio.sleep(min(perf_counter() - began, _LONGEST_PAUSE))
    finally:
        if reading is not None:
            await asyncio.wait([reading])  # the thread continues if this is cancelled
        await asyncio.to_thread(remaining.close)


async def _drop(commit: Commit, term: int) -> None:
    with suppress(StoreError):  # another node leads, and discards it
        await asyncio.shield(asyncio.ensure_future(commit(commands.DROP, term)))
