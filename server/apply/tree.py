"""Lists and opens the files in a directory without following symlinks out of it.

Symlinks within the directory are followed, because Kubernetes mounts a ConfigMap as symlinks into a hidden
subdirectory.
"""

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ...common.host.paths import is_directory

_MAX_SYMLINKS: Final = 40  # per path, as in Linux
_DIRECTORY_FLAGS: Final = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_FILE_FLAGS: Final = os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC  # do not block on a FIFO

EXTERNAL_LINK_MESSAGE: Final = (
    "symlinks that point outside the configuration directory are not followed. Copy the target into the directory"
)


class OutsideTree(Exception):
    """The path resolves to a location outside the directory."""


class Tree:
    """A directory tree, or a single file, at ``path``.

    If ``path`` is a symlink, it is resolved only once. So a checkout that is swapped by changing the link is read
    consistently.
    """

    def __init__(self, path: Path) -> None:
        self._path = path.resolve()
        self.root = self._path if is_directory(self._path) else self._path.parent
        self.is_directory = self._path == self.root
        self._visited: set[str] = set()  # the real paths of the directories already listed
        self.external_links: list[Path] = []
        """The symlinks to directories outside the tree, filled in by ``files``."""

    def files(self) -> Iterator[Path]:
        """Yield all files except hidden ones.

        Raises OSError if a directory cannot be read, so that its files are not mistaken for deleted ones.
        """
        if not self.is_directory:
            yield self._path
            return
        links = [self.root]
        for link in links:  # the list grows during the iteration
            if Path(os.path.realpath(link)).is_relative_to(self.root):
                yield from self._walk(link, links)
            else:
                self.external_links.append(link)

    def _walk(self, top: Path, links: list[Path]) -> Iterator[Path]:
        """Yield the files below ``top``, and append the symlinks to directories to ``links``."""
        for directory, subdirs, names in os.walk(top, onerror=_reraise):
            real = os.path.realpath(directory)
            if real in self._visited:  # symlinks may form a cycle
                subdirs.clear()
                continue
            self._visited.add(real)
            subdirs[:] = sorted(name for name in subdirs if not name.startswith("."))
            links += (Path(directory, name) for name in subdirs if os.path.islink(os.path.join(directory, name)))
            yield from (Path(directory, name) for name in sorted(names) if not name.startswith("."))

    def read(self, path: Path, max_bytes: int) -> bytes:
        """Return a file's content, up to ``max_bytes`` + 1 bytes so that the caller can detect an oversized file.

        Raises OSError if it is unreadable or not a regular file, and OutsideTree if it is outside the directory.
        """
        if not path.is_relative_to(self.root):
            raise OutsideTree
        handle = self._open_beneath(path)
        try:
            if not stat.S_ISREG(os.fstat(handle).st_mode):
                raise OSError(errno.EINVAL, "not a regular file")
            with open(handle, "rb", closefd=False) as file:
                return file.read(max_bytes + 1)
        finally:
            os.close(handle)

    def _open_beneath(self, path: Path) -> int:
        """Open a file one path component at a time, and return its descriptor.

        This prevents a component from being replaced with a symlink after it was checked.
        """
        remaining = list(reversed(path.relative_to(self.root).parts))
        handles = [os.open(self.root, _DIRECTORY_FLAGS)]
        links = 0
        try:
            while remaining:
                name = remaining.pop()
                if name == "..":
                    os.close(handles.pop())
                    if not handles:
                        raise OutsideTree
                elif (target := _read_link(name, handles[-1])) is None:
                    handles.append(os.open(name, _DIRECTORY_FLAGS if remaining else _FILE_FLAGS, dir_fd=handles[-1]))
                else:
                    links += 1
                    if links > _MAX_SYMLINKS:
                        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
                    if target.is_absolute():
                        target = Path(os.path.realpath(target))
                        if not target.is_relative_to(self.root):
                            raise OutsideTree
                        target = target.relative_to(self.root)
                        while len(handles) > 1:
                            os.close(handles.pop())
                    remaining += reversed(target.parts)
            return handles.pop()
        finally:
            for handle in handles:
                os.close(handle)


def _read_link(name: str, dir_fd: int) -> Path | None:
    try:
        return Path(os.readlink(name, dir_fd=dir_fd))
    except OSError as error:
        if error.errno == errno.EINVAL:
            return None
        raise


def _reraise(error: OSError) -> None:
    raise error
