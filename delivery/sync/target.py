"""Reads and replaces a delivered file.

Its directory may belong to a container's user while ``sync`` runs as root, so no link of another user is followed.
"""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from ...common.host.directories import open_directory
from ...common.host.files import sync
from .errors import ProjectError
from .state import Access, Directory, Record, digest

_MAX_FILE_BYTES = 32 << 20  # the default limit of a request
_ACL_ATTRIBUTE, _DEFAULT_ACL_ATTRIBUTE = "system.posix_acl_access", "system.posix_acl_default"
_MARK_ATTRIBUTE = "trusted.caveau.path"  # Only root can set an attribute in this namespace.


class Content(NamedTuple):
    data: bytes
    mode: int = 0o600
    user: int = -1
    group: int = -1
    # Without its ACL, the mode would give the group what the ACL gives to single users. A new file has None, and
    # inherits the directory's default ACL, unless another user could have set that.
    acl: bytes | None = None

    @property
    def access(self) -> Access:
        return Access(self.mode, self.user, self.group, None if self.acl is None else self.acl.hex())

    @property
    def permissions(self) -> str:
        """A digest of who may read the file besides its owner."""
        return digest([self.mode, os.getegid() if self.group < 0 else self.group, (self.acl or b"").hex()])


class Target:
    """The methods raise ProjectError."""

    def __init__(self, directory: Path, name: str) -> None:
        self._path = directory / name
        self._staged_name = f".caveau-{Record.of(directory).name[:8]}.{self._path.name}"

    def read(self, *, staged: bool = False) -> Content | None:
        name = self._staged_name if staged else self._path.name
        with self._errors("read"), suppress(FileNotFoundError), _opened(self._path.parent) as directory:
            status = os.lstat(name, dir_fd=directory)
            if not stat.S_ISREG(status.st_mode) or status.st_size > _MAX_FILE_BYTES:
                raise OSError("it must be a regular file of at most 32 MiB. For a symbolic link, name its target")
            with open(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory), "rb") as file:
                status = os.fstat(file.fileno())  # The directory's owner may have swapped the file.
                data = file.read(min(status.st_size, _MAX_FILE_BYTES))
                return Content(data, status.st_mode & 0o777, status.st_uid, status.st_gid, _read_acl(file.fileno()))
        return None

    def mount_point(self) -> str:
        return str(next(filter(os.path.ismount, Path(os.path.realpath(self._path)).parents)))

    def mark(self, owner: int) -> None:
        """Mark the file, if possible, so that a ``chown`` can be told from a file that someone has put in its place."""
        with suppress(OSError), self._opened_file(owner) as handle:
            self._mark(handle)

    def is_marked(self, owner: int) -> bool:
        with suppress(OSError), self._opened_file(owner) as handle:
            if sys.platform == "linux":
                return os.getxattr(handle, _MARK_ATTRIBUTE) == os.fsencode(os.path.abspath(self._path))
        return False

    def may_be_swapped(self, owner: int) -> bool:
        """Return whether the directory's owner could have swapped in this file, which belongs to ``owner``."""
        with self._errors("read"), _opened(self._path.parent) as directory:
            return _is_foreign(directory, owner) and not self.is_marked(owner)

    def stage(self, content: Content, directories: Mapping[str, Directory]) -> None:
        """Write the new content durably, next to the file. ``directories`` applies to those that are missing."""
        self.discard()
        with self._errors("write"):
            for path in reversed(self._path.parents):
                if not path.exists():
                    mode, user, group = directories.get(str(path), Directory())
                    with _opened(path.parent) as directory:
                        os.mkdir(path.name, mode, dir_fd=directory)
                        with suppress(OSError), _opened(path) as created:  # Only root can give it to another user.
                            if not os.listdir(created):  # The parent's owner may have swapped it.
                                if _is_foreign(directory, user):
                                    _write_acl(created, b"", _DEFAULT_ACL_ATTRIBUTE)
                                os.fchown(created, user, group)
                        sync(directory)
            with _opened(self._path.parent) as directory:
                handle = os.open(self._staged_name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=directory)
                with open(handle, "wb") as file:
                    file.write(content.data)
                    file.flush()
                    with self._errors("set the owner of"):
                        os.fchown(handle, content.user, content.group)
                    if content.acl is not None or _is_foreign(directory, content.user):
                        _write_acl(handle, content.acl or b"")
                    os.fchmod(handle, content.mode)
                    self._mark(handle)
                    sync(handle)
                sync(directory)

    def commit(self) -> None:
        with self._errors("replace"), _opened(self._path.parent) as directory:
            os.replace(self._staged_name, self._path.name, src_dir_fd=directory, dst_dir_fd=directory)
            sync(directory)

    def discard(self) -> None:
        with suppress(OSError), _opened(self._path.parent) as directory:
            os.unlink(self._staged_name, dir_fd=directory)

    def _mark(self, handle: int) -> None:
        with suppress(OSError):
            if sys.platform == "linux":
                os.setxattr(handle, _MARK_ATTRIBUTE, os.fsencode(os.path.abspath(self._path)))

    @contextmanager
    def _opened_file(self, owner: int) -> Iterator[int]:
        with _opened(self._path.parent) as directory:
            handle = os.open(self._path.name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)
        with open(handle, "rb"):
            if os.fstat(handle).st_uid != owner:
                raise OSError("the file has been swapped")
            yield handle

    @contextmanager
    def _errors(self, action: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise ProjectError("write", f"Cannot {action} {self._path}: {error.strerror or error}.") from None


def _is_foreign(directory: int, owner: int) -> bool:
    """Return whether a directory belongs to a user who is not entitled to a file of ``owner`` in it."""
    return os.fstat(directory).st_uid not in (0, os.geteuid(), owner)


def _read_acl(handle: int, attribute: str = _ACL_ATTRIBUTE) -> bytes:
    with suppress(OSError):  # The file or its file system has none.
        if sys.platform == "linux":
            return os.getxattr(handle, attribute)
    return b""


def _write_acl(handle: int, acl: bytes, attribute: str = _ACL_ATTRIBUTE) -> None:
    if sys.platform == "linux" and acl != _read_acl(handle, attribute):
        os.setxattr(handle, attribute, acl)  # An empty value removes an inherited ACL.


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    with open_directory(path) as (location, link_owners):
        if link_owners:
            raise OSError("its path leads through another user's symbolic link")
        directory = os.open(".", os.O_RDONLY, dir_fd=location)  # Unlike the location, this can be synced.
    try:
        yield directory
    finally:
        os.close(directory)
