"""Keeps a busy log from filling the page cache.

Old entries are rarely read, and would displace files that are in use. They also count as a container's memory.
"""

import os
import sys
from contextlib import suppress
from threading import Thread
from typing import Final

CACHED_TAIL_BYTES: Final = 16 << 20
"""This many bytes at the end of a log stay cached, for tools that tail the log."""


def trim(log: str) -> None:
    """Drop the older pages of a log from the page cache, in a background thread. This neither blocks nor fails.

    Call it whenever the log has grown by ``CACHED_TAIL_BYTES``.
    """
    with suppress(RuntimeError):  # there are too many threads
        Thread(target=_drop_old_pages, args=(log,), name="audit cache", daemon=True).start()


def _drop_old_pages(log: str) -> None:
    """Advise the kernel to drop the pages before the log's tail.

    The kernel drops only clean pages and merely starts writing back the others, so successive ranges overlap.
    """
    with suppress(OSError), open(os.open(log, os.O_WRONLY | os.O_NONBLOCK), "ab", buffering=0) as file:
        if sys.platform == "linux" and (end := file.tell() - CACHED_TAIL_BYTES) > 0:
            start = max(0, end - 3 * CACHED_TAIL_BYTES)
            os.posix_fadvise(file.fileno(), start, end - start, os.POSIX_FADV_DONTNEED)
