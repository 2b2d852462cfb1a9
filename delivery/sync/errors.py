"""The reasons why a project is not current. No message contains a value."""

from collections.abc import Sequence
from typing import Literal, NamedTuple

Reason = Literal[
    "certificate", "config", "denied", "missing", "older", "edited", "render", "write", "command", "restart", "other"
]
Cause = Literal[
    "compose", "edit", "elsewhere", "exited", "guest", "image", "options", "paused", "removed", "resource", "scale"
]


class Diagnosis(NamedTuple):
    """The ``services`` of a Compose project that have a ``cause``.

    ``recreate`` is set only if "docker compose up -d --force-recreate --no-deps" with these services is the remedy.
    """

    cause: Cause
    services: Sequence[str]
    recreate: Sequence[str] = ()


class ProjectError(Exception):
    """The server is told the ``reason`` and the ``diagnosis``, but not the message."""

    def __init__(self, reason: Reason, message: str, diagnosis: Diagnosis | None = None) -> None:
        super().__init__(message)
        self.reason, self.diagnosis = reason, diagnosis


class Outage(Exception):
    """The server is unavailable, or has denied the login, so it cannot be told."""
