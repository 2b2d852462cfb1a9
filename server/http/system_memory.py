"""The memory and CPUs available to this process."""

import os
import resource
from collections.abc import Iterator
from pathlib import Path

_CGROUP_CPU_QUOTA = Path("/sys/fs/cgroup/cpu.max")
_CGROUP_MEMORY_LIMITS = (Path("/sys/fs/cgroup/memory.max"), Path("/sys/fs/cgroup/memory/memory.limit_in_bytes"))
"""The limit of a container, in version 2 and version 1 of Linux's control groups."""


def system_memory() -> int:
    """Return the bytes of memory that this process may use.

    That is the machine's memory, unless a container or a resource limit (``ulimit -d``, ``ulimit -v``) allows less.
    """
    return min(_memory_limits())


def _memory_limits() -> Iterator[int]:
    """Yield each limit on this process's memory, in bytes: physical memory, cgroup limits and rlimits."""
    try:
        yield os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    except ValueError:  # some Python builds for macOS lack SC_PHYS_PAGES
        import psutil

        yield psutil.virtual_memory().total
    for path in _CGROUP_MEMORY_LIMITS:
        try:
            yield int(path.read_text())
        except OSError, ValueError:  # no control groups, or no limit ("max")
            continue
    for kind in (resource.RLIMIT_DATA, resource.RLIMIT_AS):
        soft, _ = resource.getrlimit(kind)
        if soft != resource.RLIM_INFINITY:
            yield soft


def available_cpus() -> float:
    """Return the number of usable CPUs, taking a container's quota into account (Linux, cgroups v2)."""
    count = os.process_cpu_count() or 1
    try:
        quota, period = _CGROUP_CPU_QUOTA.read_text().split()
        return min(count, int(quota) / int(period))
    except OSError, ValueError:  # no control groups, or no limit ("max")
        return count
