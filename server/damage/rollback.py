"""Notices that the directory of a single node was lost, or was replaced with an older copy.

Such a directory is consistent in itself, so only a snapshot can show that it lacks writes. The node serves it anyway,
because the operator may have replaced it on purpose, but raises the alarm for lost writes, which also stops the
deletion of snapshots. By default, ``sqlite`` storage gives a notice instead, which does the same but changes no status,
because test suites reset it in the same way.
"""

import asyncio
import logging
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from ...common.errors import StorageDamaged, StoreError
from ...storage.location import Location
from ..snapshots.disk_calls import call_on_disk
from ..snapshots.local_directories import (
    accept_snapshots,
    accepted_until,
    directory_id,
    is_taken_after,
    recent_snapshots,
)
from .lost_writes import LostWrites

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

_log = logging.getLogger("caveau.server.lost_writes")

_TIMEOUT_SECONDS = 10.0  # a snapshot directory may be on a network share that hangs


@runtime_checkable
class _ComparableStore(Protocol):
    """A local store that numbers its writes."""

    location: Location
    index_at_start: int | None

    @property
    def is_only_copy(self) -> bool: ...

    @property
    def rollback_alarm(self) -> bool: ...

    def index_of(self, meta: Mapping[str, Any]) -> int:
        """Return the number of a snapshot's last write. Raises KeyError or TypeError if it has none of this store."""


async def warn_of_missing_data(location: Location) -> None:
    """Tell the operator of an uninitialized node if there are snapshots of an earlier server."""
    if newer := await asyncio.to_thread(_find_newer, location, "", lambda meta: 0, 0, 0.0):
        _log.warning(
            "%s is empty, but there is the snapshot %s. If the data is missing, do not initialize this node: move "
            "the directory back, or restore the snapshot",
            location.path,
            newer[0],
        )


async def compare_with_snapshots(
    store: object,
    read_cluster_id: Callable[[], Awaitable[str]],
    lost_writes: LostWrites,
    data_time: float,
    now: float,
) -> None:
    """Raise the alarm if a local snapshot is newer than the data with which this process has started.

    Call this before the cluster's ID is first stored. ``data_time`` is at or before the last commit.
    """
    if not (isinstance(store, _ComparableStore) and store.is_only_copy):
        lost_writes.needs_comparison = False
        return
    location, index = store.location, store.index_at_start
    with suppress(StorageDamaged):  # the comparison is repeated after the repair
        cluster_id = await read_cluster_id()
        lost_writes.needs_comparison = False
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                newer = await call_on_disk(
                    ("comparison", location.path),
                    _find_newer,
                    location,
                    cluster_id,
                    store.index_of,
                    index or 0,
                    data_time,
                )
            # An empty directory that now has the ID of an earlier server has been restored from a snapshot.
            if newer and (index is not None or not cluster_id):
                file, meta = newer
                data = "is newer than this node's data" if cluster_id else "is from before this node was initialized"
                details = (
                    f"The snapshot {file} {data}, so {location.path} was lost or replaced. Unless that was on "
                    "purpose, move the right directory back, or restore the snapshot."
                )
                if not store.rollback_alarm:
                    lost_writes.give_notice(now, details, meta)
                    return
                await lost_writes.report_newer_snapshot(now, details, meta)
            # Without a record, this log is new, or an earlier release may have started it with a restore.
            if newer or (location.is_raft and not await asyncio.to_thread(accepted_until, location)):
                await asyncio.to_thread(accept_snapshots, location, now)
        except (StoreError, OSError) as error:  # includes TimeoutError
            _log.warning("the data could not be compared with the snapshots: %s", str(error) or "timed out")


def _find_newer(
    location: Location, cluster_id: str, index_of: Callable[[Mapping[str, Any]], int], index: int, data_time: float
) -> tuple[Path, dict[str, Any]] | None:
    """Return the last snapshot with writes that the data lacks, and its metadata."""
    data_time, newer = max(data_time, accepted_until(location)), []
    # Neither sign is enough. The time of the data is approximate, and the index starts again on a new machine.
    for file, meta in recent_snapshots(location, data_time):
        with suppress(KeyError, TypeError):  # a damaged snapshot, or one of an earlier release or another store
            if cluster_id:
                is_ahead = meta["cluster_id"] == cluster_id and index_of(meta) > index
            else:
                is_ahead = _is_of_predecessor(location, file, meta)
            if is_ahead and is_taken_after(meta, data_time):
                newer.append((file, meta))
    return max(newer, key=lambda snapshot: datetime.fromisoformat(snapshot[1]["time"]).timestamp(), default=None)


def _is_of_predecessor(location: Location, file: Path, meta: dict[str, Any]) -> bool:
    """Return whether a snapshot is from an earlier server in the place of a new one, and not from a neighbour."""
    if str(file).startswith(str(location.own_snapshot_prefix)):
        return True
    if "directory" in meta:
        return bool(meta["directory"] == directory_id(location))
    # For Raft, a false alarm is better than a silent loss. Next to a new ``sqlite`` store, a snapshot of an earlier
    # release is more likely to be the fixture of a test suite.
    return location.is_raft and meta["index"] > 0
