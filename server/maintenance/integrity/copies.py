"""Finds other copies of the entries that a running server has lost, in the places where ``operator repair`` looks."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from ....framework.errors import CaveauError
from ....framework.repair import Fate
from ....framework.toolkit.intact_reads import decrypt_intact
from ....storage.barrier import Barrier
from ....storage.data_file import HasDataFile
from ....storage.repair.location import Location, location_of
from ....storage.repair.logged_writes import last_writes
from ....storage.repair.raft_files import read_log
from ....storage.snapshots import unpack
from ....storage.snapshots.archive import read_meta
from ....storage.snapshots.scratch import temporary_directory
from ....storage.snapshots.state import read_entries
from ...mounts.layout import TOKEN_SALT_KEY
from ..snapshots.local_directories import local_snapshots
from .engine import Copy

_log = logging.getLogger(__name__)


def find_copies(
    barrier: Barrier, keys: Sequence[str], from_snapshot: Mapping[str, bytes], skipped: list[str]
) -> dict[str, list[Copy]]:
    """Return the copies of each key, the best first. This blocks on disk I/O.

    ``from_snapshot`` are ciphertexts that the operator has passed. Without any, the newest scheduled snapshot is used.
    A message for each snapshot that cannot be read is logged, and added to ``skipped``.
    """

    def skip(problem: str) -> None:
        _log.warning("a snapshot was not used for the repair: %s", problem)
        skipped.append(problem)

    store, logged = barrier.physical, dict[str, bytes | None]()
    if keys and (location := location_of(store)) and isinstance(store, HasDataFile):
        with closing(store.stored_rows()) as rows:
            applied = rows.index
        logged = _last_logged_writes(location, set(keys), applied) if location.is_raft else {}
        if not from_snapshot:
            from_snapshot = _read_local_snapshot(barrier, local_snapshots(location, applied, skip), keys, skip)
    sources = (logged, Fate.REPAIRED), (from_snapshot, Fate.OLDER)
    return {key: [Copy(value, fate) for values, fate in sources if (value := values.get(key))] for key in keys}


def _last_logged_writes(location: Location, keys: Collection[str], index: int) -> dict[str, bytes | None]:
    try:
        return {key: value for key, value in last_writes(read_log(location), index) if key in keys}
    except OSError:  # the node may have compacted its log in the meantime
        return {}


def _read_local_snapshot(
    barrier: Barrier, files: Sequence[Path], keys: Sequence[str], skip: Callable[[str], None]
) -> dict[str, bytes]:
    """Return the entries at ``keys`` in the first of ``files`` that is a usable snapshot of this server."""
    # A file without readable metadata may be the newest one. It is tried first, so that its failure is reported.
    for file in sorted(files, key=lambda file: bool(read_meta(file))):
        try:
            with temporary_directory(file) as directory:
                salt, *entries = read_entries(unpack(file, Path(directory)).state, TOKEN_SALT_KEY, *keys)
        except (CaveauError, OSError) as error:
            skip(f"{file}: {error}")
            continue
        if decrypt_intact(barrier.decrypt, TOKEN_SALT_KEY, salt or b"") is not None:
            return {key: entry for key, entry in zip(keys, entries, strict=True) if entry}
        skip(f"{file}: it is from a different server, or is damaged")
    return {}
