"""Opens a directory whose path other users may be able to change."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path

_MAX_LINKS = 40


@contextlib.contextmanager
def open_directory(path: Path) -> Iterator[tuple[int | None, set[int]]]:
    """Yield a value for ``dir_fd``, and the owners of the links that lead there, except root and this user.

    Each directory is opened relative to the previous one, so that nobody can swap it for a link after its check.
    """
    flags = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW
    names, owners, directory = list(path.parts), list[int](), None
    with contextlib.ExitStack() as stack:
        while names:
            entry = os.lstat(name := names.pop(0), dir_fd=directory)
            if stat.S_ISLNK(entry.st_mode) and len(owners) < _MAX_LINKS:
                owners.append(entry.st_uid)
                names[:0] = Path(os.readlink(name, dir_fd=directory)).parts
            else:
                stack.callback(os.close, directory := os.open(name, flags, dir_fd=directory))
        yield directory, set(owners) - {0, os.geteuid()}
