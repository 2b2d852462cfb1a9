"""Verifies the write-ahead log of a running node, which otherwise reads its segments only at startup.

Only the durable part of the log is read. That part never changes, because even a truncation is recorded by appending a
record. However, compaction can delete or recycle a segment at any time.
"""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from errno import ENOENT
from pathlib import Path
from typing import BinaryIO
from zlib import crc32

from ....common.errors import StoreError
from ....common.host.files import UNREADABLE_ERRNOS
from .segment import (
    RECORD_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    RecordKind,
    chain_after,
    parse_header,
    parse_record_header,
)
from .wal import Wal, segment_name

_BYTES_PER_PAUSE = 64 << 10
"""This also limits each read, because glibc would keep the memory of a large one."""
_DAMAGE_ERRNOS = (ENOENT, *UNREADABLE_ERRNOS)


def find_damaged_segments(directory: Path, wal: Wal, pause: Callable[[], bool]) -> dict[Path, str]:
    """Return a description for each damaged segment of ``wal``. Other threads may use the log meanwhile.

    This blocks. ``pause`` is called regularly. It may sleep, and it aborts the check by returning True. Raises
    StoreError if the check is aborted, or if a segment cannot be read for a reason other than damage.
    """
    last_number, durable_offset = wal.durable_end
    problems: dict[int, str] = {}
    for number in filter(wal.uses_segment, range(wal.first_segment, last_number + 1)):
        path = directory / segment_name(number)
        try:
            with path.open("rb") as file:
                _check_segment(file, number, durable_offset if number == last_number else None, pause)
        except ValueError as error:
            problems[number] = str(error)
        except OSError as error:
            if error.errno not in _DAMAGE_ERRNOS:
                raise StoreError(f"{path}: {error.strerror}") from error
            problems[number] = f"it cannot be read: {error.strerror}"
    # The log stops using a segment before the file is renamed or overwritten. If a segment is still in use now, then
    # compaction cannot be the cause of its problem.
    return {directory / segment_name(number): text for number, text in problems.items() if wal.uses_segment(number)}


def _check_segment(file: BinaryIO, number: int, end: int | None, pause: Callable[[], bool]) -> None:
    """Verify the records up to the offset ``end``, or up to the NEXT record. Raises ValueError for damage."""
    if sys.platform != "darwin":
        with suppress(OSError):  # the check is still useful if it reads the kernel's cached copy
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    chain = parse_header(file.read(SEGMENT_HEADER_BYTES), number)
    offset = paused_at = SEGMENT_HEADER_BYTES
    while end is None or offset < end:
        problem = f"the record at byte {offset} has changed since it was written"
        if (header := parse_record_header(file.read(RECORD_HEADER_BYTES), number, 0)) is None:
            raise ValueError(problem)
        chain = chain_after(chain, header, b"")
        for start in range(0, header.length, _BYTES_PER_PAUSE):
            chain = crc32(file.read(min(header.length - start, _BYTES_PER_PAUSE)), chain)
        if chain != header.chain:
            raise ValueError(problem)
        if header.kind == RecordKind.NEXT:
            return
        offset += RECORD_HEADER_BYTES + header.length
        if offset - paused_at >= _BYTES_PER_PAUSE:
            paused_at = offset
            if pause():
                raise StoreError("the verification of the Raft log was cancelled")
