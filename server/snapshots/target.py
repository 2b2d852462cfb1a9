"""Destinations for automatic snapshots."""

import contextlib
import errno
import hashlib
import os
import re
import sys
import zlib
from collections.abc import Callable, Collection, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...common.clock import Clock
from ...common.errors import InvalidRequest, StoreError
from ...common.host.files import describe_os_error, replace_durably, sync_path
from ...common.host.paths import is_file, is_mount_point
from ...common.records import record_class
from .disk_calls import call_on_disk, wait_until_writable
from .errors import NameTaken
from .place import Place

if TYPE_CHECKING:
    from .s3 import Bucket


_CHUNK_BYTES = 1 << 20
_TIMESTAMP_PATTERN = r"\d{8}T\d{6}Z"
INCOMPLETE_SUFFIX, LATEST_SUFFIX = ".incomplete.snap", ".latest.snap"


def target_from_options(options: Mapping[str, Any]) -> Target:
    """Create the target from the fields of a schedule. Raises InvalidRequest."""
    if options["storage_type"] == "aws-s3":
        from .s3 import bucket_from_options  # few servers need the AWS client

        return bucket_from_options(options)
    path = Path(options["path_prefix"])
    if not path.is_absolute():
        raise InvalidRequest("path_prefix of a local schedule must be an absolute path")
    mount_point = Path(options["local_mount_point"]) if options.get("local_mount_point") else None
    if mount_point and not path.is_relative_to(mount_point):
        raise InvalidRequest(f"path_prefix must be in local_mount_point ({mount_point}): change or clear that too")
    return LocalDirectory(path, options["local_max_space"], mount_point)


def place_from_options(options: Mapping[str, Any]) -> Place:
    """Return the place of a stored schedule. Unlike its target, that needs no credentials."""
    if options["storage_type"] == "aws-s3":
        from .s3 import bucket_place

        return bucket_place(options)
    return LocalDirectory(Path(options["path_prefix"])).place


def file_name(file_prefix: str, time: float, suffix: str = ".snap") -> str:
    return f"{file_prefix}-{datetime.fromtimestamp(time, UTC):%Y%m%dT%H%M%SZ}{suffix}"


def file_name_pattern(file_prefix: str) -> re.Pattern[str]:
    """Return the pattern of a schedule's file names, with any suffix. Its group ``time`` is in UTC."""
    return re.compile(rf"{re.escape(file_prefix)}-(?P<time>{_TIMESTAMP_PATTERN})(\.incomplete|\.latest)?\.snap")


def is_regular(name: str) -> bool:
    """Return whether a file is a complete snapshot that was taken on schedule or on request."""
    return not name.endswith((LATEST_SUFFIX, INCOMPLETE_SUFFIX))


def time_in_name(name: str) -> float:
    """Return the time in the result of ``file_name``, or 0 if its digits are not a date."""
    try:
        return datetime.fromisoformat(name.rpartition("-")[2].partition(".")[0]).timestamp()
    except ValueError:
        return 0.0


async def is_mounted(mount_point: str) -> bool:
    with contextlib.suppress(OSError):
        return await call_on_disk(mount_point, is_mount_point, Path(mount_point))
    return False


def _mount_point_of(path: Path) -> Path | None:
    """Return the mount point of a directory's file system, or None for the root file system. Raises OSError."""
    path = path.resolve()
    return next(filter(is_mount_point, (path, *path.parents)), None)


def _cluster_id(file: Path) -> str:
    from ...storage.snapshot_file import read_meta

    with contextlib.suppress(OSError):
        if is_file(file):  # a named pipe would block
            return str(read_meta(file).get("cluster_id", ""))
    return ""


