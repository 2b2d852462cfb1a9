"""What a child inherits from the process that supervises it: the environment, signals, input and the terminal."""

from __future__ import annotations

import os
import select
import signal
import stat
import sys
from collections.abc import Mapping
from contextlib import suppress

_MAX_VARIABLE_PAGES = 32  # MAX_ARG_STRLEN of Linux
_POINTER_BYTES = 8


def check_environment(variables: Mapping[str, str]) -> None:
    """Raise ValueError if the system would not start a program with these additional variables."""
    total_bytes = 0
    for name, value in {**os.environ, **variables}.items():
        entry = f"{name}={value}".encode(errors="replace")
        if b"\0" in entry:
            raise ValueError(f"{name!a} contains a null byte, so it cannot be an environment variable")
        if sys.platform == "linux" and len(entry) >= _MAX_VARIABLE_PAGES * os.sysconf("SC_PAGE_SIZE"):
            raise ValueError(f"{name!a} is too long for an environment variable")
        total_bytes += len(entry) + 1 + _POINTER_BYTES
    if total_bytes > os.sysconf("SC_ARG_MAX"):
        raise ValueError("the variables together are too long for the environment")


def foreground_group() -> int | None:
    """Return the process group that gets the terminal's input and Ctrl-C, or None if there is no terminal."""
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno())
    return None


class InheritedSignals:
    """The signals that are blocked or ignored, as under ``nohup``. Create it before changing either.

    The child can always receive the ``configured`` signals. A shell could not even trap one that it inherits ignored.
    """

    def __init__(self, *configured: int) -> None:
        self._configured = configured
        self._blocked = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        candidates = signal.SIGHUP, signal.SIGINT, signal.SIGQUIT
        self.ignored = {number for number in candidates if signal.getsignal(number) == signal.SIG_IGN}

    def restore(self) -> None:
        """This runs between fork and exec, so it must not take a lock."""
        for number in self.ignored:
            signal.signal(number, signal.SIG_DFL if number in self._configured else signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_SETMASK, self._blocked.difference(self._configured))


class InheritedInput:
    """Standard input and descriptors such as that of ``<(...)``. Create it before the first child starts."""

    def __init__(self) -> None:
        import fcntl  # Windows lacks it, but runs "agent generate-config".

        self._has_stream = False
        self._offsets: dict[int, int] = {}
        for descriptor in map(int, os.listdir("/dev/fd")) if os.path.isdir("/dev/fd") else [0]:
            with suppress(OSError):  # The listing includes its own descriptor.
                is_input = descriptor == 0 or fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY
                if is_input and os.get_inheritable(descriptor):
                    self._add(descriptor)

    def _add(self, descriptor: int) -> None:
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISREG(mode) or stat.S_ISBLK(mode):
            self._offsets[descriptor] = os.lseek(descriptor, 0, os.SEEK_CUR)
        elif stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode):
            poller = select.poll()
            poller.register(descriptor, select.POLLIN)
            self._has_stream |= poller.poll(0) != [(descriptor, select.POLLHUP)]  # cron passes an empty, closed pipe.

    def may_be_consumed(self) -> bool:
        """Return whether another child could miss a part of the input. A pipe does not show whether it was read."""
        return self._has_stream or any(os.lseek(file, 0, os.SEEK_CUR) != start for file, start in self._offsets.items())
