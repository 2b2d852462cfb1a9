"""Ties the lifetime of a process to that of its parent."""

import ctypes
import signal
import sys

_END_WITH_PARENT = 1  # PR_SET_PDEATHSIG


def exit_with_parent() -> None:
    """Have the kernel kill this process when its parent exits, even if it is paused and cannot notice EOF. Linux
    only.
    """
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_END_WITH_PARENT, signal.SIGKILL)
