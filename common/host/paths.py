"""Tests for paths that do not mistake a file that cannot be examined for a missing one.

Since Python 3.14, the methods of ``Path`` return False after any error, such as a bad block or a denied permission.
These functions raise OSError instead, on every version.
"""

from __future__ import annotations

import errno
import os
import stat
from fnmatch import fnmatchcase
from pathlib import Path


def exists(path: Path) -> bool:
    return _mode(path) is not None


def is_directory(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def is_mount_point(path: Path) -> bool:
    """Return whether another file system is mounted at ``path``. systemd's bind mount of a directory does not count."""
    return is_directory(path) and path.stat().st_dev != (path / "..").stat().st_dev


def list_directory(directory: Path, pattern: str) -> list[Path]:
    """Return the entries whose names match. A missing directory has none. Unlike ``Path.glob``, raises OSError."""
    names = os.listdir(directory) if is_directory(directory) else []
    return [directory / name for name in names if fnmatchcase(name, pattern)]


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file can have this name
        return None
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return None
        raise
