"""Recognizes a server that has lost the version of a secret which this host holds, as after a restore."""

from __future__ import annotations

from enum import Enum, auto
from typing import Any

from ..agent.held_secret import SecretNotFound
from ..agent.kv_versions import Version, version_of
from ..cli.http.client import APIError, Client
from .reading import Mount, read_fields


class History(Enum):
    """What the server knows of the version that a host holds. Unless it is ``SEEN``, that may be the only copy."""

    SEEN = auto()
    LOST = auto()
    """The server's values are older, or were edited from older ones."""
    RECREATED = auto()
    """The secret was created anew, so it has inherited no fields."""
    UNKNOWN = auto()
    """The secret has no versions, or no longer shows that one."""


def read_version(client: Client, mount: Mount, path: str, number: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the fields and the metadata, which are empty if not available. A deleted version still has metadata."""
    try:
        return read_fields(client, mount, f"{path.partition('?')[0]}?version={number}")[:2]
    except SecretNotFound as error:
        return {}, error.metadata
    except APIError as error:
        if error.status != 403:  # A policy may allow only the latest version.
            raise
    return {}, {}


def history_of(client: Client, mount: Mount, path: str, held: Version, offered: Version) -> History:
    """An edit after a restore has a new time, but its other fields are old, so the secret's history decides."""

    def version(number: int) -> Version:
        return offered if offered.number <= number else version_of(read_version(client, mount, path, number)[1])

    if not held.number:
        return History.UNKNOWN
    if (counterpart := version(held.number)) == held:
        return History.SEEN
    if offered.number and not counterpart.number:
        return History.LOST if offered.created < held.created else History.UNKNOWN
    return History.RECREATED if version(1).created > held.created else History.LOST
