"""A record of the log's last index, in a file of its own. A log that has lost its end looks like a shorter one.

It is written after each sync of the log, without a sync of its own. After a power failure it can therefore be behind
the log, but it is never ahead unless entries were lost.
"""

import os
from contextlib import suppress
from pathlib import Path
from zlib import crc32

LOG_END_FILE_NAME = "log-end"


def _encode(index: int) -> bytes:
    return index.to_bytes(8) + crc32(index.to_bytes(8)).to_bytes(4)


def read_log_end(directory: Path) -> int | None:
    """Return the index that the log has reached, or None if the record is missing or damaged."""
    with suppress(OSError):
        data = (directory / LOG_END_FILE_NAME).read_bytes()
        if data == _encode(index := int.from_bytes(data[:8])):
            return index
    return None


class LogEndFile:
    """Errors are ignored, because the node works without the record."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / LOG_END_FILE_NAME
        self._descriptor: int | None = None

    def open(self) -> None:
        self.close()
        with suppress(OSError):
            if read_log_end(self._path.parent) is None:
                self._path.unlink(missing_ok=True)  # its block may be unreadable
            self._descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)

    def write(self, index: int) -> None:
        if self._descriptor is not None:
            with suppress(OSError):
                os.pwrite(self._descriptor, _encode(index), 0)

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
