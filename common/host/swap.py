"""Keeps the memory of a process out of swap, where keys would outlive it on a disk (Linux only)."""

from __future__ import annotations

import os
import resource
import sys
from pathlib import Path

_SWAPS = Path("/proc/swaps")
_OWN_CGROUPS = Path("/proc/self/cgroup")
_CGROUP_ROOT = Path("/sys/fs/cgroup")
_BLOCK_DEVICES = Path("/sys/block")
# MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT. Without the last, each thread's stack would take its full 8 MB.
_MLOCKALL_FLAGS = 1 | 2 | 4

_is_locked = False


def keep_out_of_swap() -> bool:
    """Lock this process's memory if it could be swapped to a disk. Returns False if that is needed but impossible.

    Call it periodically, because swap can be turned on at any time, and often is during the boot.
    """
    if _is_locked or sys.platform != "linux" or not _has_swap_on_disk() or _cgroup_forbids_swap():
        return True
    return lock_memory()


def is_memory_locked() -> bool:
    return _is_locked


def lock_memory() -> bool:
    """Lock all current and future memory, and return whether that has succeeded. Child processes do not inherit it."""
    global _is_locked
    import ctypes  # slow to import

    # Under a finite limit, locking could succeed now, and a later allocation would then fail. With a soft limit of 0,
    # it succeeds only with CAP_IPC_LOCK, which exempts the process from the limit.
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    is_unlimited = hard_limit == resource.RLIM_INFINITY
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (hard_limit if is_unlimited else 0, hard_limit))
    _is_locked = not ctypes.CDLL(None).mlockall(_MLOCKALL_FLAGS)
    if not is_unlimited:
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (soft_limit, hard_limit))
    return _is_locked


def _has_swap_on_disk() -> bool:
    devices = [line.split()[0] for line in _read(_SWAPS).splitlines()[1:]]
    return not all(map(_stays_in_memory, devices))


def _stays_in_memory(device: str) -> bool:
    """Return whether a swap device is compressed RAM that is never written back to a disk."""
    name = Path(device).name
    if not name.startswith("zram") or not _read(_BLOCK_DEVICES / name / "disksize"):
        return False
    return _read(_BLOCK_DEVICES / name / "backing_dev") in ("", "none")  # The kernel may lack writeback.


def _cgroup_forbids_swap() -> bool:
    """Return whether this process's control group, or one above it, may use no swap. Only version 2 can ensure that."""
    for line in _read(_OWN_CGROUPS).splitlines():
        if line.startswith("0::/"):
            group = Path(line.removeprefix("0::/"))
            return any(_read(_CGROUP_ROOT / each / "memory.swap.max") == "0" for each in (group, *group.parents))
    return False


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def _forget_lock() -> None:
    global _is_locked
    _is_locked = False


os.register_at_fork(after_in_child=_forget_lock)
