"""Reads a secret by its path as in ``caveau kv``, which may end in a query such as ``?version=1``."""

from __future__ import annotations

from typing import Any, NamedTuple

from ..agent.held_secret import SecretNotFound, read_secret, read_version
from ..agent.kv_versions import History, Offer, Version, version_of
from ..cli.commands.kv_mount import lookup_typed_mount
from ..cli.http.client import Client, normalize_path


class Mount(NamedTuple):
    path: str
    version: int
    engine: str

    @property
    def is_kv(self) -> bool:
        return self.engine in ("kv", "generic")

    def api_path(self, path: str, part: str = "data") -> str:
        """Return the API path of a secret, without its query. ``part`` applies only to KV version 2."""
        name = path.partition("?")[0]
        return f"{self.path}/{part}/{name.removeprefix(self.path).strip('/')}" if self.version == 2 else name


class Secret(NamedTuple):
    """``metadata`` has the ``version`` and its ``created_time`` for KV version 2, and is otherwise empty."""

    fields: dict[str, Any]
    metadata: dict[str, Any]
    response: dict[str, Any]


def canonical_path(path: str) -> str:
    return normalize_path(path.strip()).strip("/")


def find_mount(client: Client, path: str) -> Mount:
    """Raises ClientError."""
    return Mount(*lookup_typed_mount(client, path.partition("?")[0]))


def read_fields(client: Client, mount: Mount, path: str) -> Secret:
    """Raises ClientError or SecretNotFound."""
    api_path = mount.api_path(path)
    response = read_secret(client, api_path, path.partition("?")[2], name=api_path)
    data = response.get("data") or {}
    fields, metadata = (data.get("data"), data.get("metadata") or {}) if mount.version == 2 else (data, {})
    if response.get("wrap_info") or not isinstance(fields, dict):
        problem = "the server returned no fields, because the secret is destroyed or needs an approval"
        raise SecretNotFound(problem, metadata if metadata.get("destroyed") else None)
    return Secret(fields, metadata, response)


def history_of(client: Client, mount: Mount, path: str, held: Version, offered: Version) -> History:
    """Raises ClientError."""
    offer = Offer(offered, lambda number: version_of(read_version(client, mount.api_path(path), number)[1]))
    return offer.history_of(held)


def denial_advice(machine: str, path: str, mount: Mount | None) -> str:
    """Say how a machine gets access. ``mount`` is None if the server has also denied its lookup."""
    name = path.partition("?")[0]
    if mount and mount.is_kv:
        return (
            f"To let this machine read the secret, its owner can run: caveau grant add -user=machine-{machine} {name}"
        )
    advice = f'The entity machine-{machine} needs a policy with the "read" capability on {name}.'
    return advice if mount else f'{advice} For a secret in a KV engine, see "caveau grant add -help" instead.'
