"""File helpers: durable replacement and syncing to disk."""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from threading import get_native_id

from .paths import exists, is_directory

if sys.platform == "darwin":
    import fcntl

UNREADABLE_ERRNOS = (errno.EIO, errno.EBADMSG)
"""The errors for a block that the disk cannot read. ext4 and XFS return the second one for a wrong checksum."""
_CANNOT_SYNC_ERRNOS = (errno.EACCES, errno.EPERM, errno.ENOENT, errno.EINVAL, errno.ENOTSUP, errno.EBADF)
"""Not failures of the disk: the path is write-only, its reader has already removed it, or the system cannot sync it."""
_TMPFS_DIRECTORY = "/dev/shm"  # noqa: S108 - a file system in memory; the files are in a private folder


def write_private(
    path: Path | str, content: bytes | Iterator[bytes], mode: int = 0o600, user: int = -1, group: int = -1
) -> None:
    """Write a file atomically and durably. By default, only this process's user can read it. Raises OSError."""
    temp_path = Path(f"{path}.{get_native_id()}.new")  # no other thread has this id
    try:
        temp_path.unlink(missing_ok=True)  # left by a killed process; IDs often repeat in containers
        handle = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(handle, "wb") as file:
            file.writelines(content if isinstance(content, Iterator) else [content])
            file.flush()
            if sys.platform != "win32":
                if (user, group) != (-1, -1):
                    os.fchown(file.fileno(), user, group)
                if mode != 0o600:
                    os.fchmod(file.fileno(), mode)
            sync(file.fileno())
        replace_durably(temp_path, path)
    except BaseException:
        with contextlib.suppress(OSError):
            temp_path.unlink()
        raise


def replace_durably(source: Path | str, destination: Path | str) -> None:
    """Rename a file or directory whose content is already synced, so that it survives a power cut. Raises OSError."""
    Path(source).replace(destination)
    # FAT keeps a file's size and location in its directory entry. Linux creates the new entry empty, and fills it in
    # only when the file itself is synced again.
    for path in (Path(destination), Path(destination).parent):
        try:
            sync_path(path)
        except OSError as error:
            if error.errno not in _CANNOT_SYNC_ERRNOS:
                raise


def unwritable_reason(file: Path, *, creates_directories: bool = False) -> str:
    """Return why this user cannot write ``file``, or an empty string if it is writable."""
    try:
        if is_directory(file):
            return os.strerror(errno.EISDIR)
        target = file if exists(file) else file.parent
        while creates_directories and not exists(target):
            target = target.parent
        if target != file and not stat.S_ISDIR(target.stat().st_mode):
            return os.strerror(errno.ENOTDIR)
    except OSError as error:
        return str(error.strerror)
    needed = os.W_OK if target == file else os.W_OK | os.X_OK
    return "" if os.access(target, needed) else os.strerror(errno.EACCES)


def describe_os_error(error: OSError) -> str:
    """Describe an OSError, with a hint if the sandbox of a systemd service may have caused it."""
    reason = error.strerror or str(error) or type(error).__name__
    if error.errno == errno.EROFS and "INVOCATION_ID" in os.environ:  # set by systemd
        reason += ", or the service may not write there: allow it with ReadWritePaths= (systemctl edit)"
    return reason


def sync(descriptor: int) -> None:
    """Flush a file or directory to disk, including its metadata. Raises OSError on failure."""
    if sys.platform == "darwin":  # where fsync may leave data in the drive's cache
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno != errno.ENOTSUP:  # some network file systems
                raise
        else:
            return
    os.fsync(descriptor)


def sync_path(path: Path) -> None:
    """Like ``sync``, but by path. A new file is durable only if its directory is synced too."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


def sync_data(descriptor: int) -> None:
    """Flush a file's data to disk, with only the metadata needed to read it. On Linux, this is faster than ``sync``.

    Raises OSError on failure.
    """
    if hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        sync(descriptor)


def make_secret_directory() -> Path:
    """Create a temporary directory that only this user can enter, in memory if possible. The caller deletes it."""
    import tempfile

    in_memory = os.access(_TMPFS_DIRECTORY, os.W_OK)
    return Path(tempfile.mkdtemp(prefix="caveau-", dir=_TMPFS_DIRECTORY if in_memory else None))
