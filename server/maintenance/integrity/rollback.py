"""Notices that the directory of a single Raft node was lost, or was replaced with an older copy.

Such a directory is consistent in itself, so only a snapshot can show that it lacks writes. The node serves it anyway,
because the operator may have replaced it on purpose, but raises the alarm for lost writes, which also stops the
deletion of snapshots.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from ....framework.errors import StorageDamaged, StoreError
from ....storage.repair.location import Location
from ..snapshots.local_directories import (
    accept_snapshots,
    accepted_until,
    directory_id,
    is_taken_after,
    recent_snapshots,
)
from .lost_writes import LostWrites

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from ...cluster.store import ClusterStore

_log = logging.getLogger("caveau.server.lost_writes")

_TIMEOUT_SECONDS = 10.0  # a snapshot directory may be on a network share that hangs


async def warn_of_missing_data(location: Location) -> None:
    """Tell the operator of an uninitialized node if there are snapshots of an earlier server."""
    if snapshot := await asyncio.to_thread(_find_newer, location, "", 0, 0.0):
        _log.warning(
            "%s is empty, but there is the snapshot %s. If the data is missing, do not initialize this node: move "
            "the directory back, or restore the snapshot",
            location.path,
            snapshot,
        )


async def compare_with_snapshots(
    store: ClusterStore,
    read_cluster_id: Callable[[], Awaitable[str]],
    lost_writes: LostWrites,
    data_time: float,
    now: float,
) -> None:
    """Raise the alarm if a local snapshot is newer than the data with which this process has started.

    Call this before the cluster's ID is first stored. ``data_time`` is at or before the last commit.
    """
    if store.is_compared_with_snapshots or not store.driver.is_sole_voter:
        store.is_compared_with_snapshots = True
        return
    location, index = store.location, store.index_at_start
    with suppress(StorageDamaged):  # the comparison is repeated after the repair
        cluster_id = await read_cluster_id()
        store.is_compared_with_snapshots = True
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                newer = await asyncio.to_thread(_find_newer, location, cluster_id, index or 0, data_time)
            # An empty directory that now has the ID of an earlier server has been restored from a snapshot.
            if newer and (index is not None or not cluster_id):
                data = "is newer than this node's data" if cluster_id else "is from before this node was initialized"
                details = (
                    f"The snapshot {newer} {data}, so {location.path} was lost or replaced. Unless that was on "
                    "purpose, move the right directory back, or restore the snapshot."
                )
                await lost_writes.raise_alarm(now, details)
            # Without a record, this log is new, or an earlier release may have started it with a restore.
            if newer or not await asyncio.to_thread(accepted_until, location):
                await asyncio.to_thread(accept_snapshots, location, now)
        except (StoreError, OSError) as error:  # includes TimeoutError
            _log.warning("the data could not be compared with the snapshots: %s", str(error) or "timed out")


def _find_newer(location: Location, cluster_id: str, index: int, data_time: float) -> Path | None:
    """Return a snapshot with writes that the data lacks.

    A new server, which has no ID yet, lacks those of every earlier server in its directory, but not of a neighbour.
    A snapshot that records no directory counts too, because a false alarm is better than a silent loss.
    """
    data_time, directory = max(data_time, accepted_until(location)), directory_id(location)
    # Neither sign is enough. The time of the data is approximate, and the index starts again on a new machine.
    for file, meta in recent_snapshots(location, data_time):
        with suppress(KeyError, TypeError):  # a damaged snapshot, or one of an earlier release
            is_own = meta["cluster_id"] == cluster_id if cluster_id else meta.get("directory", directory) == directory
            if is_own and meta["index"] > (index if cluster_id else 0) and is_taken_after(meta, data_time):
                return file
    return None
