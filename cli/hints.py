"""Hints that tell the user what to do next. This module is imported only after a command has failed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

from .command import Group, Lazy, available_children
from .http.client import APIError, ClientError

if TYPE_CHECKING:
    from .invocation import Invocation

# these modules need only the standard library, so they load even without the server
_CLIENT_MODULE_PREFIX = ".commands."
_STATUS_TIMEOUT_SECONDS = 5.0
_NOT_READY_ERRORS = ("* Vault is sealed", "* Vault is not initialized")


def suggest_commands(group: Group, words: Sequence[str], typed: str) -> list[str]:
    """Return suggestions for the unknown subcommand ``typed`` of the group named by ``words``.

    Commands with that exact name one level down are preferred to a sibling with a similar name.
    """
    similar = get_close_matches(typed, [child.name for child in available_children(group)], n=1)
    clients = [
        child
        for child in available_children(group)
        if not isinstance(child, Lazy) or child.target.startswith(_CLIENT_MODULE_PREFIX)
    ]
    loaded = [child.load() if isinstance(child, Lazy) else child for child in clients]
    nested = [f"{command.name} {typed}" for command in loaded if any(child.name == typed for child in command.children)]
    return [" ".join(["caveau", *words, suggestion]) for suggestion in (nested or similar)]


def unseal_hint(run: Invocation, failure: BaseException) -> str:
    """Return a hint if ``failure`` was caused by a sealed or uninitialized server, and otherwise ""."""
    cause: BaseException | None = failure
    while cause is not None and not isinstance(cause, APIError):
        cause = cause.__cause__
    if cause is None or not str(cause).endswith(_NOT_READY_ERRORS):
        return ""
    try:
        status = run.client.with_settings(retries=0, timeout=_STATUS_TIMEOUT_SECONDS).request_data(
            "GET", "sys/seal-status"
        )
    except ClientError:
        return ""
    return hint_for_seal_status(status)


def hint_for_seal_status(status: Mapping[str, Any]) -> str:
    """Return advice on initializing or unsealing a sealed server, given its ``sys/seal-status``."""
    if not status.get("initialized"):
        if status.get("storage_type") == "raft":  # even with retry_join, only the operator knows if a cluster exists
            return (
                "The server is not initialized. If it is joining a cluster, wait and try again, or see its log: "
                "initializing it would create a second cluster. Only for the first node, run: caveau operator init"
            )
        return "The server is not initialized. To initialize it, run: caveau operator init"
    if status.get("recovery_seal"):
        return (
            "The server uses auto-unseal, and unseals as soon as its seal is available. See the server log "
            "for the error."
        )
    return "To unseal the server, run: caveau operator unseal"
