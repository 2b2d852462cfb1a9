"""Recognizes the directories that systemd's ``PrivateTmp=`` gives a service, and deletes whenever that stops."""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path


def is_deleted_at_exit(directory: Path) -> bool:
    if "INVOCATION_ID" not in os.environ:  # set by systemd
        return False
    mounts = _mounts()
    mount_point = next((path for path in (directory, *directory.parents) if path in mounts), None)
    return mount_point is not None and "/systemd-private-" in mounts[mount_point]


@cache
def _mounts() -> dict[Path, str]:
    """Return the directory that is mounted at each mount point, relative to its own file system. See proc(5)."""
    try:
        lines = Path("/proc/self/mountinfo").read_text(errors="replace").splitlines()
    except OSError:
        return {}
    return {Path(fields[4]): fields[3] for fields in map(str.split, lines)}
