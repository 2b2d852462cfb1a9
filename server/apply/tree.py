"""Lists and opens the files in a directory without following symlinks out of it.

Symlinks within the directory are followed, because Kubernetes mounts a ConfigMap as symlinks into a hidden
subdirectory.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_MOST_LINKS: Final = 40  # per path, as in Linux
_FOLDER: Final = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_FILE: Final = os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC  # do not block on a FIFO

LEFT_OUT: Final = "it is a link out of the folder, which is not followed. Copy what it leads to into the folder"


class Outside(Exception):
    """The path resolves to a location outside the directory."""


class Tree:
    """A directory tree, or a single file, at ``path``.

    If ``path`` is a symlink, it is resolved only once. So a checkout that is swapped by changing the link is read
    consistently.
    """

    def __init__(self, place: Path) -> None:
        self._place = place.resolve()
        self.root = self._place if self._place.is_dir() else self._place.parent
        self.is_folder = self._place == self.root
        self._read: set[str] = set()  # the real paths of the directories already listed
        self.outside: list[Path] = []
        """The symlinks to directories outside the tree, filled in by ``files``."""

    def files(self) -> Iterator[Path]:
        """Yield all files except hidden ones.

        Raises OSError if a directory cannot be read, so that its files are not mistaken for deleted ones.
        """
        if not self.is_folder:
            yield self._place
            return
        links = [self.root]
        for link in links:  # the list grows during the iteration
            if Path(os.path.realpath(link)).is_relative_to(self.root):
                yield from self._below(link, links)
            else:
                self.outside.append(link)

    def _below(self, top: Path, links: list[Path]) -> Iterator[Path]:
        """Yield the files below ``top``, and append the symlinks to directories to ``links``."""
        for directory, subdirs, names in os.walk(top, onerror=_fail):
            real = os.path.realpath(directory)
            if real in self._read:  # symlinks may form a cycle
                subdirs.clear()
                continue
            self._read.add(real)
            subdirs[:] = sorted(name for name in subdirs if not name.startswith("."))
            links += (Path(directory, name) for name in subdirs if os.path.islink(os.path.join(directory, name)))
            yield from (Path(directory, name) for name in sorted(names) if not name.startswith("."))

    def read(self, path: Path, max_bytes: int) -> bytes:
        """Return a file's content, up to ``max_bytes`` + 1 bytes so that the caller can detect an oversized file.

        Raises OSError if it is unreadable or not a regular file, and OutsideTree if it is outside the directory.
        """
        if not path.is_relative_to(self.root):
            raise Outside
        handle = self._opened(path)
        try:
            if not stat.S_ISREG(os.fstat(handle).st_mode):
                raise OSError(errno.EINVAL, "it is not a file")
            with open(handle, "rb", closefd=False) as file:
                return file.read(max_bytes + 1)
        finally:
            os.close(handle)

    def _opened(self, path: Path) -> int:
        """Open a file one path component at a time, and return its descriptor.

        This prevents a component from being replaced with a symlink after it was checked.
        """
        remaining = list(reversed(path.relative_to(self.root).parts))
        handles = [os.open(self.root, _FOLDER)]
        links = 0
        try:
            while remaining:
                name = remaining.pop()
                if name == "..":
                    os.close(handles.pop())
                    if not handles:
                        raise Outside
                elif (target := _link(name, handles[-1])) is None:
                    handles.append(os.open(name, _FOLDER if remaining else _FILE, dir_fd=handles[-1]))
                else:
                    links += 1
                    if links > _MOST_LINKS:
                        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
                    if target.is_absolute():
                        target = Path(os.path.realpath(target))
                        if not target.is_relative_to(self.root):
                            raise Outside
                        target = target.relative_to(self.root)
                        while len(handles) > 1:
                            os.close(handles.pop())
                    remaining += reversed(target.parts)
            return handles.pop()
        finally:
            for handle in handles:
                os.close(handle)


def _link(name: str, dir_fd: int) -> Path | None:
    """Return the target of the symlink ``name`` in a directory, or None if it is not a symlink."""
    try:
        return Path(os.readlink(name, dir_fd=dir_fd))
    except OSError as error:
        if error.errno == errno.EINVAL:
            return None
        raise


def _fail(error: OSError) -> None:
    raise error
