"""Finds the snapshot from which a repair fills gaps."""

from __future__ import annotations

import shutil
from functools import cached_property
from pathlib import Path

from ....framework.errors import CaveauError, InvalidRequest
from ....storage.repair.btree import KeyRange
from ....storage.repair.location import Location
from ....storage.repair.salvage import Salvage
from ....storage.snapshots import unpack
from ....storage.snapshots.state import EntryReader
from ...installation import CLUSTER_KEY
from ...maintenance.integrity.engine import TAG, is_same_write
from ...maintenance.snapshots.local_directories import local_snapshots
from ...mounts.layout import TOKEN_SALT_KEY
from .outcome import Outcome

_IDENTIFYING_KEYS = (TOKEN_SALT_KEY, CLUSTER_KEY)
"""These are written only once, so their ciphertext identifies a server without any need for keys."""


class FallbackSnapshot:
    """The snapshot at ``named``, or else the newest usable local one. It is unpacked when it is first needed."""

    def __init__(self, location: Location, named: Path | None, salvage: Salvage, work: Path, outcome: Outcome) -> None:
        """Raises InvalidRequest if the snapshot at ``named`` cannot be used."""
        self._location, self._named, self._salvage, self._outcome = location, named, salvage, outcome
        self._directory = work / "snapshot"
        self._commits: dict[str, object] = {}  # by store ID
        if named is not None:
            self.unpack()

    def unpack(self) -> None:
        _ = self._reader

    def get(self, key: str) -> bytes | None:
        return None if self._reader is None else self._reader.get(key)

    def keys(self, gap: KeyRange) -> list[str]:
        return [] if self._reader is None else self._reader.keys_between(*gap)

    def is_newer_than_salvage(self) -> bool:
        """Return whether ``sqlite`` storage has gone back to a time before the snapshot."""
        if not (self._salvage.lost_writes and self._salvage.commit_count) or self._reader is None:
            return False
        store, commits = self._salvage.commit_count
        return isinstance(in_snapshot := self._commits.get(str(store)), int) and in_snapshot > commits

    def close(self) -> None:
        """Delete the unpacked snapshot."""
        if reader := vars(self).get("_reader"):
            reader.close()
        shutil.rmtree(self._directory, ignore_errors=True)

    @cached_property
    def _reader(self) -> EntryReader | None:
        skip = self._outcome.skipped_snapshots.append
        for file in [self._named] if self._named else local_snapshots(self._location, self._salvage.log_index, skip):
            try:
                return self._open(file)
            except CaveauError as error:
                if self._named or not isinstance(error, InvalidRequest):  # such as a full disk
                    raise InvalidRequest(f"{file}: {error}") from error
                skip(f"{file}: {error}")
        return None

    def _open(self, file: Path) -> EntryReader:
        """Unpack a snapshot. Raises InvalidRequest if it is damaged or from another server."""
        shutil.rmtree(self._directory, ignore_errors=True)
        self._directory.mkdir(mode=0o700)
        archive = unpack(file, self._directory)
        reader = EntryReader(archive.state)
        pairs = [(self._salvage.get(key), reader.get(key)) for key in _IDENTIFYING_KEYS]
        matches = [is_same_write(own, other) for own, other in pairs if own and other and any(own[TAG])]
        if matches and not any(matches):
            reader.close()
            raise InvalidRequest("this snapshot was taken from a different server")
        self._outcome.snapshot = f"{file}, taken at {archive.meta.get('time')}"
        self._commits = commits if isinstance(commits := archive.meta.get("commits"), dict) else {}
        self._outcome.snapshot_time = str(archive.meta.get("time"))
        return reader
