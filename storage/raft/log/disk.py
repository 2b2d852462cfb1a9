"""The file operations of the write-ahead log, behind an interface so that tests can simulate a power failure between
any two of them."""

import errno
import fcntl
import os
import sqlite3
from pathlib import Path
from typing import Protocol

from ....common.errors import StoreError
from ....common.host.files import sync, sync_data

_ZEROS = bytes(1 << 20)
_DISK_FULL_ERRNOS = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EROFS}
_DISK_FULL_SQLITE_CODES = {
    sqlite3.SQLITE_FULL, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_IOERR_WRITE, sqlite3.SQLITE_IOERR_SHMSIZE,
}  # fmt: skip
_SHORTAGE_ERRNOS = {errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS}
# SQLite does not tell why it cannot open a file. Whatever the reason is, it has not changed that file.
_SHORTAGE_SQLITE_CODES = {
    sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_NOMEM, sqlite3.SQLITE_IOERR_NOMEM, sqlite3.SQLITE_IOERR_SHMOPEN,
    sqlite3.SQLITE_IOERR_SHMMAP,
}  # fmt: skip


def _system_codes(error: BaseException | None) -> tuple[int | None, int]:
    """Return the errno and the SQLite code of the first system error among an error and its causes."""
    while error is not None and not isinstance(error, OSError | sqlite3.Error):
        error = error.__cause__
    return getattr(error, "errno", None), getattr(error, "sqlite_errorcode", 0)


def is_disk_full(error: BaseException) -> bool:
    """Return whether an error, or its cause, means that the disk is full or read-only. That can be temporary and leaves
    the data intact."""
    number, code = _system_codes(error)
    return number in _DISK_FULL_ERRNOS or code in _DISK_FULL_SQLITE_CODES or code & 0xFF == sqlite3.SQLITE_READONLY


def is_read_only(error: BaseException) -> bool:
    """Return whether an error, or its cause, means that the file system is read-only."""
    return _system_codes(error)[0] == errno.EROFS


def is_shortage(error: BaseException) -> bool:
    """Return whether an error, or its cause, means that the process is out of file descriptors or memory. That can be
    temporary and leaves the data intact."""
    number, code = _system_codes(error)
    return number in _SHORTAGE_ERRNOS or code in _SHORTAGE_SQLITE_CODES


class File(Protocol):
    """A file of fixed size. Everything written before the last ``sync`` is durable."""

    @property
    def size(self) -> int: ...

    def write(self, data: bytes, offset: int) -> None: ...

    def sync(self) -> None: ...

    def close(self) -> None: ...


class Disk(Protocol):
    """A directory. Created, renamed and removed names are durable after ``sync``. All methods may raise OSError."""

    def names(self) -> list[str]: ...

    def read(self, name: str) -> bytes: ...

    def open(self, name: str) -> File: ...

    def create(self, name: str, size: int) -> File:
        """Create a file filled with zeros. They are really written, so that later syncs need not update its extents."""
        ...

    def rename(self, old: str, new: str) -> None: ...

    def remove(self, name: str) -> None: ...

    def sync(self) -> None: ...

    def close(self) -> None: ...


class OsFile:
    """A ``File`` in the file system."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.size = os.fstat(descriptor).st_size

    def write(self, data: bytes, offset: int) -> None:
        """Write all of ``data`` at ``offset``, continuing after partial writes. This does not sync the file."""
        view = memoryview(data)
        while view:
            written = os.pwrite(self._descriptor, view, offset)
            view = view[written:]
            offset += written

    def sync(self) -> None:
        sync_data(self._descriptor)

    def close(self) -> None:
        os.close(self._descriptor)


class Directory:
    """A ``Disk`` in the file system, created if necessary and locked exclusively while it is open."""

    def __init__(self, path: Path) -> None:
        """Raises StoreError if another process is using it, and OSError."""
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._path = path
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._descriptor)
            raise StoreError(f"{path} is in use by another process: stop that process first") from None

    def names(self) -> list[str]:
        return os.listdir(self._path)

    def read(self, name: str) -> bytes:
        return (self._path / name).read_bytes()

    def open(self, name: str) -> OsFile:
        return OsFile(os.open(name, os.O_RDWR | os.O_CLOEXEC, dir_fd=self._descriptor))

    def create(self, name: str, size: int) -> OsFile:
        """Create and sync a file of ``size`` zero bytes. If that fails, the file is removed."""
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        file = OsFile(os.open(name, flags, 0o600, dir_fd=self._descriptor))
        try:
            for offset in range(0, size, len(_ZEROS)):
                file.write(_ZEROS[: size - offset], offset)
            file.sync()
        except BaseException:
            file.close()
            self.remove(name)  # an incomplete file would take up space that is already scarce
            raise
        file.size = size
        return file

    def rename(self, old: str, new: str) -> None:
        os.rename(old, new, src_dir_fd=self._descriptor, dst_dir_fd=self._descriptor)

    def remove(self, name: str) -> None:
        os.unlink(name, dir_fd=self._descriptor)

    def sync(self) -> None:
        sync(self._descriptor)

    def close(self) -> None:
        os.close(self._descriptor)
