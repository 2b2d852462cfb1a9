"""Recognizes a server that has lost the version of a secret which this host holds, as after a restore."""

from __future__ import annotations

from typing import Any

from ..agent.held_secret import SecretNotFound
from ..agent.kv_versions import Version, version_of
from ..cli.client import APIError, Client
from .reading import Mount, read_fields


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


def is_rolled_back(client: Client, mount: Mount, path: str, held: Version, offered: Version) -> bool:
    """An edit after a restore has a new time, but its other fields are old, so the secret's history decides."""
    if 1 < offered.number <= held.number:
        return offered != held
    if 0 < held.number < offered.number and (metadata := read_version(client, mount, path, held.number)[1]):
        return version_of(metadata) != held
    return offered.created < held.created  # A secret that was created anew has inherited no fields.