def _digest_on_disk(file: Path) -> bytes:
    """Return the SHA-256 of a synced file, as the disk has it and not the page cache. Raises OSError."""
    with file.open("rb") as content:
        if sys.platform != "darwin":
            os.posix_fadvise(content.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return hashlib.file_digest(content, "sha256").digest()


def is_intact_archive(file: Path) -> bool:
    """Return whether a snapshot can be read, and matches the checksum of gzip. This blocks."""
    import gzip

    with contextlib.suppress(OSError, EOFError, zlib.error):
        if is_file(file):
            with gzip.open(file) as content:
                while content.read(_CHUNK_BYTES):  # the checksum is compared at the end
                    pass
                return content.tell() > 0
    return False


@record_class(frozen=True, slots=True)
class LocalDirectory:
    path: Path
    max_bytes: int = 0  # for a new snapshot and the files in ``counted`` together; 0 for no limit
    mount_point: Path | None = None
    counted: tuple[str, ...] = ()

    @property
    def place(self) -> Place:
        return Place(str(self.path))

    def url(self, name: str) -> str:
        return str(self.path / name)

    async def put(self, clock: Clock, name: str, file: Path, *, replace: bool) -> None:
        """Copy ``file`` into the directory atomically and durably, and read it back. Raises StoreError."""
        try:
            await call_on_disk(self.path, self._put, name, file, replace)
        except OSError as error:
            raise StoreError(f"{self.url(name)}: {describe_os_error(error)}") from error

    def _put(self, name: str, file: Path, replace: bool) -> None:
        from ...storage.snapshots.scratch import create_private_file
        from ...storage.sqlite_file.large_files import IncrementalSyncFile

        wait_until_writable(self.path)
        self._create()
        size, digest = file.stat().st_size, hashlib.sha256()
        if self.max_bytes and not name.endswith(LATEST_SUFFIX):  # which must never displace a regular snapshot
            self._check_limit(size)
        partial = self.path / f".{name}.part"
        if replace:
            partial.unlink(missing_ok=True)
        try:
            # Only one server can create this file, so it is also a lock on the name. FAT has no hard links for that.
            descriptor = create_private_file(partial)
        except FileExistsError:
            raise NameTaken(self.url(name)) from None
        try:
            with IncrementalSyncFile(descriptor) as copy, file.open("rb") as source:
                if not replace and os.path.lexists(self.path / name):
                    raise NameTaken(self.url(name))
                copy.expect(size)
                while chunk := source.read(_CHUNK_BYTES):
                    digest.update(chunk)
                    copy.write(chunk)
                copy.sync()
            # The size also reveals that a seal has truncated ``file`` while this thread was waiting for the disk.
            if partial.stat().st_size != size or _digest_on_disk(partial) != digest.digest():
                raise StoreError(
                    f"{self.url(name)}: the disk returns other data than was written, so it may be failing"
                )
            replace_durably(partial, self.path / name)
        finally:
            with contextlib.suppress(OSError):  # already renamed on success
                partial.unlink()

    def _check_limit(self, new_bytes: int) -> None:
        used_bytes = 0
        for name in self.counted:
            with contextlib.suppress(FileNotFoundError):
                used_bytes += (self.path / name).stat().st_size
        if used_bytes + new_bytes > self.max_bytes:
            raise StoreError(
                f"{self.path}: the new snapshot ({new_bytes} bytes) would bring the total size above local_max_space "
                f"({self.max_bytes} bytes)"
            )

    async def is_intact(self, name: str) -> bool:
        """Return whether a stored snapshot can be read, and matches its checksum."""
        return await call_on_disk(self.path, is_intact_archive, self.path / name)

    async def cluster_id(self, clock: Clock, name: str) -> str:
        """Return the ID of the cluster that has taken a snapshot, or "" if the file is missing or unreadable."""
        return await call_on_disk(self.path, _cluster_id, self.path / name)

    async def separate_mount_point(self, data: Path) -> str:
        """Return the mount point of the directory, or "" if the server could not run without that file system."""

        def find() -> str:
            with contextlib.suppress(OSError):
                if (point := _mount_point_of(self.path)) and point != _mount_point_of(data):
                    return str(point)
            return ""

        return await call_on_disk(self.path, find)

    async def check_same_disk(self, mount_point: str, files: Collection[str]) -> None:
        """Raise StoreError if the disk of the earlier snapshots is missing, unless one of ``files`` is here."""
        if await is_mounted(mount_point):
            return
        with contextlib.suppress(OSError):
            if not {*files}.isdisjoint(await call_on_disk(self.path, os.listdir, self.path)):
                return
        raise StoreError(
            f"no disk is mounted at {mount_point}: plug it in, or mount it. If {self.path} is no longer on that disk, "
            'write the schedule with local_mount_point=""'
        )

    def check_mounted(self) -> None:
        """Raise StoreError if the directory's disk is missing. Raises OSError."""
        if self.mount_point and not is_mount_point(self.mount_point):
            raise StoreError(f"no disk is mounted at {self.mount_point}: plug it in, or mount it")

    def _create(self) -> None:
        self.check_mounted()
        try:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            if self.mount_point or error.errno not in (errno.EROFS, errno.EACCES):
                raise
            raise StoreError(
                f"{self.path} is missing: if it is on another disk, mount that disk. It cannot be created: "
                f"{describe_os_error(error)}"
            ) from error

    async def names(self, clock: Clock, prefix: str) -> list[str]:
        return await self._run_pruning_step(os.listdir, self.path)

    async def delete(self, clock: Clock, name: str) -> bool:
        return await self._run_pruning_step(self._delete, self.path / name)

    def _delete(self, file: Path) -> bool:
        wait_until_writable(self.path)
        try:
            file.unlink()  # not gradually, because a copy to another machine or a restore may be reading it
        except FileNotFoundError:
            return False
        # FAT has no journal. After a power cut, the file could return, and share its blocks with a later snapshot.
        with contextlib.suppress(OSError):  # not every file system can sync a directory
            sync_path(self.path)
        return True

    async def _run_pruning_step[T](self, step: Callable[[Path], T], path: Path) -> T:
        """Run a file operation for pruning in a thread, converting OSError to StoreError."""
        try:
            return await call_on_disk(self.path, step, path)
        except OSError as error:
            raise StoreError(f"{self.path}: an old snapshot cannot be removed: {error.strerror}") from error


type Target = LocalDirectory | Bucket
"""A snapshot destination. ``put`` stores a durable copy of a file, ``delete`` removes one, and ``names`` lists them.
All raise StoreError. ``delete`` returns False if the file may be on another disk.
Without ``replace``, ``put`` raises NameTaken if the name exists.
"""
