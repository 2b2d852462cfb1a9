"""Metrics of the interpreter, with the names of their equivalents in Go's runtime."""

import asyncio
import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import perf_counter

from ...framework.metrics import Metrics, Value, value

_STATM = Path("/proc/self/statm")
_NANOSECONDS = 1e9


@contextmanager
def measure_gc_pauses(metrics: Metrics) -> Iterator[None]:
    """Record the duration of each garbage collection in ``runtime.gc_pause_ns`` while the block runs."""
    pauses, started_at = metrics.timing("runtime.gc_pause_ns", _NANOSECONDS), 0.0

    def on_gc(phase: str, _: dict[str, int]) -> None:
        nonlocal started_at
        if phase == "start":
            started_at = perf_counter()
        elif started_at:
            pauses.observe(perf_counter() - started_at)

    gc.callbacks.append(on_gc)
    try:
        yield
    finally:
        gc.callbacks.remove(on_gc)


def register(metrics: Metrics) -> None:
    """Register the runtime gauges that are available without reading files."""
    pauses = metrics.timing("runtime.gc_pause_ns", _NANOSECONDS)

    def read() -> Iterator[Value]:
        yield value("runtime.num_goroutines", len(asyncio.all_tasks()))  # the closest equivalent is tasks
        yield value("runtime.heap_objects", sys.getallocatedblocks())
        yield value("runtime.total_gc_runs", sum(generation["collections"] for generation in gc.get_stats()))
        pauses.flush()
        yield value("runtime.total_gc_pause_ns", pauses.total * _NANOSECONDS)

    metrics.gauges("runtime", read)


def memory() -> list[Value]:
    """Return the gauges for resident memory and address space in bytes, if the system reports them. This reads a
    file.
    """
    try:
        pages, resident = _STATM.read_text().split()[:2]
    except OSError:
        return []
    size = os.sysconf("SC_PAGE_SIZE")
    return [value("runtime.alloc_bytes", int(resident) * size), value("runtime.sys_bytes", int(pages) * size)]
