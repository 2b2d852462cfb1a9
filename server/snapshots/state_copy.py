"""Reads the rows of a snapshot in threads, and closes their file even if the caller is cancelled."""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable
from pathlib import Path
from typing import Any, override

from ...framework.concurrency.tasks import shield
from ...storage.damage.snapshot_survey import Survey
from ...storage.snapshots import archive_chunks
from ...storage.snapshots.state import open_reader
from ...storage.sqlite_file.data_file import StoredRows
from ...storage.sqlite_file.large_files import truncate_and_close


async def run_to_end[T](work: Callable[[], T]) -> T:
    """Run ``work`` in a thread. If this is cancelled, wait for the thread, so that its files can then be closed."""
    running = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        return await shield(running)
    finally:
        await asyncio.gather(running, return_exceptions=True)


async def open_in_thread(open_rows: Callable[[], StoredRows]) -> StoredRows:
    """Call ``open_rows`` in a thread, and close its result if this is cancelled."""
    opened: list[StoredRows] = []
    try:
        await run_to_end(lambda: opened.append(open_rows()))
    except BaseException:
        for rows in opened:
            rows.close()
        raise
    return opened[0]


class StateCopy(StoredRows):
    """An open copy of the state. It is unlinked immediately, so that the file disappears when it is closed."""

    def __init__(self, path: Path, index: int) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        super().__init__(open_reader(path), index=index)
        path.unlink()

    @override
    def close(self) -> None:
        """Close the file and free its disk space in small steps, which takes seconds per gigabyte."""
        super().close()
        truncate_and_close(self._descriptor)


async def stream_archive(
    copy: StoredRows, contents: Survey, meta: dict[str, Any], seal: Callable[[bytes], bytes]
) -> AsyncGenerator[bytes]:
    """Yield the snapshot archive in chunks, and close ``copy`` at the end. ``seal`` encrypts the checksums."""
    chunks = archive_chunks(contents.corrected(copy), contents.size, meta, seal)
    lock = threading.Lock()  # after a cancellation, a thread may still be reading

    def next_chunk() -> bytes:
        with lock:
            return next(chunks, b"")

    def close() -> None:
        with lock:
            chunks.close()
            copy.close()

    try:
        while chunk := await asyncio.to_thread(next_chunk):
            yield chunk
    finally:
        asyncio.get_running_loop().run_in_executor(None, close)
