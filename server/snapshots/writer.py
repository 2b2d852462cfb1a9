"""Takes one snapshot, verifies it, and stores it at a target.

To verify a snapshot, its file is unpacked as for a restore, its state is opened with the root key, and every entry is
decrypted.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from ...common.errors import CaveauError, StoreError
from ...framework.concurrency.tasks import NamedLocks
from ...storage.sqlite_file.data_file import RetainsLog
from ..seal.root_key import UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .errors import NameTaken
from .place import Place
from .target import INCOMPLETE_SUFFIX, LATEST_SUFFIX, LocalDirectory, Target

if TYPE_CHECKING:
    from ...storage.snapshots import Archive
    from .own import OwnSnapshot
    from .server_snapshots import ServerSnapshots

_MAX_RECENT_FILES = 100
_MAX_LOG_HOLD_SECONDS = 300.0  # how long a Raft node keeps its log for a snapshot that is being stored


class _Verified(NamedTuple):
    """A snapshot in the scratch directory. ``incomplete`` says why it is, and ``number`` is higher for a later one."""

    file: Path
    archive: Archive
    name: str
    incomplete: str
    number: int


class SnapshotWriter:
    """Takes one snapshot at a time, but stores any number concurrently, because a destination can hang."""

    def __init__(self, snapshots: Callable[[], ServerSnapshots], seal: SealCore) -> None:
        self._snapshots, self._seal = snapshots, seal
        self.own: OwnSnapshot | None = None
        """Set for local storage."""
        self.last_bytes = 0
        self._lock, self._file_locks = asyncio.Lock(), NamedLocks()
        self._last_number = self._kept_number = 0
        self._recent_files: deque[tuple[Place, str]] = deque(maxlen=_MAX_RECENT_FILES)

    def has_sent(self, destination: Target, name: str) -> bool:
        """Return whether this process has recently tried to store a file, which may have arrived despite an error."""
        return (destination.place, name) in self._recent_files

    async def maintain_own(self) -> None:
        """Renew the node's own snapshot if that is necessary."""
        if self.own is not None:
            async with self._lock:
                await self.own.maintain(self.write_own)

    async def write_own(self, name: str) -> str:
        """Take the node's own snapshot. Returns why it is incomplete, if it is."""
        assert self.own is not None
        async with self._snapshots().scratch.directory() as directory:
            snapshot = await self._take(directory, name)
            if not snapshot.incomplete:
                await self.own.keep(snapshot.file, snapshot.archive, name)
                self._kept_number = snapshot.number
        return snapshot.incomplete

    async def write_scheduled(self, destination: Target, name: str) -> tuple[str, str]:
        """Take and store a snapshot. Returns the name that was used, and why the snapshot is incomplete if it is.

        A snapshot that could not be verified because the root key was replaced is repeated.
        """
        while True:
            root_key = self._seal.barrier.keyring.root_key
            try:
                return await self._write(destination, name)
            except CaveauError:
                if root_key == self._seal.barrier.keyring.root_key:
                    raise

    async def _write(self, destination: Target, name: str) -> tuple[str, str]:
        store = self._seal.physical
        with contextlib.ExitStack() as log_hold:
            async with contextlib.AsyncExitStack() as scratch:
                async with self._lock:
                    if isinstance(store, RetainsLog):
                        log_hold.enter_context(store.taking_snapshot())
                    directory = await scratch.enter_async_context(self._snapshots().scratch.directory())
                    snapshot = await self._take(directory, name)
                # The hold also delays the erasure of replaced keys, which must not depend on a destination.
                timer = asyncio.get_running_loop().call_later(_MAX_LOG_HOLD_SECONDS, log_hold.close)
                log_hold.callback(timer.cancel)
                await self._put(destination, snapshot.name, snapshot.file)
                needs_base = not snapshot.incomplete and not await self._keep_as_own(snapshot)
            # Without space for its own copy, a node heals from the schedule's file.
            if needs_base and isinstance(store, RetainsLog) and isinstance(destination, LocalDirectory):
                await store.retain_log_since(destination.path / name, snapshot.archive.meta["index"])
        return snapshot.name, snapshot.incomplete

    async def _keep_as_own(self, snapshot: _Verified) -> bool:
        """Return whether the node now has a copy of this snapshot, or of one that has overtaken it."""
        async with self._lock:
            if snapshot.number < self._kept_number:
                return True
            self._kept_number = snapshot.number
            return self.own is not None and await self.own.keep_scheduled(
                snapshot.file, snapshot.archive, snapshot.name
            )

    async def _take(self, directory: Path, name: str) -> _Verified:
        """Save a snapshot in a scratch directory, and verify it."""
        from ...storage.snapshot_file import incomplete_reason
        from ...storage.snapshots.scratch import create_private_file
        from ...storage.snapshots.verification import verify_snapshot
        from ...storage.sqlite_file.large_files import IncrementalSyncFile

        path = directory / "snapshot"
        with IncrementalSyncFile(await asyncio.to_thread(create_private_file, path)) as file:
            meta, content = await self._snapshots().save()
            async with contextlib.aclosing(content):
                async for chunk in content:
                    await asyncio.to_thread(file.write, chunk)
        self.last_bytes = (await asyncio.to_thread(path.stat)).st_size
        if incomplete := incomplete_reason(meta):
            if name.endswith(LATEST_SUFFIX):
                raise StoreError(incomplete)
            name = name.removesuffix(".snap") + INCOMPLETE_SUFFIX
        root_key = b"" if incomplete else self._seal.barrier.keyring.root_key
        archive = await verify_snapshot(path, directory, root_key=root_key, skip_keys=UNENCRYPTED_KEYS)
        self._last_number += 1
        return _Verified(path, archive, name, incomplete, self._last_number)

    async def _put(self, destination: Target, name: str, file: Path) -> None:
        """Store a file. It replaces only one that this process has stored, as when it takes two in one second.

        The cluster's ID would not do, because a restored copy of a server has the same ID and the same schedule.
        """
        place = destination.place
        # Two schedules can have the same destination.
        async with self._file_locks(f"{await place.identity() or place}/{name}"):
            earlier = {other for other, other_name in self._recent_files if other_name == name}
            is_repeated = place in earlier or any(await asyncio.gather(*map(place.is_same, earlier)))
            self._recent_files.append((place, name))  # beforehand, because a file can arrive despite an error
            try:
                await destination.put(self._seal.clock, name, file, replace=is_repeated)
            except NameTaken:
                with contextlib.suppress(ValueError):  # later uploads may have displaced it
                    self._recent_files.remove((place, name))
                raise
