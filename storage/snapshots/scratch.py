"""Space for the temporary files of snapshots, which are deleted after use."""

import asyncio
import os
import shutil
import sqlite3
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from secrets import token_hex
from threading import Lock

from ...common.errors import RequestTooLarge, StoreError
from ...common.host.paths import list_directory
from ...framework.concurrency.tasks import shield
from ..raft.log.disk import is_disk_full
from ..sqlite_file.large_files import check_free_space, remove_gradually

_NAME_BYTES = 8
_UNPACKED_SIZE_FACTOR = 2
"""An estimate: the keys are compressed in a snapshot, and SQLite does not fill its pages."""


class Scratch:
    """Creates private temporary directories below ``root``."""

    def __init__(self, root: Path, *, removes_root: bool = False) -> None:
        """Use ``root``, which no other server may use.

        ``removes_root`` deletes it whenever it is empty. In ``/tmp``, another user could then take its name.
        """
        self._root, self._removes_root = root, removes_root
        self._cleared = False
        self._clearing = Lock()

    @asynccontextmanager
    async def directory(self) -> AsyncIterator[Path]:
        """Create a directory that exists for the duration of the block. Raises StoreError for an OSError."""
        directory = self._root / token_hex(_NAME_BYTES)
        creating = asyncio.ensure_future(asyncio.to_thread(self._create_directory, directory))
        try:
            await shield(creating)
            yield directory
        except OSError as error:
            raise StoreError(f"{self._root}: {error.strerror}") from error
        finally:
            await asyncio.wait([creating])  # the thread continues if this is cancelled
            await asyncio.to_thread(self._remove_directory, directory)

    def delete_leftovers(self) -> None:
        """Delete the directories of earlier processes, unless that has been done. This blocks."""
        with self._clearing:
            if not self._cleared:
                for leftover in list_directory(self._root, "[0-9a-f]" * 2 * _NAME_BYTES):
                    shutil.rmtree(leftover, ignore_errors=True)
                self._cleared = True
        self._remove_empty_root()

    def _create_directory(self, directory: Path) -> None:
        self.delete_leftovers()  # afterwards, they could not be told from the directories in use
        with self._clearing:
            directory.mkdir(mode=0o700, parents=True)

    def _remove_directory(self, directory: Path) -> None:
        """Delete a directory, freeing the space of its files gradually."""
        with suppress(OSError):
            for path in directory.iterdir():
                remove_gradually(path)
        shutil.rmtree(directory, ignore_errors=True)
        self._remove_empty_root()

    def _remove_empty_root(self) -> None:
        if self._removes_root:
            with self._clearing, suppress(OSError):
                self._root.rmdir()


def temporary_directory(source: Path) -> tempfile.TemporaryDirectory[str]:
    """Create a private directory for an unpacked copy of the file ``source``. Raises OSError.

    It is in the system's temporary directory if the copy fits there, which in a container it may not. Otherwise it is
    next to ``source``, if that directory is writable.
    """
    try:
        check_free_space(Path(tempfile.gettempdir()), _UNPACKED_SIZE_FACTOR * source.stat().st_size)
    except OSError:
        with suppress(OSError):
            return tempfile.TemporaryDirectory(prefix=".caveau-snapshot-", dir=source.resolve(strict=True).parent)
    return tempfile.TemporaryDirectory(prefix="caveau-snapshot-")


@contextmanager
def rejecting_if_full(directory: Path) -> Iterator[None]:
    """Raise RequestTooLarge if a write to ``directory`` in the block fails for lack of space."""
    try:
        yield
    except (OSError, sqlite3.Error) as error:
        if not is_disk_full(error):
            raise
        raise RequestTooLarge(f"{directory}: {getattr(error, 'strerror', error)}") from None


def create_private_file(path: Path) -> int:
    """Create a file that only its owner can read, whatever the umask. Returns its descriptor. Raises OSError."""
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
