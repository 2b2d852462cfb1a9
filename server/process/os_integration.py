"""Operating system integration: resource limits, the process title, logging setup, the PID file and systemd."""

import asyncio
import contextlib
import logging
import os
import resource
import sys
from collections.abc import Iterator
from pathlib import Path

from ...common.host.paths import is_file
from ...common.host.systemd import notify_systemd
from ...common.logs import logs
from ...common.logs.log_levels import LEVELS
from ..config import ConfigError, ServerConfig, ineffective_directives

_log = logging.getLogger("caveau.server.process")
_MACOS_OPEN_MAX = 10240
"""The number of open files that macOS allows a process without a limit (OPEN_MAX in setrlimit(2))."""
_EXTENSION_SECONDS, _EXTENSION_INTERVAL_SECONDS = 90, 10.0


def set_limits() -> None:
    """Raise the limit on open files to its maximum, and disable core dumps, which would contain all keys in
    plaintext.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    for soft_limit in (hard_limit, min(hard_limit, _MACOS_OPEN_MAX)):
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft_limit, hard_limit))
            break
    with contextlib.suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def set_process_title() -> None:
    """Set the process title to ``vault server ...`` or ``caveau server ...`` instead of the Python interpreter.

    Containers are often stopped with ``kill $(pidof vault)``.
    """
    name = Path(sys.argv[0]).name
    title = os.fsencode("\0".join([name if name != "__main__.py" else "caveau", *sys.argv[1:], ""]))
    # The title is not essential, so it stays unchanged where the kernel does not report the location of the arguments.
    # Under qemu-user, and before Linux 3.5, /proc/self/stat ends before these two fields (IndexError).
    with contextlib.suppress(OSError, ValueError, IndexError):
        stat_fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
        begin, end = int(stat_fields[45]), int(stat_fields[46])  # arg_start and arg_end in proc_pid_stat(5)
        if begin and len(title) <= end - begin:
            with open("/proc/self/mem", "r+b", buffering=0) as memory:
                memory.seek(begin)
                memory.write(title.ljust(end - begin, b"\0"))


def start_logging(config: ServerConfig) -> None:
    """Configure logging, and log the configuration's notices. Raises ConfigError if the log file cannot be written."""
    try:
        logs.configure(
            level=config.log_level or "info",
            format=config.log_format,
            file=config.log_file,
            rotate_bytes=config.log_rotate_bytes,
            rotate_seconds=config.log_rotate_duration,
            rotate_max_files=config.log_rotate_max_files,
        )
    except OSError as error:
        raise ConfigError(f"log_file: {config.log_file} cannot be written: {error.strerror}") from None
    for level, text in (*config.notices, *ineffective_directives(config)):
        _log.log(LEVELS[level], text)


@contextlib.contextmanager
def pid_file(config: ServerConfig) -> Iterator[None]:
    """Write the configured PID file, and remove it when the block exits. Raises ConfigError if it cannot be written."""
    if not config.pid_file:
        yield
        return
    path = Path(config.pid_file)
    try:
        path.write_text(f"{os.getpid()}\n")
        if is_regular_file := is_file(path):  # do not change or remove /dev/null
            path.chmod(config.pid_file_mode)
    except OSError as error:
        raise ConfigError(f"pid_file: {path} cannot be written: {error.strerror}") from None
    try:
        yield
    finally:
        if is_regular_file:
            with contextlib.suppress(OSError):
                path.unlink()


def print_line(text: str) -> None:
    """Write a line to standard output, ignoring errors.

    The server must keep working if its output is on a full disk or a closed pipe. This bypasses the buffer of
    ``print``, which would keep failing.
    """
    with contextlib.suppress(OSError):
        os.write(sys.stdout.fileno(), f"{text}\n".encode(errors="surrogateescape"))


@contextlib.contextmanager
def extending_start_timeout() -> Iterator[None]:
    """Keep systemd from killing the server during the block. Healing on a worn disk can take longer than any fixed
    timeout, and would begin again after each restart.
    """
    timers: list[asyncio.TimerHandle] = []
    timers.append(asyncio.get_running_loop().call_later(_EXTENSION_INTERVAL_SECONDS, _extend_start_timeout, timers))
    try:
        yield
    finally:
        timers[0].cancel()


def _extend_start_timeout(timers: list[asyncio.TimerHandle]) -> None:
    notify_systemd(f"EXTEND_TIMEOUT_USEC={_EXTENSION_SECONDS * 1_000_000}")
    timers[0] = asyncio.get_running_loop().call_later(_EXTENSION_INTERVAL_SECONDS, _extend_start_timeout, timers)
