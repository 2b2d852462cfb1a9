"""Protects the process from other processes of the same user."""

from __future__ import annotations

import sys

_DUMPABLE = 4  # PR_SET_DUMPABLE


def hide_memory() -> None:
    """Prevent other processes of the same user from reading this one's memory and environment (Linux only).

    Administrators and their debuggers still can.
    """
    if sys.platform == "linux":
        import ctypes  # slow to import, and few servers run external plugins

        ctypes.CDLL(None).prctl(_DUMPABLE, 0, 0, 0, 0)
