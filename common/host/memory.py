"""The memory of this process: garbage collection, the release of large blocks, and protection from other processes."""

from __future__ import annotations

import asyncio
import gc
import sys
from contextlib import suppress
from typing import Any
from weakref import ref

_GC_THRESHOLD = (20_000, 20, 20)  # requests create no reference cycles, so garbage is rare

_DUMPABLE = 4  # PR_SET_DUMPABLE
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # mallopt(3)
_MMAP_THRESHOLD_BYTES = 128 << 10  # glibc's initial value
_MAX_FREE_BYTES = 1 << 20  # more than the buffers of connections and audit batches, which are worth reusing

_expects_large = False
_last_owner: ref[Any] | None = None
"""The owner that was last passed to ``tune_gc``."""


def tune_gc(owner: object) -> None:
    """Freeze long-lived objects and enable garbage collection whenever ``owner`` changes. Call this every few seconds.

    ``owner`` is the object that holds the unsealed server's state, or None. The objects that exist at that point are
    permanent, and traversing them causes the longest collection pauses.
    """
    global _last_owner
    if _last_owner is not None and _last_owner() is owner:
        return
    if _last_owner is not None and _last_owner() is not None:
        gc.unfreeze()  # the old objects are no longer permanent
    _last_owner = ref(_Placeholder() if owner is None else owner)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLD)
    gc.enable()


async def expect_large_blocks() -> None:
    """Make glibc return large blocks to the system as soon as they are freed. Call this before allocating the first.

    By default, once a block of up to 32 MB has been freed, glibc keeps blocks of that size. Three requests of 31 MB
    would then retain 200 MB.
    """
    global _expects_large
    if not _expects_large:
        _expects_large = True
        await asyncio.to_thread(_pin_thresholds)


async def limit_free_memory() -> None:
    """Limit the freed memory that glibc keeps. After a Raft log segment was read, that would be 16 MB per thread."""
    await asyncio.to_thread(_pin_thresholds)


def _pin_thresholds() -> None:
    """Pin glibc's thresholds, which disables their dynamic adjustment."""
    with suppress(AttributeError, OSError):  # another C library
        import ctypes  # slow to import

        mallopt = ctypes.PyDLL(None).mallopt  # holds the GIL, so that two calls cannot overtake each other
        mallopt(_M_TRIM_THRESHOLD, _MAX_FREE_BYTES)
        mallopt(_M_MMAP_THRESHOLD, _MMAP_THRESHOLD_BYTES if _expects_large else _MAX_FREE_BYTES)


class _Placeholder:
    """A placeholder whose weak references are dead immediately."""


def hide_memory() -> None:
    """Prevent other processes of the same user from reading this one's memory and environment (Linux only).

    Administrators and their debuggers still can.
    """
    if sys.platform == "linux":
        import ctypes  # slow to import, and few servers run external plugins

        ctypes.CDLL(None).prctl(_DUMPABLE, 0, 0, 0, 0)
