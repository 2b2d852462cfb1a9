"""Files that hold keys and tokens, or that people write, and files that survive a power failure."""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import sys
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path
from threading import get_native_id

if sys.platform == "darwin":
    import fcntl


def decoded(raw: bytes) -> str:
    """The text of a file that a person saved: UTF-8, or UTF-16 with a byte order mark, as on Windows. The result has no
    byte order mark. Raises UnicodeDecodeError."""
    return raw.decode("utf-16" if raw.startswith((BOM_UTF16_LE, BOM_UTF16_BE)) else "utf-8-sig")


def write_private(path: Path, content: bytes, mode: int = 0o600, user: int = -1, group: int = -1) -> None:
    """Write a file whole or not at all. By default, only its owner can read it, and that is this process. Raises
    OSError."""
    fresh = path.with_name(f"{path.name}.{get_native_id()}.new")  # no other thread has this id
    try:
        fresh.unlink(missing_ok=True)  # left by a killed process: in a container, ids are often the same again
        handle = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(handle, "wb") as file:
            file.write(content)
            file.flush()
            if sys.platform != "win32":
                if (user, group) != (-1, -1):
                    os.fchown(file.fileno(), user, group)
                if mode != 0o600:
                    os.fchmod(file.fileno(), mode)
            sync(file.fileno())
        fresh.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            fresh.unlink()
        raise


def obstacle(file: Path, *, creates_folders: bool = False) -> str:
    """Why this user cannot write ``file``. Empty if it is possible."""
    try:
        if file.is_dir():
            return os.strerror(errno.EISDIR)
        place = file if file.exists() else file.parent
        while creates_folders and not place.exists():
            place = place.parent
        if place != file and not stat.S_ISDIR(place.stat().st_mode):
            return os.strerror(errno.ENOTDIR)
    except OSError as error:
        return str(error.strerror)
    needed = os.W_OK if place == file else os.W_OK | os.X_OK
    return "" if os.access(place, needed) else os.strerror(errno.EACCES)


def problem(error: OSError) -> str:
    """The reason of an error, with what to change if it comes from the settings of a service of systemd."""
    reason = error.strerror or str(error) or type(error).__name__
    if error.errno == errno.EROFS and "INVOCATION_ID" in os.environ:  # of systemd
        reason += ", or the service may not write there: allow it with ReadWritePaths= (systemctl edit)"
    return reason


def sync(descriptor: int) -> None:
    """Wait until the disk has a file or a directory, and all that is known about it. Raises OSError."""
    if sys.platform == "darwin":  # where fsync may leave data in the memory of the disk
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno != errno.ENOTSUP:  # some file systems of networks
                raise
        else:
            return
    os.fsync(descriptor)


def sync_path(path: Path) -> None:
    """The same by name. A new file survives only if its directory is synced too."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


def sync_data(descriptor: int) -> None:
    """Wait until the disk has the data of a file, and what is needed to read it. On Linux, this takes less time than
    ``sync``. Raises OSError."""
    if hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        sync(descriptor)
