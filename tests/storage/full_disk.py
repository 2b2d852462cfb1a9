"""Simulates a full disk for this process."""

import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest import mock


@contextmanager
def file_size_limit(size: int) -> Iterator[None]:
    """Approximate a full disk by limiting the files of this process to ``size`` bytes."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


@contextmanager
def small_disk(directory: Path, free_bytes: int) -> Iterator[list[int]]:
    """Report ``free_bytes`` for ``directory``, less what its files grow by. Yields each amount that was reported."""
    real, reported, capacity = os.statvfs, [], 0

    def used_bytes() -> int:
        total = 0
        for folder, _, names in os.walk(directory):
            for name in names:
                with suppress(FileNotFoundError):
                    total += os.path.getsize(os.path.join(folder, name))
        return total

    def statvfs(place: Path | int) -> os.statvfs_result:
        nonlocal capacity
        result = real(place)
        if not Path(f"/proc/self/fd/{place}" if isinstance(place, int) else place).resolve().is_relative_to(directory):
            return result
        capacity = capacity or used_bytes() + free_bytes  # measured here, because this is not on the event loop
        reported.append(free := max(capacity - used_bytes(), 0))
        return os.statvfs_result((1, 1, capacity, free, free, *result[5:]))

    with mock.patch("os.statvfs", statvfs):
        yield reported
