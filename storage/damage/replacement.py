"""Replaces the damaged files of a store with new ones, so that a crash at any point loses neither.

The name of the work directory records the progress, and each rename of it is atomic:

1. ``repair-building``: the new files are being written. After a crash they are discarded.
2. ``repair-saving``: the new files are durable, and the old ones are being moved into ``damaged-TIME``.
3. ``repair-installing``: the new files are being moved into place.

The next start or repair completes the steps 2 and 3.
"""

import errno
import os
import secrets
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import orjson

from ...common.clock import system_datetime
from ...common.host.files import sync_path, write_private
from ...common.host.paths import exists
from ..location import Location

_BUILDING, _SAVING, _INSTALLING = "repair-building", "repair-saving", "repair-installing"
_PLAN = "plan.json"
REPORT_FILE_NAME = "report.txt"


@contextmanager
def work_directory(location: Location) -> Iterator[Path]:
    """Provide an empty directory for the new files, which is deleted unless ``replace_files`` is called."""
    directory = location.side_file(_BUILDING)
    shutil.rmtree(directory, ignore_errors=True)
    if exists(directory):  # another user's repair was killed, and only that user can delete its files
        directory.rename(location.side_file(f"abandoned-{secrets.token_hex(4)}"))
    directory.mkdir(mode=0o700)
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def replace_files(location: Location, old_files: Iterable[Path], report: str) -> Path:
    """Replace ``old_files`` with the files in the work directory, and return the directory that keeps the old ones.

    ``report`` is saved with the old files. The caller holds the lock. Raises OSError.
    """
    building = location.side_file(_BUILDING)
    saved = new_damaged_directory(location)
    write_private(saved / REPORT_FILE_NAME, f"{report}\n".encode())
    write_private(building / _PLAN, orjson.dumps({"saved": saved.name, "files": [file.name for file in old_files]}))
    owner = (location.database if exists(location.database) else location.directory).stat()
    for directory in (building, saved):
        if os.geteuid() == 0:  # the server runs as the owner of its data
            _change_owner(directory, owner)
        for path in (*directory.iterdir(), directory):
            sync_path(path)
    building.rename(location.side_file(_SAVING))
    finish_replacement(location)
    return saved


@contextmanager
def _open_directory(path: Path) -> Iterator[int]:
    """Yield a descriptor for a subdirectory of the data directory. Raises OSError if it is a symbolic link.

    The repair may run as root, while the server's user can create links here. Through a link, that user could make the
    repair move the files of any directory, or give them to that user.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _change_owner(directory: Path, owner: os.stat_result) -> None:
    """Give ``directory`` and its files to the user and group of ``owner``."""
    with _open_directory(directory) as descriptor:
        if os.fstat(descriptor).st_uid == owner.st_uid != 0:  # not the directory that root has created
            return
        for name in (*os.listdir(descriptor), "."):
            os.chown(name, owner.st_uid, owner.st_gid, dir_fd=descriptor, follow_symlinks=False)


def new_damaged_directory(location: Location) -> Path:
    """Create a directory in which damaged files are kept."""
    name = system_datetime().strftime("damaged-%Y%m%dT%H%M%SZ")
    names = (location.side_file(f"{name}-{number}" if number else name) for number in count())
    directory = next(path for path in names if not exists(path))
    directory.mkdir(mode=0o700)
    return directory


def is_interrupted(location: Location) -> bool:
    return exists(location.side_file(_SAVING)) or exists(location.side_file(_INSTALLING))


def finish_replacement(location: Location) -> None:
    """Complete a replacement, if one was started. The caller holds the lock. Raises OSError."""
    directory, saving, installing = location.directory, location.side_file(_SAVING), location.side_file(_INSTALLING)
    if exists(saving):
        sync_path(directory)
        plan = orjson.loads((saving / _PLAN).read_bytes())
        saved = directory / Path(plan["saved"]).name
        if saved.name == "..":
            raise OSError(errno.EINVAL, "the repair plan is invalid", str(saving / _PLAN))
        with _open_directory(saved) as descriptor:
            for name in (Path(name).name for name in plan["files"]):
                if exists(directory / name):
                    os.rename(directory / name, name, dst_dir_fd=descriptor)
        sync_path(saved)
        sync_path(directory)
        saving.rename(installing)
    if exists(installing):
        sync_path(directory)
        with _open_directory(installing) as descriptor:
            for name in os.listdir(descriptor):
                if name == _PLAN:
                    os.unlink(name, dir_fd=descriptor)
                else:
                    os.rename(name, directory / name, src_dir_fd=descriptor)
        sync_path(directory)
        installing.rmdir()
        sync_path(directory)
