"""Finds and stops the processes that a child has started.

A process group would be simpler, but only one group can use the terminal, and the rest of a pipeline is in ours.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class _Process(NamedTuple):
    pid: int
    start_time: str  # tells it from a later process with the same ID


class ProcessTree:
    """A process and its descendants, which stay members after their parent has exited."""

    def __init__(self, root: int) -> None:
        self._parents = {process: parent for process, parent in _running_processes() if process.pid == root}
        self.refresh()

    @property
    def members(self) -> set[int]:
        return {process.pid for process in self._parents}

    @property
    def roots(self) -> set[int]:
        """The members whose parent is not a member."""
        members = self.members
        return {process.pid for process, parent in self._parents.items() if parent not in members}

    def refresh(self) -> None:
        """Remove the members that have exited, and add new descendants."""
        others = dict(_running_processes())
        generation, self._parents = others.keys() & self._parents.keys(), {}
        while generation:
            self._parents |= {process: others.pop(process) for process in generation}
            members = self.members
            generation = {process for process, parent in others.items() if parent in members}


def is_in_group(pid: int, group: int) -> bool:
    with suppress(OSError):
        return os.getpgid(pid) == group
    return False


def send_signal(pids: set[int], number: int) -> None:
    """Skip the processes that have exited or belong to another user. A negative ID is that of a process group."""
    for pid in sorted(pids):
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _running_processes() -> Iterator[tuple[_Process, int]]:
    """Yield each process except zombies, with the ID of its parent."""
    if os.path.exists("/proc/self/stat"):
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError, IndexError):  # It has just exited.
                fields = Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].decode().split()
                if fields[0] != "Z":
                    yield _Process(int(pid), fields[19]), int(fields[1])
        return
    with suppress(OSError, subprocess.CalledProcessError):  # macOS and the BSDs
        table = subprocess.check_output(["/bin/ps", "-A", "-opid=", "-oppid=", "-ostate=", "-olstart="], text=True)
        for pid, parent, state, start_time in (line.split(maxsplit=3) for line in table.splitlines()):
            if not state.startswith("Z"):
                yield _Process(int(pid), start_time), int(parent)
