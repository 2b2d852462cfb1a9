"""The physical store backed by Raft. Committed data is durable on a quorum, and applied on this node."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import cast

from ...framework.storage import Batch
from ..sqlite_file.data_file import StoredRows
from .driver import Driver
from .log.commands import MAX_COMMAND_BYTES


class RaftStore:
    """A ``Physical`` store. Only the leader can commit. Reads show what this node has applied."""

    commit_limit = MAX_COMMAND_BYTES

    def __init__(self, driver: Driver) -> None:
        """The store opens and closes ``driver``."""
        self.driver = driver
        self._large_read_lock = asyncio.Lock()

    @property
    def engine(self) -> Driver:
        """The driver, under the name by which the server recognizes every store that several nodes share."""
        return self.driver

    async def open(self) -> None:
        await self.driver.open()

    async def close(self) -> None:
        await self.driver.close()

    async def get(self, key: str) -> bytes | None:
        """Read a value from this node: on the event loop, or on a thread if it is large or the disk is busy."""
        if self.driver.disk_is_busy:
            return await self.driver.get_in_thread(key)
        if not isinstance(value := self.driver.table.get(key), int):
            return value
        async with self._large_read_lock:  # otherwise the thread would load values faster than they are used
            return await self.driver.get_in_thread(key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """List the names under ``prefix``. A long listing yields to other tasks, and may include what they commit."""
        return await self.driver.table.list(prefix, after, limit)

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Return up to ``limit`` full keys that start with ``prefix`` and sort after ``after``."""
        return self.driver.table.keys(prefix, after, limit)

    def data_file(self) -> Path:
        return self.driver.table.path

    def neighbors(self, key: str) -> Sequence[str]:
        return self.driver.table.neighbors(key)

    def check_structure(self, pause: Callable[[], bool]) -> None:
        self.driver.table.check_structure(pause)

    def is_suspect(self) -> bool:
        return self.driver.state_machine.is_suspect

    async def drop_cached_pages(self) -> None:
        self.driver.table.drop_cached_pages()

    async def reset_digest(self, error: int | None = None) -> None:
        await asyncio.to_thread(self.driver.state_machine.reset_digest, error)

    def check_log(self, pause: Callable[[], bool]) -> dict[Path, str]:
        return self.driver.check_log(pause)

    def stored_rows(self) -> StoredRows:
        return self.driver.stored_rows()

    def admit(self) -> None:
        """Raise Overloaded if too many writes are waiting to be committed, for example without a quorum."""
        self.driver.admit()

    def commit(self, batch: Batch) -> Awaitable[None]:
        """Replicate and apply ``batch``. Fails with NotLeader, or with OutcomeUnknown if it may have been written."""
        return cast("Awaitable[None]", self.driver.propose(batch))  # the index is not needed

    async def catch_up(self) -> None:
        """Wait until this node has applied every write that was acknowledged before the call."""
        await self.driver.read_index()

    @property
    def scratch(self) -> Path:
        """A directory for temporary files, on the same file system as the data."""
        return self.driver.path / "scratch"

    async def snapshot(self, path: str) -> int:
        """Copy all data to a new SQLite file at ``path``, and return its index."""
        return await self.driver.snapshot(path)

    def restoring(self, path: str) -> AbstractAsyncContextManager[Callable[[], Awaitable[int]]]:
        """Stage the snapshot at ``path`` on all nodes, and provide the function that switches to it."""
        return self.driver.restoring(path)
