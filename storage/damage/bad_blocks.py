"""Reads the files of a store around the blocks that the disk cannot read, which is how SD cards usually fail.

SQLite cannot do that, so a repair reads copies of its files, in which such a block looks like a zeroed one.
"""

import os
from collections.abc import Iterator
from mmap import mmap
from pathlib import Path

from ...common.host.files import UNREADABLE_ERRNOS
from ...common.host.paths import exists
from ..location import Location
from ..raft.log.log_end import LOG_END_FILE_NAME
from ..raft.state_machine.unseal_copy import UNSEAL_COPY
from .alarm import ALARM_FILE_NAME
from .log_salvage import SegmentData

BLOCK_BYTES = 4096
_CHUNK_BYTES = 16 * BLOCK_BYTES


def find_unreadable(location: Location) -> list[Path]:
    """Return SQLite's files that have an unreadable block. Raises OSError for other errors."""
    return [file for file in location.state_files() if any(piece is None for _, piece in _read(file))]


def copy_readable(location: Location, directory: Path) -> Location:
    """Copy what a repair reads into the new ``directory``, and return the location of the copy. Raises OSError."""
    directory.mkdir(mode=0o700)
    side_files = (location.side_file(name) for name in ("lock", ALARM_FILE_NAME, UNSEAL_COPY, LOG_END_FILE_NAME))
    for file in location.log_files():  # in a copy, an unreadable block could look like the end of the log
        (directory / file.name).symlink_to(file.absolute())
    for file in (*location.state_files(), *filter(exists, side_files)):
        if not file.name.endswith("-shm"):  # SQLite rebuilds it from the WAL
            with (directory / file.name).open("wb") as copy:
                copy.writelines(bytes(BLOCK_BYTES) if piece is None else piece for _, piece in _read(file))
    return Location(directory if location.is_raft else directory / location.path.name, location.is_raft)


def read_segment(file: Path) -> SegmentData:
    """Read a segment of the Raft log into anonymous memory, which the system gets back afterwards. Raises OSError.

    A starting node reads its log twice. After ``read_bytes`` here, glibc would serve the second read from its heap and
    keep that memory: 8 of an idle server's 49 MiB. Mapping the file itself would turn a read error into SIGBUS.
    """
    if not (size := file.stat().st_size):
        return SegmentData(b"", [])
    data, unreadable = mmap(-1, size), []
    for offset, piece in _read(file):
        if piece is None:
            unreadable.append(range(offset, offset + BLOCK_BYTES))
        else:
            data[offset : offset + len(piece)] = piece
    return SegmentData(data, unreadable)


def _read(file: Path) -> Iterator[tuple[int, bytes | None]]:
    """Yield the pieces of a file with their offsets. None stands for one block that cannot be read."""
    descriptor = os.open(file, os.O_RDONLY | os.O_CLOEXEC)
    try:
        offset, size = 0, os.fstat(descriptor).st_size
        while offset < size:
            # Linux returns the part before a bad block, but another system may fail the whole read.
            piece = _try_read(descriptor, _CHUNK_BYTES, offset) or _try_read(descriptor, BLOCK_BYTES, offset)
            yield offset, piece
            offset += len(piece) if piece else BLOCK_BYTES
    finally:
        os.close(descriptor)


def _try_read(descriptor: int, size: int, offset: int) -> bytes | None:
    try:
        return os.pread(descriptor, size, offset)
    except OSError as error:
        if error.errno not in UNREADABLE_ERRNOS:
            raise
        return None
