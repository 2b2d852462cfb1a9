"""Lists and reads the snapshots that a schedule has stored at its target.

Only names that the schedule itself generates are ever opened, so a caller cannot use a restore to read other files.
"""

import asyncio
import os
import stat
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from datetime import datetime
from pathlib import Path
from typing import IO, Final

from ...common.clock import Clock
from ...common.errors import NotFound, StoreError
from ...common.host.files import describe_os_error
from ...common.records import record_class
from .disk_calls import call_on_disk
from .records import Schedule
from .target import INCOMPLETE_SUFFIX, LocalDirectory, file_name_pattern

_CHUNK_BYTES: Final = 1 << 20
_LIST_TIMEOUT_SECONDS: Final = 30.0  # a NAS may have to spin up its disks


@record_class(frozen=True, slots=True)
class StoredSnapshot:
    """What the name of a snapshot file says about it. ``time`` is in seconds since the epoch."""

    file: str
    time: float
    incomplete: bool


async def list_snapshots(schedule: Schedule, clock: Clock) -> list[StoredSnapshot]:
    """Return the snapshots of a schedule, newest first. Raises StoreError, or InvalidRequest for an invalid target."""
    target = schedule.target()
    try:
        async with asyncio.timeout(_LIST_TIMEOUT_SECONDS):
            if isinstance(target, LocalDirectory):
                names = await call_on_disk(_readers_of(target.path), _regular_files, target)
            else:
                names = await target.names(clock, f"{schedule.file_prefix}-")
    except TimeoutError:
        raise StoreError(f"{target.url('')} does not respond") from None
    snapshots = [snapshot for name in names if (snapshot := _parse_name(schedule, name))]
    return sorted(snapshots, key=lambda snapshot: snapshot.time, reverse=True)


async def read_snapshot(schedule: Schedule, clock: Clock, name: str) -> AsyncGenerator[bytes]:
    """Yield a snapshot of a schedule in chunks. Raises NotFound unless ``list_snapshots`` has it, and StoreError."""
    if not any(snapshot.file == name for snapshot in await list_snapshots(schedule, clock)):
        raise NotFound(f"the schedule {schedule.name} has no snapshot named {name[:128]!r}")
    target = schedule.target()
    chunks = read_file(target.path / name) if isinstance(target, LocalDirectory) else target.get(clock, name)
    async with aclosing(chunks):
        async for chunk in chunks:
            yield chunk


def _parse_name(schedule: Schedule, name: str) -> StoredSnapshot | None:
    """Return the snapshot that a file name describes, or None if the schedule does not generate such names."""
    if match := file_name_pattern(schedule.file_prefix).fullmatch(name):
        with suppress(ValueError):  # the digits are not a date
            time = datetime.fromisoformat(match["time"]).timestamp()
            return StoredSnapshot(name, time, incomplete=name.endswith(INCOMPLETE_SUFFIX))
    return None


def _readers_of(directory: Path) -> tuple[str, Path]:
    """Return the queue for requests, which must not wait for the schedule's own writes."""
    return "requests", directory


def _regular_files(directory: LocalDirectory) -> list[str]:
    """Return the names of the files in a directory, without symbolic links. Raises StoreError."""
    try:
        directory.check_mounted()
        with os.scandir(directory.path) as entries:
            return [entry.name for entry in entries if entry.is_file(follow_symlinks=False)]
    except OSError as error:
        raise StoreError(f"{directory.path}: {describe_os_error(error)}") from error


async def read_file(path: Path) -> AsyncGenerator[bytes]:
    """Yield the content of a regular file in chunks. Raises StoreError."""
    queue = _readers_of(path.parent)
    try:
        with await call_on_disk(queue, _open_regular_file, path) as file:
            while chunk := await call_on_disk(queue, file.read, _CHUNK_BYTES):
                yield chunk
    except OSError as error:
        raise StoreError(f"{path}: {describe_os_error(error)}") from error


def _open_regular_file(path: Path) -> IO[bytes]:
    """Open a file for reading. Raises OSError, or StoreError if it is not a regular file."""
    # Others may be able to write to the directory, and can replace the file after it was listed. These flags keep a
    # symbolic link from leading elsewhere, and a named pipe from blocking the thread forever.
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise StoreError(f"{path} is not a regular file")
    return os.fdopen(descriptor, "rb", buffering=0)  # closing a buffer would wait for a read that hangs
