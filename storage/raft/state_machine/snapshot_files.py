"""The temporary files of the snapshots that a node sends and receives with InstallSnapshot."""

import os
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from ...sqlite_file.large_files import IncrementalSyncFile, remove_gradually
from ...sqlite_file.table import connect
from ..interface import Configuration
from ..log import commands
from . import state_file
from .state_file import POSITION

OpenSnapshots = set["FileSnapshotSource | FileSnapshotSink"]
Install = Callable[[Path, int, int, Configuration], None]


class FileSnapshotSource:
    """A ``SnapshotSource`` in a temporary file."""

    def __init__(self, open_snapshots: OpenSnapshots, path: Path) -> None:
        with closing(connect(path)) as state:
            ((position, configuration, index),) = state.execute("SELECT position, members, members_index FROM about")
        self.index, self.term = POSITION.unpack(position)
        self.configuration = commands.decode_configuration(configuration, index)
        self._path = path
        self._file = path.open("rb")
        self.size_bytes = path.stat().st_size
        self._open_snapshots = open_snapshots
        self._open_snapshots.add(self)

    def read(self, offset: int, size: int) -> bytes:
        return os.pread(self._file.fileno(), size, offset)

    def close(self) -> None:
        """Close and delete the file."""
        self._file.close()
        with suppress(OSError):
            remove_gradually(self._path)
        remove_copy(self._path)
        self._open_snapshots.discard(self)


class FileSnapshotSink:
    """A ``SnapshotSink`` in a temporary file, which the first ``write`` creates."""

    def __init__(self, open_snapshots: OpenSnapshots, install: Install, path: Path, size_bytes: int) -> None:
        self._open_snapshots, self._install = open_snapshots, install
        self._path, self._size_bytes = path, size_bytes
        self._file: IncrementalSyncFile | None = None

    def write(self, data: bytes) -> None:
        """Append a chunk to the file."""
        if self._file is None:
            state_file.remove(self._path)
            state_file.create_empty(self._path)
            self._file = IncrementalSyncFile(os.open(self._path, os.O_WRONLY | os.O_CLOEXEC))
            self._open_snapshots.add(self)
            self._file.expect(self._size_bytes)
        self._file.write(data)

    def install(self, index: int, term: int, configuration: Configuration) -> None:
        """Close the file, and make it the state machine's next generation."""
        self._close_file()
        self._install(self._path, index, term, configuration)

    def close(self) -> None:
        """Close and delete the file."""
        self._close_file()
        remove_copy(self._path)

    def _close_file(self) -> None:
        file, self._file = self._file, None
        self._open_snapshots.discard(self)
        if file is not None:
            file.close()


def remove_copy(path: Path) -> None:
    """Delete a temporary copy. An error must not stop the node, and the next start deletes what is left."""
    with suppress(OSError):
        state_file.remove(path)
