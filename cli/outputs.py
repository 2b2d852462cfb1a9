"""Writes user-specified output files, atomically where possible."""

from __future__ import annotations

import errno
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO

_MAX_SYMLINKS = 40  # the same limit as in Linux


@contextmanager
def open_output(path: str) -> Iterator[IO[bytes]]:
    """Yield a temporary file whose contents are moved to ``path`` if the block succeeds.

    A regular file is replaced atomically and keeps its mode and owner; a new file is accessible only to its owner.
    Symbolic links are followed. For pipes, devices and standard output (also as ``-``), the contents are copied
    instead. Raises OSError on failure.
    """
    from ..common.host.files import sync  # imported lazily, because few commands need that package

    destination = 1 if path == "-" else _resolve_destination(path)
    if isinstance(destination, str) and os.path.exists(destination):
        error_code = (
            errno.EISDIR if os.path.isdir(destination) else 0 if os.access(destination, os.W_OK) else errno.EACCES
        )
        if error_code:
            raise OSError(error_code, os.strerror(error_code), path)
    temporary = _create_temporary(destination, path)
    try:
        with temporary:
            yield temporary
            temporary.flush()
            sync(temporary.fileno())
            if not _try_replace(destination, temporary):
                temporary.seek(0)
                with open(os.dup(destination) if isinstance(destination, int) else destination, "wb") as file:
                    shutil.copyfileobj(temporary, file, 1 << 20)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(temporary.name)


def _resolve_destination(path: str) -> str | int:
    """Resolve symbolic links. For a descriptor of this process, such as ``/dev/stdout``, return its number: opening it
    by name would truncate a file, and fail for a socket."""
    current = path
    for _ in range(_MAX_SYMLINKS):
        directory, name = os.path.split(current)
        directory = os.path.realpath(directory)
        if directory in (f"/proc/{os.getpid()}/fd", "/dev/fd") and name.isdigit():  # the second on macOS
            return int(name)
        current = os.path.join(directory, name)
        if not os.path.islink(current):
            return current
        current = os.path.join(directory, os.readlink(current))
    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)


def _create_temporary(destination: str | int, path: str) -> IO[bytes]:
    """Create the temporary file, next to ``destination`` if possible so that it can be renamed into place."""
    if isinstance(destination, str) and (os.path.isfile(destination) or not os.path.exists(destination)):
        directory, name = os.path.split(destination)
        temporary_path = os.path.join(directory, f".{name}.part")
        try:
            with suppress(FileNotFoundError):
                os.unlink(temporary_path)
            return open(temporary_path, "x+b", opener=lambda name, flags: os.open(name, flags, 0o600))
        except OSError as error:
            if not os.path.exists(destination):
                raise OSError(error.errno, error.strerror, path) from None
    return tempfile.NamedTemporaryFile(delete=False)


def _try_replace(destination: str | int, temporary: IO[bytes]) -> bool:
    """Rename ``temporary`` over ``destination``, keeping its mode and owner. Return False if it must be copied."""
    from ..common.host.files import replace_durably

    if isinstance(destination, int) or os.path.dirname(temporary.name) != os.path.dirname(destination):
        return False
    try:
        with suppress(FileNotFoundError):
            existing = os.stat(destination)
            if existing.st_nlink > 1:  # its other hard links must remain the same file
                return False
            if sys.platform != "win32":
                os.fchown(temporary.fileno(), existing.st_uid, existing.st_gid)
                os.fchmod(temporary.fileno(), stat.S_IMODE(existing.st_mode))
        replace_durably(temporary.name, destination)
    except OSError as error:
        # The file belongs to another user, or is a mount point (as in containers), or Windows cannot rename an open
        # file.
        if error.errno not in (errno.EPERM, errno.EBUSY, errno.EACCES):
            raise
        return False
    return True
