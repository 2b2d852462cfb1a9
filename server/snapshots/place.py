"""Where snapshots are stored, and the one comparison that tells whether two destinations are the same."""

import asyncio
import os
from collections.abc import Callable, Hashable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from .disk_calls import call_on_disk

LOOKUP_TIMEOUT_SECONDS = 2.0  # a disk that hangs must not hold up the schedules of other disks


class Place(NamedTuple):
    """A directory, or a folder in a bucket, as a schedule spells it."""

    directory: str
    """An absolute path or an ``s3://`` URL."""
    endpoint: str = ""
    """The service that has the bucket. It is empty for a directory, and in the ledgers of release 0.10.0."""

    @classmethod
    def of_file(cls, url: str, endpoint: str) -> Place:
        return cls(url and (url.rpartition("/")[0] or "/"), endpoint)

    @property
    def is_local(self) -> bool:
        return self.directory.startswith("/")

    async def is_same(self, other: Place) -> bool | None:
        """Return whether both places have the same files, or None if a disk does not respond."""
        if self == other:
            return True
        if not (self.is_local and other.is_local):
            has_same_endpoint = self.endpoint == other.endpoint or not (self.endpoint and other.endpoint)
            return self.directory == other.directory and has_same_endpoint
        identities = await asyncio.gather(self.identity(), other.identity())
        return None if None in identities else identities[0] == identities[1]

    async def identity(self) -> Hashable | None:
        """Return a value that all spellings share at this moment, or None if the disk does not respond."""
        return await self._look_up(_identity) if self.is_local else self

    async def is_below(self, directory: str) -> bool:
        return self.is_local and bool(await self._look_up(lambda path: path.is_relative_to(directory)))

    async def _look_up[T](self, function: Callable[[Path], T]) -> T | None:
        """Call ``function`` with the resolved path. This has its own queue, so it does not wait for a copy."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LOOKUP_TIMEOUT_SECONDS):
                return await call_on_disk(self, lambda: function(Path(os.path.realpath(self.directory))))
        return None


def _identity(path: Path) -> Hashable | None:
    """The inode also recognizes a bind mount. A missing directory is identified by its nearest existing parent."""
    for parent in (path, *path.parents):
        try:
            status = parent.stat()
        except FileNotFoundError, NotADirectoryError, PermissionError:
            continue
        except OSError:
            break
        return status.st_dev, status.st_ino, path.relative_to(parent)
    return None
