"""The own snapshot of a single Raft node, which is the base of its retained log.

A new node needs none, because its log still has every write.
"""

import asyncio
from collections import deque
from collections.abc import Mapping
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, override

from ...storage.damage.exact_copy import is_intact
from ..seal.unseal import SealCore
from .own import OwnSnapshot, Save

if TYPE_CHECKING:
    from ..cluster.cluster import Cluster

_MAX_ATTEMPTS, _WINDOW_SECONDS = 10, 86400.0
"""This bounds the writes to a disk that damages every new file, or to the SD card of a busy server."""


class SelfHealing(Protocol):
    obstacle: str

    @property
    def copy_defect(self) -> str: ...


class RaftOwnSnapshot(OwnSnapshot):
    def __init__(self, cluster: Cluster, seal: SealCore, healer: SelfHealing) -> None:
        super().__init__(cluster.store.location, seal)
        self._store, self._engine, self._healer = cluster.store, cluster.store.driver, healer
        self._attempts = deque([-inf], maxlen=_MAX_ATTEMPTS)

    @property
    @override
    def is_single(self) -> bool:
        return self._engine.is_sole_voter

    @property
    @override
    def _file(self) -> Path | None:
        return Path(base.file) if (base := self._engine.retention.base) else None

    @property
    def _has_own_base(self) -> bool:
        """Whether the base is not a schedule's file, as it is after an upgrade or on a nearly full disk."""
        return str(self._file).startswith(str(self._location.own_snapshot_prefix))

    @override
    async def _use(self, file: Path, meta: Mapping[str, Any]) -> None:
        await self._store.retain_log_since(file, meta["index"])

    @override
    async def _reason(self) -> str:
        if defect := self._healer.copy_defect:
            return defect
        if self._file is None:
            # A log that has replaced a damaged one starts with the first segment too, but lacks the earlier writes.
            return "files have been replaced" if self._health.problems.of_kind("storage_replaced") else ""
        if self._engine.retention.is_long:
            return "the retained log is approaching its limit"
        if not self._has_own_base:
            return "the last one may be on another disk"
        return "" if await self._has_current_keys() else "replaced unseal keys can open the last one"

    @override
    async def _obstacle(self) -> str:
        if not self._health.damaged and self._clock.monotonic() < self._attempts[0] + _WINDOW_SECONDS:
            return f"it has reached its limit of {_MAX_ATTEMPTS} snapshots in 24 hours"
        return await super()._obstacle()

    @override
    async def _take(self, save: Save, reason: str) -> None:
        self._attempts.append(self._clock.monotonic())
        with self._store.taking_snapshot():
            await super()._take(save, reason)

    @override
    async def _tidy(self) -> None:
        if not self.is_single and self._has_own_base:
            await asyncio.to_thread(self._engine.retention.set_base, None)
        await super()._tidy()

    @override
    def _report(self, obstacle: str) -> None:
        self._healer.obstacle = obstacle

    @override
    def _is_intact(self) -> bool:
        return (base := self._engine.retention.base) is not None and is_intact(base)

    @override
    def _is_space_scarce(self) -> bool:
        return self._engine.retention.is_space_scarce()
