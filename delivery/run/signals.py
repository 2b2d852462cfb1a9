"""Receives the signals that are meant for the program under ``caveau run``, and exits as the program did."""

from __future__ import annotations

import os
import resource
import signal
import sys
from contextlib import suppress

from ...agent.inheritance import foreground_group

_FROM_TERMINAL = {signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH}
_FORWARDED = {*_FROM_TERMINAL, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM}
_SI_KERNEL = 0x80
if sys.platform == "linux":
    _FORWARDED |= {signal.SIGPWR, signal.SIGABRT}


def block_signals() -> None:
    """Keep the signals for ``next_signal``. Call this before any thread starts, so that all of them inherit it."""
    signal.pthread_sigmask(signal.SIG_BLOCK, _FORWARDED)


def next_signal() -> tuple[int, bool]:
    """Wait for a signal. Also return whether the terminal sent it, in which case the program has received it too."""
    if sys.platform == "linux":
        received = signal.sigwaitinfo(_FORWARDED)
        return received.si_signo, received.si_signo in _FROM_TERMINAL and received.si_code == _SI_KERNEL
    else:  # noqa: RET505 - for mypy's check of the platform
        number = signal.sigwait(_FORWARDED)  # macOS does not report the sender.
        return number, number in _FROM_TERMINAL and foreground_group() == os.getpgrp()


def die_from(number: int) -> None:
    """Be killed by a signal, which shells and systemd tell from an exit code. This returns only in PID 1."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # A core dump would contain the token.
    with suppress(OSError):  # SIGKILL has no handler.
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [number])
    signal.raise_signal(number)
