"""Destinations for automatic snapshots."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import re
import shutil
from collections.abc import Callable, Collection, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from ....framework.clock import Clock
from ....framework.errors import InvalidRequest, StoreError
from ....framework.host.files import describe_os_error, replace_durably, sync_path
from ....framework.host.paths import is_file, is_mount_point, list_directory
from ....framework.records import record_class
from .errors import NameTaken

if TYPE_CHECKING:
    from .s3 import Bucket

T = TypeVar("T")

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


def file_name(file_prefix: str, time: float, suffix: str = ".snap") -> str:
    return f"{file_prefix}-{datetime.fromtimestamp(time, UTC):%Y%m%dT%H%M%SZ}{suffix}"


def file_name_pattern(file_prefix: str) -> re.Pattern[str]:
    """Return the pattern of a schedule's file names, with any suffix. Its group ``time`` is in UTC."""
    return re.compile(rf"{re.escape(file_prefix)}-(?P<time>{_TIMESTAMP_PATTERN})(\.incomplete|\.latest)?\.snap")


def time_in_name(name: str) -> float:
    """Return the time in the result of ``file_name``, or 0 if its digits are not a date."""
    try:
        return datetime.fromisoformat(name.rpartition("-")[2].partition(".")[0]).timestamp()
    except ValueError:
        return 0.0


async def is_mounted(mount_point: str) -> bool:
    with contextlib.suppress(OSError):
        return await asyncio.to_thread(is_mount_point, Path(mount_point))
    return False


def _mount_point_of(path: Path) -> Path | None:
    """Return the mount point of a directory's file system, or None for the root file system. Raises OSError."""
    path = path.resolve()
    return next(filter(is_mount_point, (path, *path.parents)), None)


def _cluster_id(file: Path) -> str:
    from ....storage.snapshot_file import read_meta

    with contextlib.suppress(OSError):
        if is_file(file):  # a named pipe would block
            return str(read_meta(file).get("cluster_id", ""))
    return ""


@record_class(frozen=True, slots=True)
class LocalDirectory:
    path: Path
    max_bytes: int = 0  # total size of this cluster's snapshots with the same prefix; 0 for no limit
    mount_point: Path | None = None

    def url(self, name: str) -> str:
        return str(self.path / name)

    async def put(self, clock: Clock, name: str, file: Path, *, replace: bool) -> None:
        """Copy the snapshot ``file`` into the directory as ``name``, in a worker thread. Raises StoreError on
        failure.
        """
        try:
            await asyncio.to_thread(self._put, name, file, replace)
        except OSError as error:
            raise StoreError(f"{self.url(name)}: {describe_os_error(error)}") from error

    def _put(self, name: str, file: Path, replace: bool) -> None:
        """Copy ``file`` into the directory atomically and durably. Raises StoreError if it would exceed the size
        limit.
        """
        from ....storage.large_files import IncrementalSyncFile
        from ....storage.snapshots.scratch import create_private_file

        self._create()
        size = file.stat().st_size
        if self.max_bytes and not name.endswith(LATEST_SUFFIX):  # which must never displace a regular snapshot
            prefix, used_bytes = name.rpartition("-")[0], 0
            with contextlib.suppress(PermissionError):  # store the snapshot anyway; pruning reports the error
                files, cluster_id = list_directory(self.path, f"{prefix}-*Z.snap"), _cluster_id(file)
                files += list_directory(self.path, f"{prefix}-*{INCOMPLETE_SUFFIX}")
                used_bytes = sum(stored.stat().st_size for stored in files if _cluster_id(stored) == cluster_id)
            if used_bytes + size > self.max_bytes:
                raise StoreError(
                    f"{self.path}: the new snapshot ({size} bytes) would bring the total size above local_max_space "
                    f"({self.max_bytes} bytes)"
                )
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
                shutil.copyfileobj(source, copy, 1 << 20)
                copy.sync()
            replace_durably(partial, self.path / name)
        finally:
            with contextlib.suppress(OSError):  # already renamed on success
                partial.unlink()

    async def cluster_id(self, clock: Clock, name: str) -> str:
        """Return the ID of the cluster that has taken a snapshot, or "" if the file is missing or unreadable."""
        return await asyncio.to_thread(_cluster_id, self.path / name)

    async def separate_mount_point(self, data: Path) -> str:
        """Return the mount point of the directory, or "" if the server could not run without that file system."""

        def find() -> str:
            with contextlib.suppress(OSError):
                if (point := _mount_point_of(self.path)) and point != _mount_point_of(data):
                    return str(point)
            return ""

        return await asyncio.to_thread(find)

    async def check_same_disk(self, mount_point: str, files: Collection[str]) -> None:
        """Raise StoreError if the disk of the earlier snapshots is missing, unless the owner has moved them here."""
        if await is_mounted(mount_point):
            return
        with contextlib.suppress(OSError):
            if not {*files}.isdisjoint(await asyncio.to_thread(os.listdir, self.path)):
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

    async def delete(self, clock: Clock, name: str) -> None:
        # Not gradually, because a copy to another machine or a restore may be reading it.
        await self._run_pruning_step(lambda file: file.unlink(missing_ok=True), self.path / name)
        # FAT has no journal. After a power cut, the file could return, and share its blocks with a later snapshot.
        with contextlib.suppress(OSError):  # not every file system can sync a directory
            await asyncio.to_thread(sync_path, self.path)

    async def _run_pruning_step(self, step: Callable[[Path], T], path: Path) -> T:
        """Run a file operation for pruning in a thread, converting OSError to StoreError."""
        try:
            return await asyncio.to_thread(step, path)
        except OSError as error:
            raise StoreError(f"{self.path}: an old snapshot cannot be removed: {error.strerror}") from error


Target: TypeAlias = "LocalDirectory | Bucket"
"""A snapshot destination. ``put`` stores a durable copy of a file, ``delete`` removes one, and ``names`` lists them.
All raise StoreError. Without ``replace``, ``put`` raises NameTaken if the name exists.
"""
