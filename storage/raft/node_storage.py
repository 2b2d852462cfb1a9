"""Everything that a node has on disk: its log and its state, with the threads that use them."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path

from ...framework.errors import StoreError
from ...framework.files import sync
from .interface import Configuration
from .log.disk import Disk
from .log.raft_log import Log
from .log.wal import Wal, try_out
from .recovery import REMOVED, recover
from .state_machine.sqlite import SqliteMachine
from .worker import Worker

_log = logging.getLogger(__name__)


class Durable:
    """The disk of a node, in its own directory. ``worker`` runs the operations that rounds wait for, and ``beside``
    those that they do not wait for. ``copies`` runs operations on the whole state, which take long. ``reads`` runs
    reads while the disk is busy; otherwise the event loop makes them itself."""

    worker: Worker
    beside: Worker
    copies: Worker
    reads: Worker

    def __init__(self, node: str, path: Path, disk: Callable[[Path], Disk], vital: Collection[str]) -> None:
        """``disk``: opens the directory of the log; raises StoreError and OSError. ``vital``: as for the machine."""
        self._node = node
        self._path = path
        self._open_disk = disk
        self._disk: Disk | None = None
        self.machine = SqliteMachine(path, vital)

    async def bootstrap(self, members: Configuration) -> None:
        """Create a new cluster. Raises StoreError if the node is not new."""

        def begin() -> None:
            self._claim()
            self.machine.open()
            self.machine.bootstrap(members)

        try:
            await asyncio.to_thread(begin)
        finally:
            await asyncio.to_thread(self._release)

    async def open(self) -> Log:
        """Open the log and the state. Raises StoreError that says what is wrong with them."""
        name = f"raft {self._node}"
        self.worker, self.beside = Worker(name), Worker(f"{name} beside")
        self.copies, self.reads = Worker(f"{name} copies"), Worker(f"{name} reads")

        def begin() -> Log:
            disk = self._claim()
            self.machine.open()
            return self._recover(disk)

        try:
            return await asyncio.to_thread(begin)
        except BaseException:
            await self.stop()
            raise

    async def resume(self, failed: Log, pause: Callable[[], Awaitable[bool]]) -> Log | None:
        """After the disk was full, wait until it accepts writes again, and return the log as after a restart.
        ``pause``: waits until the next attempt; if it returns False, there is none and the result is None."""
        disk = self._disk
        assert disk is not None
        while await pause():
            try:
                await self.beside.do(partial(try_out, disk))
            except OSError:
                continue
            try:
                await self.close_log(failed, damaged=True)
                return await asyncio.to_thread(self._restart, disk, failed)
            except StoreError as error:
                _log.error("this node cannot go on yet: %s", error)
        return None

    async def close_log(self, log: Log, *, damaged: bool) -> None:
        """Close the log. If it is ``damaged``, only data that was never promised to others may be missing."""
        try:
            await self.worker.do(log.close)
        except StoreError as error:
            if not damaged:
                raise
            _log.info("%s", error)

    async def stop(self) -> None:
        """Stop the workers first, because their operations use the state."""
        self.machine.copying.clear()
        for worker in (self.worker, self.beside, self.copies, self.reads):
            await asyncio.to_thread(worker.stop)
        await asyncio.to_thread(self._release)

    def _claim(self) -> Disk:
        try:
            disk = self._disk = self._open_disk(self._path)
        except OSError as error:
            raise StoreError(f"{self._path}: {error.strerror}") from error
        return disk

    def _recover(self, disk: Disk) -> Log:
        log = recover(Wal(disk, later=self.beside.begin), self.machine)
        log.flushing()()
        self.machine.log_first = log.wait_for
        return log

    def _restart(self, disk: Disk, failed: Log) -> Log:
        if self.machine.index > failed.on_disk:  # others had these entries on disk, and will send them again
            self.machine.close()
            self.machine.open()
        return self._recover(disk)

    def _release(self) -> None:
        self.machine.close()
        disk, self._disk = self._disk, None
        if disk is not None:
            disk.close()

    # A node that was removed from its cluster

    async def was_removed(self) -> bool:
        return await asyncio.to_thread((self._path / REMOVED).exists)

    async def mark_removed(self, index: int) -> None:
        """Record the removal on disk, so that it is known after a restart."""
        await self.worker.do(partial(self._mark_removed, index))

    def _mark_removed(self, index: int) -> None:
        try:
            descriptor = os.open(self._path / REMOVED, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
            try:
                os.write(descriptor, f"This node is no member of the cluster from entry {index} on.\n".encode())
                sync(descriptor)
            finally:
                os.close(descriptor)
        except OSError as error:
            _log.error("it cannot be noted that this node was removed: %s: %s", self._path, error.strerror)
