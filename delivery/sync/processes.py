"""Runs the commands of projects, and stops them when ``sync`` exits."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from threading import Lock

from ...agent.errors import format_error
from .errors import ProjectError
from .project import FILE_NAME, Project

_STOP_SECONDS = 5
_QUERY_TIMEOUT_SECONDS = 60


def environment_without(names: Container[str]) -> dict[str, str]:
    """Compose prefers its environment to an env file, and a shell may still have the old values of these variables."""
    return {name: value for name, value in os.environ.items() if name not in names or name in ("PATH", "HOME")}


class Processes:
    """Several threads can run commands."""

    def __init__(self) -> None:
        self._lock, self._is_stopped = Lock(), False
        self._processes: set[subprocess.Popen[bytes]] = set()

    def run(
        self, project: Project, words: Sequence[str], environment: Mapping[str, str],
        *, is_query: bool = False, descriptors: Sequence[int] = (),
    ) -> list[str]:  # fmt: skip
        """Return a query's standard output and standard error. Other commands write to the log. Raises ProjectError."""
        pipe = subprocess.PIPE if is_query else None
        timeout = min(project.timeout_seconds, _QUERY_TIMEOUT_SECONDS) if is_query else project.timeout_seconds
        with self._lock:
            if self._is_stopped:
                raise ProjectError("command", f"{words[0]} was interrupted.")
            try:
                process = subprocess.Popen(  # noqa: S603 - only this user can write the project file
                    words, cwd=project.directory, env={**environment, "PWD": str(project.directory)},
                    stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, start_new_session=True, pass_fds=descriptors,
                )  # fmt: skip
            except OSError as error:
                advice = f"Install the program, or write its full path in {FILE_NAME}."
                raise ProjectError("command", f"Cannot run {format_error(error)}. {advice}") from None
            self._processes.add(process)
        with process:
            try:
                outputs = process.communicate(timeout=timeout)
            except subprocess.TimeoutExpired:
                advice = "" if is_query else f" If it needs longer, raise timeout in {FILE_NAME}, and run: caveau sync"
                raise ProjectError("command", f"{words[0]} exceeded the timeout of {timeout:g}s.{advice}") from None
            finally:
                if process.returncode is None:
                    _stop(process)
                self._processes.discard(process)
        if self._is_stopped or process.returncode:  # A command may exit with 0 when it is told to stop.
            result = "was interrupted" if self._is_stopped else f"exited with status {process.returncode}"
            advice = "" if is_query else ' "caveau sync" runs it again, and shows its output.'
            raise ProjectError("command", f"{words[0]} {result}.{advice}")
        return [(output or b"").decode(errors="replace") for output in outputs]

    def stop(self) -> None:
        """Stop the commands, which stay due, and start no others."""
        with self._lock:
            self._is_stopped = True
        for process in list(self._processes):
            _stop(process)


def _stop(process: subprocess.Popen[bytes]) -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        with suppress(OSError, subprocess.TimeoutExpired):
            os.killpg(process.pid, number)
            process.wait(_STOP_SECONDS)
