"""Translates between the names of entities and groups, which users type, and the IDs in the API."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Literal

from ..common.text import printable
from .errors import CommandError
from .http.client import APIError, Client, ClientError, response_data

Kind = Literal["entity", "group"]

_NOUNS: dict[Kind, str] = {"entity": "user", "group": "group"}


def find_by_name(client: Client, kind: Kind, name: str) -> dict[str, Any] | None:
    """Read an entity or a group, even in a dry run. Raises ClientError."""
    if not name.strip("/."):
        return None
    record = response_data(client.read(f"identity/{kind}/name/{name}", preflight=True))
    # The path is normalized, so a name such as "old/../ann" has read another record.
    return record if str(record.get("name")).casefold() == name.casefold() else None


def read_by_name(client: Client, kind: Kind, name: str) -> dict[str, Any]:
    """Like ``find_by_name``, but raises CommandError if it does not exist."""
    if (record := find_by_name(client, kind, name)) is None:
        noun = _NOUNS[kind]
        raise CommandError(f'The {noun} "{printable(name)}" does not exist. To list the names, run: caveau {noun} list')
    return record


def lookup_id(client: Client, kind: Kind, name: str) -> str:
    """Return the ID of the entity or group with this name. Raises CommandError or ClientError."""
    try:
        return str(read_by_name(client, kind, name)["id"])
    except APIError as error:
        # A damaged group makes the read fail, which must not prevent a revocation. The list has no groups.
        if error.status == 500:
            with suppress(ClientError):
                for id_, summary in list_summaries(client, kind).items():
                    if summary["name"].lower() == name.lower():
                        return id_
        raise


def list_summaries(client: Client, kind: Kind) -> dict[str, dict[str, Any]]:
    """Return the name and the aliases of each entity or group, by ID. Raises ClientError."""
    return dict(response_data(client.list(f"identity/{kind}/id")).get("key_info") or {})


def is_machine(entity: dict[str, Any]) -> bool:
    """Return whether an entity, or its summary, logs in only with AppRoles."""
    return {alias.get("mount_type") for alias in entity.get("aliases") or ()} == {"approle"}


class Names:
    """The names of the entities or groups, which are listed when the first is needed."""

    def __init__(self, client: Client, kind: Kind) -> None:
        self._client, self._kind = client, kind
        self._summaries: dict[str, dict[str, Any]] | None = None

    def of(self, ids: list[str] | None) -> list[str]:
        """Return the sorted names, or the IDs if the caller may not list the names. Raises ClientError."""
        if ids and self._summaries is None:
            try:
                self._summaries = list_summaries(self._client, self._kind)
            except APIError as error:
                if error.status != 403:
                    raise
                self._summaries = {}
        summaries = self._summaries or {}
        return sorted((summaries.get(id_, {}).get("name", id_) for id_ in ids or ()), key=str.casefold)


def read_grants(client: Client, kind: Kind, id_: str) -> dict[str, str] | None:
    """Return the access level by path, or None if the caller may not read it or the server has no grants."""
    try:
        return response_data(client.read(f"sys/grants/{kind}/id/{id_}")).get("grants")
    except APIError as error:
        if error.status != 403:
            raise
    return None
