"""Runs any command with a slow disk, by delaying each ``fsync`` and ``fdatasync``.

    python -m caveau.lab.programs.slow_disk 0.05 etcd --name=n1

The first argument is the delay in seconds. Each line of standard input sets a new delay for all later syncs. The
command itself gets no input.

The kernel suspends each sync and notifies a second process (seccomp_unotify(2)), which waits for the delay and then
lets the call continue. Both processes exit together. This needs no privileges, and Linux 5.5 or newer. Without a delay,
a sync takes about 0.03 ms longer.

The lab's own nodes do not need this: see ``lab.process.SlowFile``.
"""

import ctypes
import os
import struct
import sys
import time
from contextlib import suppress
from fcntl import ioctl
from heapq import heappop, heappush
from select import select
from typing import NamedTuple

from ..parent import exit_with_parent


class Machine(NamedTuple):
    """The kernel's audit ID of an architecture, and its system call numbers."""

    name: int
    seccomp: int
    syncs: tuple[int, int]


_MACHINES = {
    "x86_64": Machine(0xC000003E, 317, (74, 75)),
    "aarch64": Machine(0xC00000B7, 277, (82, 83)),
}

# <linux/seccomp.h>
_SET_FILTER, _NEW_LISTENER, _WAIT_KILLABLE = 1, 1 << 3, 1 << 5
_ALLOW, _USER_NOTIFY = 0x7FFF0000, 0x7FC00000
_RECEIVE, _SEND = 0xC0502100, 0xC0182101
_CONTINUE = 1
_NOTIFICATION_BYTES = 80  # the first eight bytes are the notification ID

# <linux/filter.h>
_LOAD, _IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_CALL, _ARCHITECTURE = 0, 4  # offsets in struct seccomp_data

_NO_NEW_PRIVS = 38  # PR_SET_NO_NEW_PRIVS


def intercept_syncs() -> int:
    """Install a seccomp filter that suspends each sync of this process and its children, and return the notification
    descriptor. Raises OSError.
    """
    machine = _MACHINES.get(os.uname().machine)
    if machine is None or sys.platform != "linux":
        raise OSError(f"only supported on Linux on {' and '.join(_MACHINES)}")
    fsync, fdatasync = machine.syncs
    steps = [
        (_LOAD, 0, 0, _ARCHITECTURE),
        (_IF_EQUAL, 0, 3, machine.name),  # otherwise skip three instructions
        (_LOAD, 0, 0, _CALL),
        (_IF_EQUAL, 2, 0, fsync),
        (_IF_EQUAL, 1, 0, fdatasync),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _USER_NOTIFY),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack("@HP", len(steps), ctypes.addressof(code)))
    kernel = ctypes.CDLL(None, use_errno=True)
    kernel.prctl(_NO_NEW_PRIVS, 1, 0, 0, 0)  # without this, installing a filter needs privileges
    for flags in (_NEW_LISTENER | _WAIT_KILLABLE, _NEW_LISTENER):  # before Linux 5.19, a signal restarts the sync
        notify_fd = kernel.syscall(machine.seccomp, _SET_FILTER, flags, program)
        if notify_fd >= 0:
            return int(notify_fd)
    raise OSError(ctypes.get_errno(), f"seccomp: {os.strerror(ctypes.get_errno())}")


def delay_syncs(notify_fd: int, delay_fd: int, delay: float) -> None:
    """Let each suspended sync continue after ``delay`` seconds. New delays are read from ``delay_fd``, until its
    end.
    """
    waiting: list[tuple[float, int]] = []
    while True:
        pause = max(waiting[0][0] - time.monotonic(), 0.0) if waiting else None
        ready, _, _ = select([notify_fd, delay_fd], [], [], pause)
        if delay_fd in ready:
            lines = os.read(delay_fd, 4096).split()
            if not lines:
                return
            delay = float(lines[-1])
        if notify_fd in ready:
            notification = bytearray(_NOTIFICATION_BYTES)
            with suppress(FileNotFoundError):  # the caller has exited
                ioctl(notify_fd, _RECEIVE, notification)
                heappush(waiting, (time.monotonic() + delay, int.from_bytes(notification[:8], sys.byteorder)))
        while waiting and waiting[0][0] <= time.monotonic():
            with suppress(FileNotFoundError):
                ioctl(notify_fd, _SEND, struct.pack("=QqiI", heappop(waiting)[1], 0, 0, _CONTINUE))


def main(delay: str, *command: str) -> None:
    """Replace this process with ``command``, while a forked child delays each of its disk syncs by ``delay`` seconds.
    The child reads new delays from standard input.
    """
    exit_with_parent()
    try:
        notify_fd = intercept_syncs()
    except OSError as error:
        sys.exit(f"disk-delay cannot be used here: {error.strerror or error}")
    if os.fork() == 0:
        exit_with_parent()
        delay_syncs(notify_fd, sys.stdin.fileno(), float(delay))
    else:
        os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
        os.execvp(command[0], command)  # noqa: S606  # the user chooses the command


if __name__ == "__main__":
    main(*sys.argv[1:])
