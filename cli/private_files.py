"""Writes files that hold credentials. ``framework.host.files`` does too, but client commands do not import it."""

from __future__ import annotations

import os
from contextlib import suppress


def write_private_file(path: str, content: bytes) -> None:
    """Replace a file atomically with one that only its owner can read. Raises OSError."""
    temporary = f"{path}.{os.getpid()}.new"
    with suppress(FileNotFoundError):
        os.unlink(temporary)  # left by a killed process with the same PID, which is common in containers
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
