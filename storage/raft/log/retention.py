"""Retains compacted segments back to the last verified snapshot. Together, the two are an exact copy of the data.

A retained segment has another suffix, so that a starting node does not read it.
"""

import json
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ....common.host.files import write_private
from ....common.host.paths import exists, list_directory
from ...sqlite_file.table import OWN_RAFT_SNAPSHOT_PREFIX

RETAINED_SUFFIX, BASE_FILE_NAME = ".retained", "log-base"
RETAINED_PATTERN = "[0-9a-f]" * 16 + RETAINED_SUFFIX
MAX_RETAINED_BYTES = 256 << 20
_MIN_FREE_BYTES, _MIN_FREE_STATE_COPIES = 256 << 20, 4
"""The space that is left for snapshots and restores, which matter more than the retained log."""


class Base(NamedTuple):
    """A verified snapshot. The checksum of its last entry, which is in ``segment``, ties it to one log."""

    file: str
    sha256: str
    last_index: int
    entry_checksum: int
    segment: int

    @classmethod
    def load(cls, directory: Path) -> Base | None:
        with suppress(OSError, ValueError):
            match json.loads((directory / BASE_FILE_NAME).read_bytes()):
                case [str(file), str(sha256), int(index), int(checksum), int(segment)] if "\0" not in file:
                    relative = "/".join(Path(file).parts[-2:])
                    if relative.startswith(OWN_RAFT_SNAPSHOT_PREFIX):  # the directory may have been moved
                        file = str(directory.absolute() / relative)
                    return cls(file, sha256, index, checksum, segment)
        return None


class Retention:
    """The retained segments of one node. The methods block, and raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.base: Base | None = None
        self._retained_bytes = 0  # when the limit was last enforced
        self.awaited_snapshots = 0
        """How many snapshots are being taken that will need the segments from now on."""
        self.is_needed: Callable[[], bool] = lambda: False
        """Whether the node is damaged. It may be waiting for free space in which to heal."""

    def take(self, name: str) -> bool:
        """Retain a compacted segment if it is needed, and return whether the log is rid of it."""
        segment = self._directory / name
        if exists(segment) and (self.awaited_snapshots or (self.base and int(segment.stem, 16) >= self.base.segment)):
            segment.rename(segment.with_suffix(RETAINED_SUFFIX))
            self.enforce_limit()
        return not exists(segment)

    def enforce_limit(self) -> None:
        """Give up the copy if it takes too much space. A part of the log would be of no use."""
        is_affordable = self.is_needed() or not self.is_space_scarce()
        is_used = self.base or self.awaited_snapshots
        self._retained_bytes = self._size(RETAINED_PATTERN)
        if self._retained_bytes > (MAX_RETAINED_BYTES if is_affordable and is_used else 0):
            self.set_base(None)

    def is_space_scarce(self) -> bool:
        """Return whether the disk has no space to spare for a copy."""
        needed_bytes = _MIN_FREE_BYTES + _MIN_FREE_STATE_COPIES * self._size("state-*.sqlite3")
        return shutil.disk_usage(self._directory).free < needed_bytes

    @property
    def is_long(self) -> bool:
        """Whether the log has used up half of its limit, so that it is time for a new snapshot. This does not block."""
        return self._retained_bytes > MAX_RETAINED_BYTES // 2

    def _size(self, pattern: str) -> int:
        return sum(file.stat().st_size for file in list_directory(self._directory, pattern))

    def set_base(self, base: Base | None) -> None:
        """Record the snapshot from which the log is retained, and delete the segments that it does not need."""
        if base is None:
            (self._directory / BASE_FILE_NAME).unlink(missing_ok=True)
        else:
            write_private(self._directory / BASE_FILE_NAME, json.dumps(base).encode())
        self.base, self._retained_bytes = base, 0
        for segment in list_directory(self._directory, RETAINED_PATTERN):
            if base is None or int(segment.stem, 16) < base.segment:
                segment.unlink(missing_ok=True)
