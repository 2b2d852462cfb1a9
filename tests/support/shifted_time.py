"""Changes the clocks of a server process of any release, without privileges.

A file holds the seconds that are added to the system time and to the boot time. A process that calls ``install`` before
it imports the server reads that file whenever it reads one of these clocks. OpenSSL and timers are not affected. This
module imports only the standard library, so that it can be copied into an installation.
"""

import os
import struct
import time
from pathlib import Path

_OFFSETS = struct.Struct("dd")


class ShiftedTime:
    """Controls the clocks. ``elapsed`` is the time that has been skipped, and ``error`` is how wrong the clock is."""

    def __init__(self, path: Path) -> None:
        self.path, self.elapsed, self.error = path, 0.0, 0.0
        path.touch()
        self._save()

    @property
    def arguments(self) -> list[str]:
        """The arguments for Python that replace ``-m caveau``."""
        return self.arguments_with("pass")

    def arguments_with(self, statements: str) -> list[str]:
        """Return ``arguments`` for a process that first runs these statements on the shifted time."""
        prepare = f"import runpy; runpy.run_path({__file__!r})['install']({str(self.path)!r})"
        return ["-c", f"{prepare}; {statements}; runpy.run_module('caveau', run_name='__main__')"]

    def now(self) -> float:
        """Return the right time."""
        return time.time() + self.elapsed

    def elapse(self, seconds: float) -> None:
        """Let time pass at once, as it does for a suspended machine."""
        self.elapsed += seconds
        self._save()

    def set_error(self, seconds: float) -> None:
        self.error = seconds
        self._save()

    def _save(self) -> None:
        with self.path.open("r+b") as file:  # in place, because the server keeps it open
            file.write(_OFFSETS.pack(self.elapsed + self.error, self.elapsed))


def install(path: str) -> None:
    descriptor, real_time, real_clock = os.open(path, os.O_RDONLY), time.time, time.clock_gettime
    pread, unpack, size = os.pread, _OFFSETS.unpack, _OFFSETS.size  # ``runpy`` may clear the module's names
    time.time = lambda: real_time() + unpack(pread(descriptor, size, 0))[0]
    time.clock_gettime = lambda clock: real_clock(clock) + unpack(pread(descriptor, size, 0))[1]
