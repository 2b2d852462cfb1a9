"""The own snapshot of ``sqlite`` storage. No log has the later writes, so it is renewed as the data changes."""

import asyncio
import shutil
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple, Protocol, override

from ...common.errors import CaveauError
from ...framework.problems import AdvanceNotice
from ...storage.sqlite.store import SqliteStore
from ..seal.unseal import SealCore
from .changes import pause_after
from .own import OwnSnapshot, Save
from .schedule import Schedules
from .target import is_intact_archive

_MIN_FREE_BYTES, _MIN_FREE_COPIES = 8 << 20, 5


class StorageMonitor(Protocol):
    last_end: float
    """When the last scrub has ended."""

    async def check_seal(self) -> None: ...


def keep_own_snapshot(schedules: Schedules, seal: SealCore, monitor: StorageMonitor) -> None:
    """Have the scheduler maintain the snapshot, and verify it after each scrub."""
    if isinstance(seal.physical, SqliteStore):
        schedules.writer.own = SqliteOwnSnapshot(seal.physical, seal, monitor, lambda: bool(schedules.all))


class _Copy(NamedTuple):
    commits: int
    time: float
    size: int
    file: Path


class SqliteOwnSnapshot(OwnSnapshot):
    def __init__(
        self, store: SqliteStore, seal: SealCore, monitor: StorageMonitor, has_schedule: Callable[[], bool]
    ) -> None:
        super().__init__(store.location, seal)
        self._store, self._monitor, self._has_schedule = store, monitor, has_schedule
        self._copy: _Copy | None = None
        self._verified_after: float | None = None

    @property
    @override
    def _file(self) -> Path | None:
        return self._copy.file if self._copy else None

    @override
    async def _use(self, file: Path, meta: Mapping[str, Any]) -> None:
        self._copy = await asyncio.to_thread(self._describe, file, meta)

    @override
    async def _reason(self) -> str:
        if self._verified_after != (last_scrub := self._monitor.last_end):
            self._copy = self._copy or await asyncio.to_thread(self._find_copy)
            if not await asyncio.to_thread(self._is_intact):
                self._copy = None
            self._verified_after = last_scrub
        if (copy := self._copy) is None:
            return "it has no intact one"
        if not await self._has_current_keys():
            return "replaced unseal keys can open the last one"
        is_recent = abs(self._clock.time() - copy.time) < pause_after(copy.size)
        return "" if is_recent or copy.commits >= self._store.last_data_commit else "the data has changed"

    def _find_copy(self) -> _Copy | None:
        """Return the last snapshot of this store. One that is ahead of the data is from before a rollback."""
        from ...storage.snapshot_file import read_meta

        for file in reversed(self._location.own_snapshots()):
            with suppress(KeyError, TypeError, ValueError):  # it is damaged, or from another store
                if (copy := self._describe(file, read_meta(file))).commits <= (self._store.index_at_start or 0):
                    return copy
        return None

    def _describe(self, file: Path, meta: Mapping[str, Any]) -> _Copy:
        time = datetime.fromisoformat(meta["time"]).timestamp()
        return _Copy(self._store.index_of(meta), time, file.stat().st_size, file)

    @override
    async def _take(self, save: Save, reason: str) -> None:
        await self._monitor.check_seal()  # a snapshot that cannot be unsealed must not replace the only other one
        await super()._take(save, reason)

    @override
    async def maintain(self, save: Save) -> None:
        await super().maintain(save)
        with suppress(CaveauError, OSError):  # the next call tries again
            await self._delete_after_rekey()

    async def _delete_after_rekey(self) -> None:
        """Lock out the old keys even if a new snapshot has failed, or there is no space for one."""
        if (file := self._file) and not (self._is_needed or await self._has_current_keys()):
            await self._monitor.check_seal()  # a damaged root key looks like a new one
            if not self._is_needed:
                await asyncio.to_thread(file.unlink, missing_ok=True)
                self._copy = None

    @property
    def _is_needed(self) -> bool:
        return self._health.damaged or self._health.has("lost_writes")

    @override
    def _report(self, obstacle: str) -> None:
        # Damage and failing schedules are reported as problems of their own.
        is_problem = obstacle and not (self._health.damaged or self._has_schedule())
        cause = AdvanceNotice(f"this node has no recent snapshot from which it could recover: {obstacle}")
        self._health.problems.replace("storage_no_copy", {"": cause} if is_problem else {})

    @override
    def _is_intact(self) -> bool:
        return self._file is not None and is_intact_archive(self._file)

    @override
    def _is_space_scarce(self) -> bool:
        needed_bytes = _MIN_FREE_BYTES + _MIN_FREE_COPIES * self._location.path.stat().st_size
        return shutil.disk_usage(self._location.directory).free < needed_bytes
