"""Detects accidental damage to the service's copy of Caveau."""

import json
import zlib
from pathlib import Path

from ..common.host.paths import is_directory

_FILE_NAME = "checksums.json"


def record(directory: Path) -> None:
    """Store the checksums of all files in ``directory``. Raises OSError."""
    files = (entry for entry in directory.rglob("*") if entry.is_symlink() or not is_directory(entry))
    checksums = {str(file.relative_to(directory)): _checksum(file) for file in files}
    (directory / _FILE_NAME).write_text(json.dumps(checksums))


def is_intact(directory: Path) -> bool:
    """Return whether all recorded files are readable and unchanged."""
    try:
        checksums = json.loads((directory / _FILE_NAME).read_bytes())
        return all(_checksum(directory / name) == checksum for name, checksum in checksums.items())
    except OSError, ValueError:
        return False


def _checksum(file: Path) -> int:
    if file.is_symlink():  # to the system's Python, which may be updated, but must exist
        file.stat()
        return zlib.crc32(bytes(file.readlink()))
    return zlib.crc32(file.read_bytes())
