"""The snapshot that a single node keeps next to its data, to recover from damage without any other disk.

It is a copy of the last scheduled snapshot, or one that the node has taken for itself in the same way. The subclasses
in ``own_raft.py`` and ``own_sqlite.py`` decide when the node needs a new one.
"""

import asyncio
import hashlib
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING, Any

from ...common.backoff import Backoff
from ...common.errors import CaveauError, StoreError
from ...common.host.files import replace_durably, sync_path
from ...storage.location import Location
from ...storage.sqlite_file.large_files import remove_gradually
from ..seal.root_key import STORED_ROOT
from ..seal.unseal import SealCore
from .target import file_name

if TYPE_CHECKING:
    from ...storage.snapshots import Archive

_log = logging.getLogger("caveau.server.snapshots.own")

_BACKOFF = Backoff(300.0, 3600.0)
_KEPT_DURING_ALARM = 2
"""How many of the oldest and of the newest files are kept. Each restart adds one until the alarm is acknowledged."""

Save = Callable[[str], Awaitable[str]]
"""Takes and verifies a snapshot with this name, and passes it to ``keep``. Returns why it is incomplete, if it is."""


class OwnSnapshot(ABC):
    """Only the holder of the writer's lock may call the methods."""

    def __init__(self, location: Location, seal: SealCore) -> None:
        self._location, self._physical = location, seal.physical
        self._clock, self._health = seal.clock, seal.barrier.health
        self._failures, self._retry_at = 0, -inf
        self._taken: set[Path] = set()  # by this process, and not deleted yet
        self._tidied: object = None  # the circumstances of the last deletion

    async def maintain(self, save: Save) -> None:
        """Take a snapshot if the node needs one, and delete those that it no longer needs.

        Call this every few seconds. It does not raise errors, and writes nothing unless something has changed.
        """
        if self._clock.monotonic() < self._retry_at:
            return
        try:
            reason = await self._reason() if self.is_single else ""
            self._report(obstacle := reason and await self._obstacle())
            if reason and not obstacle:
                await self._take(save, reason)
            await self._tidy()
        except Exception as error:  # the scheduled snapshots must continue
            is_bug = not isinstance(error, CaveauError | OSError)
            _log.error("this node could not renew its own snapshot: %s", error, exc_info=is_bug)
            self._report(f"a new snapshot has failed: {type(error).__name__ if is_bug else error}")
            self._failures += 1
            self._retry_at = self._clock.monotonic() + _BACKOFF.delay(self._failures)
        else:
            self._failures = 0

    async def keep_scheduled(self, file: Path, archive: Archive, name: str) -> bool:
        """Like ``keep``, if the node can use the snapshot and has space for it. Returns whether it is kept."""
        before = self._file
        try:
            if self.is_single and not await asyncio.to_thread(self._is_space_scarce):
                await self.keep(file, archive, name)
        except (CaveauError, OSError) as error:  # the scheduled snapshot itself has succeeded
            _log.warning("this node could not keep a copy of %s: %s", name, error)
        return self._file != before

    async def keep(self, file: Path, archive: Archive, name: str) -> None:
        """Move a complete, verified snapshot from the scratch directory into place. Raises CaveauError and OSError."""
        kept = await asyncio.to_thread(self._move, file, archive, name)
        await self._use(kept, archive.meta)
        if self._file != kept:
            await asyncio.to_thread(remove_gradually, kept)
            raise StoreError("the node could not recover from the new snapshot")
        self._taken.add(kept)
        await self._tidy()

    def _move(self, file: Path, archive: Archive, name: str) -> Path:
        from ...storage.snapshots.state import read_entries

        (stored_root,) = read_entries(archive.state, STORED_ROOT)
        # The random part keeps a snapshot from overwriting the one in use, if both are from the same second.
        kept = Path(f"{self._prefix(stored_root)}-{token_hex(4)}-{name.rpartition('-')[2]}")
        kept.parent.mkdir(mode=0o700, exist_ok=True)
        sync_path(file)
        replace_durably(file, kept)
        return kept

    def _prefix(self, stored_root: bytes | None) -> str:
        """Return the start of a file's path, which changes with the encrypted root key. That is no secret."""
        return f"{self._location.own_snapshot_prefix}{hashlib.sha256(stored_root or b'').hexdigest()[:8]}"

    async def _has_current_keys(self) -> bool:
        return str(self._file).startswith(self._prefix(await self._physical.get(STORED_ROOT)))

    async def _obstacle(self) -> str:
        if self._health.damaged:
            return "a new snapshot has to wait until the damage is repaired"
        if await asyncio.to_thread(self._is_space_scarce):
            return "the disk has too little free space for a new one"
        return ""

    async def _take(self, save: Save, reason: str) -> None:
        _log.info("this node takes a snapshot from which it can recover: %s", reason)
        if incomplete := await save(file_name("own", self._clock.time())):
            raise StoreError(incomplete)

    async def _tidy(self) -> None:
        """Delete the snapshots that a newer one has replaced. A member of a cluster needs none."""
        has_alarm = self._health.has("lost_writes") or bool(self._health.problems.of_kind("storage_outdated"))
        circumstances = self._file, self.is_single, has_alarm
        if circumstances != self._tidied:
            await asyncio.to_thread(self._delete_replaced, *circumstances)
            self._tidied = circumstances

    def _delete_replaced(self, current: Path | None, is_single: bool, has_alarm: bool) -> None:
        others = [file for file in self._location.own_snapshots() if file != current]
        if not others or (is_single and not self._is_intact()):
            return
        # One from before this start may be the only copy of the lost writes.
        earlier = [file for file in others if has_alarm and file not in self._taken]
        for file in {*others} - {*earlier[:_KEPT_DURING_ALARM], *earlier[-_KEPT_DURING_ALARM:]}:
            file.unlink(missing_ok=True)  # not gradually, because a backup or a restore may be reading it
            self._taken.discard(file)

    @property
    def is_single(self) -> bool:
        return True

    @property
    @abstractmethod
    def _file(self) -> Path | None:
        """The snapshot from which the node would recover."""

    @abstractmethod
    async def _use(self, file: Path, meta: Mapping[str, Any]) -> None:
        """Make a new snapshot the value of ``_file``, if possible."""

    @abstractmethod
    async def _reason(self) -> str:
        """Return why the node needs a new snapshot, or an empty string."""

    @abstractmethod
    def _report(self, obstacle: str) -> None:
        """Report why the node cannot take the snapshot that it needs. An empty string ends the problem."""

    @abstractmethod
    def _is_intact(self) -> bool:
        """Return whether ``_file`` exists and has not changed. This blocks."""

    @abstractmethod
    def _is_space_scarce(self) -> bool:
        """Return whether the disk has no space to spare for a snapshot. This blocks."""
