"""Returns the free memory inside glibc's heap to the system, such as the buffers of many closed connections.

glibc does that automatically only at the end of the heap, so one block that is in use retains everything before it.
"""

from __future__ import annotations

import ctypes
import mmap
from pathlib import Path

from .swap import is_memory_locked

_MIN_GROWTH_BYTES = 16 << 20  # less is not worth the time
_BLOCK_BYTES = 96 << 10  # below the size from which malloc uses mmap
_MADV_DONTNEED_LOCKED = 24  # since Linux 5.18


class _Mallinfo(ctypes.Structure):
    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost".split()  # noqa: SIM905
    )


class HeapTrimmer:
    """Does nothing without glibc 2.33 or later."""

    def __init__(self) -> None:
        self._libc = libc = ctypes.CDLL(None)
        self._is_supported = hasattr(libc, "mallinfo2")
        self._least_unused_bytes = 0
        if self._is_supported:
            libc.mallinfo2.restype = _Mallinfo
            libc.malloc.restype = libc.sbrk.restype = ctypes.c_size_t

    def trim(self) -> None:
        """Release the free memory if it has grown since the last time. Call this periodically. Raises OSError.

        It does not yield, because memory that is freed meanwhile would count as impossible to release.
        """
        if not self._is_supported:
            return
        unused_bytes = self._unused_bytes()
        if unused_bytes > self._least_unused_bytes + _MIN_GROWTH_BYTES:
            if is_memory_locked():
                self._release_locked_pages()
            self._libc.malloc_trim(0)
            self._least_unused_bytes = self._unused_bytes()
        else:
            self._least_unused_bytes = min(self._least_unused_bytes, unused_bytes)

    def _unused_bytes(self) -> int:
        """Estimate the resident memory that is not allocated. It includes Python's own arenas, which vary less."""
        resident_pages, file_pages = map(int, Path("/proc/self/statm").read_text().split()[1:3])
        heap: _Mallinfo = self._libc.mallinfo2()
        return int((resident_pages - file_pages) * mmap.PAGESIZE - heap.uordblks - heap.hblkhd)

    def _release_locked_pages(self) -> None:
        """Allocate the free parts of the main thread's heap, discard their pages, and free them again.

        ``malloc_trim`` cannot discard locked pages. Unlocking for it would expose the keys to swap just when memory is
        short.
        """
        libc, heap_end = self._libc, self._libc.sbrk(ctypes.c_ssize_t(0))
        blocks: list[int] = []
        try:
            for _ in range(libc.mallinfo2().fordblks // _BLOCK_BYTES):
                if not (block := libc.malloc(ctypes.c_size_t(_BLOCK_BYTES))):
                    break
                blocks.append(block)
                start = block + -block % mmap.PAGESIZE
                length = (block + _BLOCK_BYTES - start) // mmap.PAGESIZE * mmap.PAGESIZE
                failed = libc.madvise(ctypes.c_size_t(start), ctypes.c_size_t(length), _MADV_DONTNEED_LOCKED)
                if failed or libc.sbrk(ctypes.c_ssize_t(0)) > heap_end:  # an old kernel, or no free part is left
                    break
        finally:
            for block in blocks:
                libc.free(ctypes.c_size_t(block))
