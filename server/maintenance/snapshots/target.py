"""Destinations for automatic snapshots, and the deletion of old ones."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import re
import shutil
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from ....framework.clock import Clock
from ....framework.errors import InvalidRequest, StoreError
from ....framework.host.files import describe_os_error, replace_durably, sync_path
from ....framework.host.paths import is_file, is_mount_point, list_directory
from ....framework.records import record_class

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


@record_class(frozen=True, slots=True)
class LocalDirectory:
    path: Path
    max_bytes: int = 0  # total size of the snapshots with the same prefix; 0 for no limit
    mount_point: Path | None = None

    def url(self, name: str) -> str:
        return str(self.path / name)

    async def put(self, clock: Clock, name: str, file: Path) -> None:
        """Copy the snapshot ``file`` into the directory as ``name``, in a worker thread. Raises StoreError on
        failure.
        """
        try:
            await asyncio.to_thread(self._put, name, file)
        except OSError as error:
            raise StoreError(f"{self.url(name)}: {describe_os_error(error)}") from error

    def _put(self, name: str, file: Path) -> None:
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
                names = [existing.name for existing in list_directory(self.path, f"{prefix}-*.snap")]
                regular = [name for name in self.of_same_cluster(names, file) if not name.endswith(LATEST_SUFFIX)]
                used_bytes = sum((self.path / name).stat().st_size for name in regular)
            if used_bytes + size > self.max_bytes:
                raise StoreError(
                    f"{self.path}: the new snapshot ({size} bytes) would bring the total size above local_max_space "
                    f"({self.max_bytes} bytes)"
                )
        partial = self.path / f".{name}.part"
        partial.unlink(missing_ok=True)
        try:
            with file.open("rb") as source, IncrementalSyncFile(create_private_file(partial)) as copy:
                copy.expect(size)
                shutil.copyfileobj(source, copy, 1 << 20)
                copy.sync()
            replace_durably(partial, self.path / name)
        finally:
            with contextlib.suppress(OSError):  # already renamed on success
                partial.unlink()

    def of_same_cluster(self, names: list[str], snapshot: Path) -> list[str]:
        """Return those of ``names`` that belong to the cluster that took ``snapshot``. This blocks, and raises OSError.

        A removable disk or a share may also serve other servers. In any other directory, all snapshots count, so that
        a server that is reset regularly does not fill its disk.
        """
        from ....storage.snapshot_file import read_meta

        if not self.mount_point:
            return names
        if (cluster_id := read_meta(snapshot).get("cluster_id")) is None:
            raise OSError(errno.EIO, f"{snapshot.name} cannot be read")
        files = filter(is_file, (self.path / name for name in names))  # a named pipe would block
        return [file.name for file in files if read_meta(file).get("cluster_id") == cluster_id]

    async def prunable(self, names: list[str], newest: str) -> list[str]:
        return await self._run_pruning_step(lambda file: self.of_same_cluster(names, file), self.path / newest)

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
All raise StoreError.
"""


async def prune(destination: Target, clock: Clock, file_prefix: str, retain: int, interval: int, newest: str) -> None:
    """Delete all but the newest ``retain`` snapshots. ``newest`` is the one just taken. Raises StoreError on failure.

    Files whose names were not produced by ``file_name`` are ignored. A snapshot with a later time than ``newest`` was
    taken while the clock was ahead, and counts as older than all others. The newest complete snapshot is always kept.
    A latest snapshot that a restore or a crash has left behind also stays for ``retain`` intervals. Counting alone
    would not protect it, because a restore makes the schedule due immediately.
    """
    names = [*filter(file_name_pattern(file_prefix).fullmatch, await destination.names(clock, f"{file_prefix}-"))]
    if isinstance(destination, LocalDirectory):
        names = await destination.prunable(names, newest)
    names.sort(key=lambda name: (name <= newest, name))
    snapshots = [name for name in names if not name.endswith(LATEST_SUFFIX)]
    if len(snapshots) < retain:
        return
    complete = [name for name in names if not name.endswith(INCOMPLETE_SUFFIX)]
    cutoff = file_name(file_prefix, max(clock.time() - retain * interval, 0))
    for name in names[: names.index(snapshots[-retain])]:
        if name not in complete[-1:] and not (name.endswith(LATEST_SUFFIX) and cutoff < name < newest):
            await destination.delete(clock, name)
