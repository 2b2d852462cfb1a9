"""Marks a data directory into which a restore is still copying files, because it cannot replace a mount point."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..common.host.files import sync_path
from ..common.host.paths import exists, is_directory, list_directory

_MARKER = "unfinished-restore"


def is_unfinished(directory: Path) -> bool:
    return exists(directory / _MARKER)


def has_data(directory: Path) -> bool:
    """Return whether a directory has anything but an unfinished copy, and what a new file system starts with."""
    return bool({file.name for file in list_directory(directory, "*")} - {"lost+found", _MARKER, *_copied(directory)})


def _copied(directory: Path) -> list[str]:
    return (directory / _MARKER).read_text(errors="replace").splitlines() if is_unfinished(directory) else []


@contextmanager
def copying(source: Path, directory: Path) -> Iterator[None]:
    """Replace any unfinished copy with the files in ``source``. The copy is finished after the block.

    Raises OSError.
    """
    earlier, marker = _copied(directory), directory / _MARKER
    for file in list_directory(directory, "*"):
        if file.name in earlier:
            shutil.rmtree(file) if is_directory(file) else file.unlink()
    sync_path(directory)  # without the marker, files that a power cut brings back would look like a whole copy
    marker.unlink(missing_ok=True)
    with marker.open("x") as names:
        names.write("\n".join(os.listdir(source)))
    sync_path(marker)
    sync_path(directory)
    shutil.copytree(source, directory, dirs_exist_ok=True)
    yield
    os.sync()
    marker.unlink()
    sync_path(directory)
