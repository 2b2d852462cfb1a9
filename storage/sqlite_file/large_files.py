"""Copies SQLite stores, and writes and deletes large files, without stalling other I/O or filling the disk.

Every copy of the data is written through ``IncrementalSyncFile``, so that it fails before the store's own writes do.
"""

import errno
import os
import sqlite3
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Self

from ...common.errors import StoreError
from ...common.host.files import sync_data
from .table import connect

_MAX_UNSYNCED_BYTES = 1 << 20
"""The maximum number of unsynced bytes, because any small fsync must wait for them too. Syncing the last 250 MB of a
file at once took 1 s on a disk that writes 250 MB/s.
"""
TRUNCATE_STEP_BYTES, _TRUNCATE_PAUSE_SECONDS = 2 << 20, 0.01
"""The step size in bytes, and the pause after each step in seconds, for freeing a file's disk space. Freeing a gigabyte
at once delayed other fsyncs by 220 ms (ext4, 300 MB/s). With steps of 8 MiB on three nodes concurrently, the delay was
100 ms.
"""
_MAX_RESERVED_BYTES = 64 << 20


def check_free_space(place: Path | int, size: int, written: int = 0) -> None:
    """Raise OSError unless a copy of ``size`` bytes, of which ``written`` exist, fits on the disk of ``place``.

    A copy must leave as much free as it takes, up to 64 MiB. A fixed margin would exclude every small disk.
    """
    disk = os.statvfs(place)
    free, needed = disk.f_bavail * disk.f_frsize, size - written + min(size, _MAX_RESERVED_BYTES)
    if disk.f_blocks and free < needed:  # some network file systems report no size
        amounts = f"it needs at least {needed / 2**20:,.1f} MiB, and {free / 2**20:,.1f} MiB are free"
        raise OSError(errno.ENOSPC, f"the copy does not fit on the disk: {amounts}")


class IncrementalSyncFile:
    """A file that is synced incrementally while it is written, and is dropped from the page cache.

    Its methods raise OSError, also if ``check_free_space`` does. The caller then deletes the file.
    """

    def __init__(self, descriptor: int) -> None:
        """Take ownership of ``descriptor``, which must refer to a new file."""
        self._descriptor = descriptor
        self._written = self._synced = 0

    def expect(self, size: int) -> None:
        """Check that the file may grow by ``size`` bytes."""
        check_free_space(self._descriptor, self._written + size, self._written)

    def write(self, data: bytes) -> None:
        """Append data, and sync regularly."""
        self.expect(len(data))
        view = memoryview(data)
        while view:
            written = os.write(self._descriptor, view)
            view = view[written:]
            self.record_size(self._written + written)

    def record_size(self, size: int) -> None:
        """Record that the file has grown to ``size`` bytes, and sync it if enough data is unsynced."""
        self._written = size
        if size - self._synced >= _MAX_UNSYNCED_BYTES:
            self.sync()

    def sync(self) -> None:
        """Sync the written data, and drop it from the page cache."""
        sync_data(self._descriptor)
        if sys.platform != "darwin":
            os.posix_fadvise(self._descriptor, self._synced, self._written - self._synced, os.POSIX_FADV_DONTNEED)
        self._synced = self._written

    def close(self) -> None:
        os.close(self._descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


def remove_gradually(path: Path) -> None:
    """Delete a file that no other process has open, freeing its space gradually.

    Deleting a gigabyte at once blocks a file system for most of a second.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    path.unlink()
    truncate_and_close(descriptor)


def truncate_and_close(descriptor: int) -> None:
    """Truncate an unlinked file in small steps, and then close it. This takes seconds per gigabyte."""
    status = os.fstat(descriptor)
    # The file may still have a name: a hard link in a backup, or the target of a deleted symbolic link.
    size = 0 if status.st_nlink else status.st_size
    while size > TRUNCATE_STEP_BYTES:
        size -= TRUNCATE_STEP_BYTES
        os.ftruncate(descriptor, size)
        time.sleep(_TRUNCATE_PAUSE_SECONDS)
    os.close(descriptor)


def copy_database(source: Path, target: Path, should_continue: Callable[[], bool] = lambda: True) -> None:
    """Copy the committed data of the store ``source`` to the empty file ``target``, without a final sync.

    Commits can continue meanwhile. ``should_continue`` is polled during the copy. Raises StoreError if it returns
    False, and sqlite3.Error or OSError if the copy fails.
    """
    with (
        closing(connect(source)) as reader,
        closing(sqlite3.connect(target)) as writer,
        IncrementalSyncFile(os.open(target, os.O_WRONLY | os.O_CLOEXEC)) as file,
    ):
        writer.execute("PRAGMA synchronous = OFF")
        ((size,),) = reader.execute("PRAGMA page_size")
        # In a transaction, all steps see the same state. Without one, each commit would restart the copy.
        reader.execute("BEGIN")
        reader.execute("SELECT 1 FROM sqlite_master").fetchone()
        ((pages,),) = reader.execute("PRAGMA page_count")
        file.expect(pages * size)

        def progress(status: int, remaining: int, total: int) -> None:
            if not should_continue():
                raise StoreError("the store was closed during the operation")
            file.record_size((total - remaining) * size)
            file.expect(remaining * size)  # other writers take space too

        reader.backup(writer, pages=_MAX_UNSYNCED_BYTES // size, progress=progress)
