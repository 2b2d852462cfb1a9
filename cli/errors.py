"""The exceptions that stop a command."""

from __future__ import annotations

import sys

NEEDS_UNIX = "This command is not supported on Windows. Install Caveau in WSL (Windows Subsystem for Linux)."


class CommandError(Exception):
    """The command failed. The caller prints the message, and exits with ``code``."""

    def __init__(self, message: str, code: int = 2) -> None:
        super().__init__(message)
        self.code = code


class SetupError(Exception):
    """The client cannot be created from the settings."""


class DryRunOutput(Exception):
    """Raised instead of sending a request in a dry run. The message is the curl command or policy to print."""


def require_unix() -> None:
    if sys.platform == "win32":
        raise CommandError(NEEDS_UNIX, 1)
