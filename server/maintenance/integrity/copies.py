"""Finds other copies of the entries that a running server has lost, in the places where ``operator repair`` looks."""

from __future__ import annotations

import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

from ....framework.errors import CaveauError
from ....framework.repair import Fate
from ....storage.barrier import Barrier
from ....storage.data_file import HasDataFile
from ....storage.repair.location import Location, location_of
from ....storage.repair.logged_writes import last_writes
from ....storage.repair.raft_files import read_log
from ....storage.snapshots import unpack
from ....storage.snapshots.state import read_entries
from ...mounts.layout import TOKEN_SALT_KEY
from ..snapshots.local_directories import local_snapshots
from .engine import Copy


def find_copies(barrier: Barrier, keys: Sequence[str], from_snapshot: Mapping[str, bytes]) -> dict[str, list[Copy]]:
    """Return the copies of each key, the best first. This blocks on disk I/O.

    ``from_snapshot`` are ciphertexts that the operator has passed. Without any, the newest scheduled snapshot is used.
    """
    store, logged = barrier.physical, dict[str, bytes | None]()
    if keys and (location := location_of(store)) and isinstance(store, HasDataFile):
        with closing(store.stored_rows()) as rows:
            applied = rows.index
        logged = _last_logged_writes(location, set(keys), applied) if location.is_raft else {}
        from_snapshot = from_snapshot or _read_local_snapshot(barrier, local_snapshots(location, applied), keys)
    sources = (logged, Fate.REPAIRED), (from_snapshot, Fate.OLDER)
    return {key: [Copy(value, fate) for values, fate in sources if (value := values.get(key))] for key in keys}


def _last_logged_writes(location: Location, keys: Collection[str], index: int) -> dict[str, bytes | None]:
    try:
        return {key: value for key, value in last_writes(read_log(location), index) if key in keys}
    except OSError:  # the node may have compacted its log in the meantime
        return {}


def _read_local_snapshot(barrier: Barrier, files: Sequence[Path], keys: Sequence[str]) -> dict[str, bytes]:
    """Return the entries at ``keys`` in the first of ``files`` that is a usable snapshot of this server."""
    for file in files:
        with suppress(CaveauError, OSError), tempfile.TemporaryDirectory(prefix="caveau-snapshot-") as directory:
            salt, *entries = read_entries(unpack(file, Path(directory)).state, TOKEN_SALT_KEY, *keys)
            barrier.decrypt(TOKEN_SALT_KEY, salt or b"")  # fails for a snapshot of another server
            return {key: entry for key, entry in zip(keys, entries, strict=True) if entry}
    return {}
