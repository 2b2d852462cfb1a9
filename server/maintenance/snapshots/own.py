"""The snapshot that a single Raft node takes for itself when it has no other from which it could heal.

It is taken and verified like a scheduled one, and is deleted as soon as a newer snapshot replaces it as the base of
the retained log. A new node needs none, because its log still has every write.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING

from ....framework.backoff import Backoff
from ....framework.errors import CaveauError, StoreError
from ....framework.host.paths import list_directory
from ....storage.raft.log.retention import Base
from ....storage.repair.exact_copy import is_intact
from ...seal.root_key import STORED_ROOT
from ...seal.unseal import SealCore
from .target import LocalDirectory, file_name

if TYPE_CHECKING:
    from ...cluster.cluster import Cluster

_log = logging.getLogger("caveau.server.snapshots.own")

_MAX_ATTEMPTS, _WINDOW_SECONDS = 10, 86400.0
"""This bounds the writes to a disk that damages every new file, or to the SD card of a busy server."""
_BACKOFF = Backoff(300.0, 3600.0)

Save = Callable[[LocalDirectory, str], Awaitable[tuple[str, str]]]
"""Stores a verified snapshot and retains the log since then. Returns its name, and why it is incomplete if it is."""


class OwnSnapshot:
    def __init__(self, cluster: Cluster, seal: SealCore) -> None:
        self._store, self._engine, self._healer = cluster.store, cluster.store.driver, cluster.healer.local
        self._clock, self._health = seal.clock, seal.barrier.health
        self._directory = LocalDirectory(self._store.location.own_snapshot_directory.absolute())
        self._attempts = deque([-inf], maxlen=_MAX_ATTEMPTS)
        self._failures, self._retry_at = 0, -inf
        self._taken: set[str] = set()  # by this process, and not deleted yet
        self._tidied: object = None  # the circumstances of the last deletion

    async def maintain(self, save: Save) -> None:
        """Take a snapshot if the node needs one, and delete those that it no longer needs.

        Call this every few seconds, but never while another snapshot is being stored. It does not raise errors, and
        writes nothing unless something has changed.
        """
        if self._clock.monotonic() < self._retry_at:
            return
        try:
            reason = await self._reason() if self._engine.is_sole_voter else ""
            self._healer.obstacle = reason and await self._obstacle()
            if reason and not self._healer.obstacle:
                await self._take(save, reason)
            await self._tidy()
        except Exception as error:  # the scheduled snapshots must continue
            is_bug = not isinstance(error, CaveauError | OSError)
            _log.error("this node could not renew its own snapshot: %s", error, exc_info=is_bug)
            self._healer.obstacle = f"a new snapshot has failed: {type(error).__name__ if is_bug else error}"
            self._failures += 1
            self._retry_at = self._clock.monotonic() + _BACKOFF.delay(self._failures)
        else:
            self._failures = 0

    async def _reason(self) -> str:
        """Return why the node needs a new snapshot, or an empty string."""
        if defect := self._healer.copy_defect:
            return defect
        if (base := self._engine.retention.base) is None:
            # A log that has replaced a damaged one starts with the first segment too, but lacks the earlier writes.
            return "files have been replaced" if self._health.problems.of_kind("storage_replaced") else ""
        if self._engine.retention.is_long:
            return "the retained log is approaching its limit"
        file = Path(base.file)
        if file.parent == self._directory.path and not file.name.startswith(await self._file_prefix()):
            return "replaced unseal keys can open the last one"
        return ""

    async def _file_prefix(self) -> str:
        """Return a prefix that changes with the encrypted root key, which is no secret."""
        return f"own-{hashlib.sha256(await self._store.get(STORED_ROOT) or b'').hexdigest()[:8]}"

    async def _obstacle(self) -> str:
        if self._health.damaged:
            return "a new snapshot has to wait until the damage is repaired"
        if self._clock.monotonic() < self._attempts[0] + _WINDOW_SECONDS:
            return f"it has reached its limit of {_MAX_ATTEMPTS} snapshots in 24 hours"
        if await asyncio.to_thread(self._engine.retention.is_space_scarce):
            return "the disk has too little free space for a new one"
        return ""

    async def _take(self, save: Save, reason: str) -> None:
        _log.info("this node takes a snapshot from which it can heal itself: %s", reason)
        self._attempts.append(self._clock.monotonic())
        before, name = self._engine.retention.base, file_name(await self._file_prefix(), self._clock.time())
        with self._store.taking_snapshot():
            name, incomplete = await save(self._directory, name)
        if self._engine.retention.base == before:
            await self._directory.delete(self._clock, name)
            raise StoreError(incomplete or "the Raft log could not be retained")
        self._taken.add(name)

    async def _tidy(self) -> None:
        """Delete the snapshots that a newer one has replaced. A member of a cluster needs none."""
        retention, is_single = self._engine.retention, self._engine.is_sole_voter
        base, has_alarm = retention.base, self._health.has("lost_writes")
        if (base, is_single, has_alarm) == self._tidied:
            return
        if base and not is_single and Path(base.file).parent == self._directory.path:
            await asyncio.to_thread(retention.set_base, base := None)
        for name in await asyncio.to_thread(self._replaced_files, base, is_single):
            if name in self._taken or not has_alarm:  # an earlier one may be the only copy of the lost writes
                await self._directory.delete(self._clock, name)
                self._taken.discard(name)
        self._tidied = base, is_single, has_alarm

    def _replaced_files(self, base: Base | None, is_single: bool) -> list[str]:
        others = [file.name for file in list_directory(self._directory.path, "*") if not base or str(file) != base.file]
        return others if others and (not is_single or (base and is_intact(base))) else []
