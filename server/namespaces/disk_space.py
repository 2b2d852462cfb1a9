"""Keeps the recycle bin from filling the disk unnoticed, and keeps enough space free to purge it.

A purge is a write too. So KV secrets cannot be written into the last part of the disk, which is left to deletions,
logins and the server's own work.
"""

import asyncio
import logging
import time
from typing import Final

from ...common.errors import StoreError, Unavailable
from ...framework.problems import AdvanceNotice
from ...framework.toolkit.intact_reads import IntactView
from ...storage.free_space import LocalFiles, Usage
from ...storage.transactions.store import Store
from ..access.namespaces.tree import NamespaceTree
from ..mounts.layout import ROOT
from ..mounts.mounts import stored_mounts
from .deletions import Deletions

_log = logging.getLogger("caveau.server.disk_space")

_KIND: Final = "recycle_bin"
_BIN_PREFIXES: Final = ("deleted/", "deleted-earlier/", "deleted-versions/")  # see engines/kv/recycle_bin.py
_MIN_RESERVE_BYTES, _MAX_RESERVE_BYTES = 12 << 20, 128 << 20  # The minimum is a Raft log segment and a checkpoint.
_RESERVE_DIVISOR: Final = 20  # of the size of the disk
_WRITE_OVERHEAD_BYTES: Final = 8192  # a page each for the data and the metadata
_MAX_MEASUREMENT_AGE_SECONDS: Final = 5.0
_SAFETY_FACTOR: Final = 4  # A write takes space in the Raft log, in SQLite's WAL and in the database.
_SCAN_PAUSE_FACTOR: Final = 20  # Writes spend at most this fraction of their time on measuring the recycle bin.
_MIN_REPORTED_BYTES: Final = 1 << 20
_MAX_NAMED_PLACES: Final = 3


class DiskSpace:
    def __init__(self, store: Store, deletions: Deletions, tree: NamespaceTree) -> None:
        self._store, self._deletions, self._tree = store, deletions, tree
        self._files = LocalFiles.of(store.physical)
        self._lock = asyncio.Lock()
        self._unmeasured_bytes = 0  # that may be written before the next measurement
        self._measured_at = self._next_scan_at = 0.0

    async def require(self, size: int) -> None:
        """Raise Unavailable if a secret of ``size`` bytes would be written into the reserve."""
        if self._files is None:
            return
        self._unmeasured_bytes -= size + _WRITE_OVERHEAD_BYTES
        if self._unmeasured_bytes > 0 and time.monotonic() < self._measured_at + _MAX_MEASUREMENT_AGE_SECONDS:
            return
        if (available := await self.check()) is not None and available < size:
            raise Unavailable(
                "the server's disk is full, so secrets cannot be written. Free some space, or purge deleted secrets or "
                "disabled mounts. `caveau status` shows whether these take up the space"
            )

    async def check(self) -> int | None:
        """Update the problem, and return the bytes that are available for secrets, or None if that is unknown."""
        if (files := self._files) is None:
            return None
        async with self._lock:
            try:
                usage, available = await asyncio.to_thread(_measure, files)
                self._unmeasured_bytes, self._measured_at = available // _SAFETY_FACTOR, time.monotonic()
                if usage.database <= available:  # The recycle bin is a part of the database.
                    self._store.problems.clear(_KIND, "")
                elif time.monotonic() >= self._next_scan_at:
                    await self._report(files, available)
            except (OSError, StoreError) as error:  # The store reports its own failures.
                _log.debug("the free space could not be measured: %s", error)
                return None
        return available

    async def _report(self, files: LocalFiles, available: int) -> None:
        """List a problem while the recycle bin takes more space than is left."""
        started_at = time.monotonic()
        sizes = await asyncio.to_thread(files.stored_bytes, await self._prefixes_by_place())
        self._next_scan_at = started_at + (time.monotonic() - started_at) * _SCAN_PAUSE_FACTOR
        total = sum(sizes.values())
        if total < max(available, _MIN_REPORTED_BYTES):
            self._store.problems.clear(_KIND, "")
            return
        largest = sorted(filter(sizes.__getitem__, sizes), key=sizes.__getitem__, reverse=True)[:_MAX_NAMED_PLACES]
        cause = (
            f"deleted data takes {total >> 20} MiB, and {max(available, 0) >> 20} MiB are left for secrets. "
            f"Most of it is in {', '.join(largest)}"
        )
        self._store.problems.replace(_KIND, {"": AdvanceNotice(cause) if available > 0 else cause}, log=False)

    async def _prefixes_by_place(self) -> dict[str, list[str]]:
        """Return the storage prefixes of deleted data, by the API path at which it is purged."""
        view = IntactView(self._store)
        places = {f"sys/deletions/{each.id}": [each.folder] for each in await self._deletions.all(view) if each.entry}
        for namespace in (ROOT, *self._tree.live.values()):
            for entry in await stored_mounts(view, namespace.prefix):
                if entry.type == "kv":
                    prefixes = [namespace.prefix + entry.storage_prefix + prefix for prefix in _BIN_PREFIXES]
                    places[f"{namespace.path}{entry.point}deleted/"] = prefixes
        return places


def _measure(files: LocalFiles) -> tuple[Usage, int]:
    """Return the usage, and the bytes that are available for secrets. Blocks."""
    usage = files.usage()
    reserve = min(max(usage.total // _RESERVE_DIVISOR, _MIN_RESERVE_BYTES), _MAX_RESERVE_BYTES)
    available = usage.free - reserve
    # The logs cannot use the database's unused pages, so these count only while half of the reserve is really free.
    if usage.database > available >= -reserve // 2:
        available += files.reusable_bytes()
    return usage, available
