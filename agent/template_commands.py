"""Runs the commands of templates whose files have changed."""

import logging
import os
import signal
import subprocess
from collections.abc import Mapping
from typing import NamedTuple

from ..common.logs.logs import values
from .errors import format_error

_log = logging.getLogger("caveau.agent.template")


class Command(NamedTuple):
    """A command to run after rendering, with its timeout in seconds; 0 means no timeout."""

    argv: tuple[str, ...]
    timeout: float


def run_commands(commands: Mapping[Command, str]) -> None:
    """Run one command after the other. Each maps to its rendered file, for the log.

    Unlike Vault Agent, this adds no ``VAULT_ADDR``, which would override a command's own default or ``.env`` file.
    """
    for command, path in commands.items():
        _run_command(command, path)


def _run_command(command: Command, path: str) -> None:
    """Run the command for the rendered file ``path``, and kill it on timeout. Failures are only logged."""
    log_fields = values(path=path)
    try:
        # A separate process group lets us kill its child processes too.
        process = subprocess.Popen(command.argv, stdin=subprocess.DEVNULL, process_group=0)  # noqa: S603
    except OSError as error:
        _log.error("the command failed: %s", format_error(error), extra=log_fields)
        return
    try:
        if code := process.wait(command.timeout or None):
            _log.error("the command failed: exit code %d", code, extra=log_fields)
    except subprocess.TimeoutExpired:
        _log.error("the command timed out after %g seconds", command.timeout, extra=log_fields)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
