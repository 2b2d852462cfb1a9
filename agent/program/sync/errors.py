"""The reasons why a project is not current. No message contains a value."""

from typing import Literal

Reason = Literal["config", "denied", "missing", "older", "edited", "render", "write", "command", "restart", "other"]


class ProjectError(Exception):
    """The server is told the ``reason``, but not the message."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class Outage(Exception):
    """The server is unavailable, or has denied the login, so it cannot be told."""
