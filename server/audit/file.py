"""``file``: writes entries as lines to a file, which is rotated by size or age."""

import logging
import os
import stat
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Self, override

from ...common.errors import InvalidRequest
from ...common.host.paths import is_file
from ...common.logs.logs import delete_rotated_files, new_rotated_path, rotated_files
from . import page_cache
from .device import Device
from .options import Options

_log = logging.getLogger(__name__)

_KEEP_MODE: Final = 0
"""``mode = "0000"`` keeps the permissions of an existing file."""


class FileDevice:
    """Appends to ``path``. Each group is a single write, and is either completely in the file or not at all.

    The file is reopened if it was deleted or renamed, for example by a log rotator. After ``rotate_bytes`` or
    ``rotate_seconds`` (0: never), it is renamed to ``name-<nanoseconds>.log``. The newest ``keep`` of these files are
    kept (0: all).
    """

    def __init__(
        self, path: Path, *, mode: int = 0o600, rotate_bytes: int = 0, rotate_seconds: float = 0.0, keep: int = 0
    ) -> None:
        self._path, self._mode = path, mode
        self._name = str(path)  # cached because the conversion takes time, and each group needs it
        self._rotate_bytes, self._rotate_seconds, self._keep = rotate_bytes, rotate_seconds, keep
        self.rotation_error = ""
        self._fd = -1
        self._identity = (0, 0)
        self._size = 0
        self._opened_at = 0.0
        self._torn = False  # the last line in the file is incomplete
        self._regular = True

    @classmethod
    def from_options(cls, options: Options) -> Self | StandardOutput | Discard:
        """Create the device that ``file_path`` selects: a file, ``stdout`` or ``discard``. Raises InvalidRequest for
        bad options.
        """
        path = options.text("file_path", None, "path")
        mode = options.unsigned_int("mode", 0o600, base=8)
        rotation = (
            options.unsigned_int("rotate_bytes", 0),
            options.seconds("rotate_duration", 0.0),
            options.unsigned_int("rotate_max_files", 0),
        )
        options.finish()
        if mode & 0o111 or mode > 0o666:
            raise InvalidRequest("mode: an audit log must not be executable")
        if path == "stdout":
            return StandardOutput()
        if path == "discard":
            return Discard()
        if "\0" in path:
            raise InvalidRequest("file_path contains a null byte")
        bytes_, seconds, keep = rotation
        return cls(Path(path), mode=mode, rotate_bytes=bytes_, rotate_seconds=seconds, keep=keep)

    def start_networking(self) -> None:
        """Open or reopen the log file, creating it and its directory if necessary."""
        self.close()
        self._path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        fd = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, self._mode or 0o600)
        try:
            file_stat = os.fstat(fd)
            self._regular = stat.S_ISREG(file_stat.st_mode)  # do not change /dev/null or /dev/stdout
            if self._regular and self._mode != _KEEP_MODE:
                os.fchmod(fd, self._mode)
        except OSError:
            os.close(fd)
            raise
        identity = (file_stat.st_dev, file_stat.st_ino)
        if identity != self._identity:
            self._opened_at = time.monotonic()
        self._fd, self._identity, self._size = fd, identity, file_stat.st_size
        self._torn = self._regular and _has_partial_last_line(self._path)

    def write(self, entries: Sequence[bytes]) -> None:
        """Append the entries, after reopening or rotating the file if necessary."""
        text = entries[0] if len(entries) == 1 else b"".join(entries)
        if self._fd < 0 or not self._is_same_file():
            self.start_networking()
        if self._needs_rotation(len(text)):
            self._rotate()
        self._append(b"\n" + text if self._torn else text)

    def _append(self, text: bytes) -> None:
        """Write all of ``text`` to the file. On OSError, remove the partial write and re-raise."""
        written = 0
        try:
            while written < len(text):
                written += os.write(self._fd, text[written:] if written else text)
        except OSError:
            if written:
                self._truncate_partial_write(written)
            raise
        self._size += written
        self._torn = False
        if self._size % page_cache.CACHED_TAIL_BYTES < written and self._regular:
            page_cache.trim(self._name)

    def _truncate_partial_write(self, written: int) -> None:
        """Truncate the ``written`` bytes of a group that failed partway, for example on a full disk."""
        try:
            os.ftruncate(self._fd, os.fstat(self._fd).st_size - written)
        except OSError:
            self._torn = True

    def _is_same_file(self) -> bool:
        """Return whether the path still refers to the open file, which may have been renamed or deleted."""
        try:
            file_stat = os.stat(self._name)
        except FileNotFoundError:
            return False
        return (file_stat.st_dev, file_stat.st_ino) == self._identity

    def _needs_rotation(self, extra_bytes: int) -> bool:
        """Return whether the file must be rotated, because of its size or age, before ``extra_bytes`` are appended."""
        if not self._regular:
            return False
        if self._rotate_bytes and self._size and self._size + extra_bytes > self._rotate_bytes:
            return True
        return bool(self._rotate_seconds and self._size and time.monotonic() - self._opened_at >= self._rotate_seconds)

    def _rotate(self) -> None:
        """Rename the log with a timestamp suffix, open a new one, and delete the oldest rotated files beyond the
        limit.
        """
        path = self._path.resolve()  # do not rename a symbolic link
        try:
            path.rename(new_rotated_path(path))
        except OSError as error:  # an oversized file is better than failing requests
            _log.error("failed to rotate audit log %s, so it will keep growing: %s", path, error.strerror)
            self.rotation_error = f"failed to rotate {path}: {error.strerror}"
            self._size, self._opened_at = 0, time.monotonic()
            return
        self.rotation_error = ""
        self.start_networking()
        if self._keep:
            delete_rotated_files(path, keep=self._keep)

    def logs(self) -> list[Path]:
        """Return the log and its rotated files, newest first. The list is empty for special files such as /dev/null."""
        path = self._path.resolve()
        return [path, *reversed(rotated_files(path))] if is_file(path) else []

    def close(self) -> None:
        """Close the log file. Repeated calls do nothing."""
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            os.close(fd)

    def __del__(self) -> None:  # the device may never have been activated
        self.close()


def _has_partial_last_line(path: Path) -> bool:
    """Return whether the last line of a file is incomplete, as after a power failure."""
    try:
        with path.open("rb") as file:
            file.seek(max(file.seek(0, os.SEEK_END) - 1, 0))
            return file.read(1) not in (b"", b"\n")
    except OSError:  # some file modes allow the server only to write
        return False


class StandardOutput(Device):
    """``file_path = "stdout"``, for containers whose output is collected."""

    @override
    def write(self, entries: Sequence[bytes]) -> None:
        """Write the audit entries to standard output and flush it."""
        sys.stdout.buffer.write(b"".join(entries))
        sys.stdout.buffer.flush()


class Discard(StandardOutput):
    """``file_path = "discard"`` drops all entries, to measure the cost of auditing."""

    @override
    def write(self, entries: Sequence[bytes]) -> None: ...
