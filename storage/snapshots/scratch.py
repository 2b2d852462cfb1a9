"""Scratch space next to a store, for temporary files that are deleted after use."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from secrets import token_hex
from threading import Lock

from ...framework.errors import RequestTooLarge, StoreError
from ..large_files import remove_gradually

RESERVED_BYTES = 64 << 20
"""Number of bytes on the disk that are reserved for the store."""


class Scratch:
    """Creates private temporary directories below ``root``. Leftovers from a crash are deleted on first use."""

    def __init__(self, root: Path) -> None:
        """Use ``root``, which no process other than the store's may use."""
        self._root = root
        self._cleared = False
        self._clearing = Lock()

    @asynccontextmanager
    async def directory(self) -> AsyncIterator[Path]:
        """Create a directory that exists for the duration of the block. Raises StoreError for an OSError."""
        directory = self._root / token_hex(8)
        creating = asyncio.ensure_future(asyncio.to_thread(self._create_directory, directory))
        try:
            await asyncio.shield(creating)
            yield directory
        except OSError as error:
            raise StoreError(f"{self._root}: {error.strerror}") from error
        finally:
            await asyncio.wait([creating])  # the thread continues if this is cancelled
            await asyncio.to_thread(_remove_directory, directory)

    def _create_directory(self, directory: Path) -> None:
        """Create a directory, after removing leftovers if this is the first use."""
        with self._clearing:
            if not self._cleared:
                shutil.rmtree(self._root, ignore_errors=True)
                self._cleared = True
        directory.mkdir(mode=0o700, parents=True)


def _remove_directory(directory: Path) -> None:
    """Delete a directory, freeing the space of its files gradually."""
    with suppress(OSError):
        for path in directory.iterdir():
            remove_gradually(path)
    shutil.rmtree(directory, ignore_errors=True)


def check_free_space(directory: Path, size: int) -> None:
    """Raise RequestTooLarge if the disk has no space for another ``size`` bytes."""
    free = shutil.disk_usage(directory).free
    if size + RESERVED_BYTES > free:
        raise RequestTooLarge(f"the snapshot does not fit on the disk of {directory}: {free >> 20} MiB are free")


def create_private_file(path: Path) -> int:
    """Create a file that only its owner can read, whatever the umask. Returns its descriptor. Raises OSError."""
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
