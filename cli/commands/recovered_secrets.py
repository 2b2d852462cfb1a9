"""Writes the secrets from a snapshot back to the server, without destroying a value that exists only there."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ...common.text import printable
from ..errors import CommandError
from ..http.client import APIError, Client
from ..invocation import Invocation
from .kv_mount import KvLocation, lookup_mount

_DEFAULT_MAX_VERSIONS = 10


def write_recovered(run: Invocation, secrets: Iterable[tuple[str, str, dict[str, Any]]]) -> None:
    """Write each secret, given as its KV version, API path and data. Raises CommandError if any was skipped."""
    skipped = []
    for kv_version, former_path, data in secrets:
        with run.on_error(f"Error writing data to {former_path}"):
            location = _current_location(run.client, kv_version, former_path)
            path = location.path("data")
            if not run.flags.get_bool("force") and _may_destroy_value(run.client, location, data):
                skipped.append(path)
                continue
            if location.version == 2:
                _write_version(run.client, path, data)
            else:
                run.client.write(path, data)
        run.print_success(f"Data of the snapshot written to: {path}")
    if skipped:
        lines = "".join(f"  {printable(path)}\n" for path in skipped)
        raise CommandError(
            f"These secrets were not written, because their current values could be lost for good:\n{lines}"
            "They have changed and keep no earlier versions, or your token cannot check that. To replace them anyway, "
            "add -force."
        )


def _current_location(client: Client, kv_version: str, path: str) -> KvLocation:
    """The mount may have been upgraded or replaced since the snapshot."""
    mount, version = lookup_mount(client, path)
    key = path.removeprefix(f"{mount}/")
    return KvLocation(mount, key.removeprefix("data/") if kv_version == "2" else key, version)


def _may_destroy_value(client: Client, location: KvLocation, data: dict[str, Any]) -> bool:
    try:
        current = _read(client, location.path("data"))
        if location.version != 2:
            return bool(current) and current != data
        return bool(current) and current.get("data") != data and _prunes_last_value(client, location)
    except APIError as error:
        if error.status != 403:
            raise
        return True


def _prunes_last_value(client: Client, location: KvLocation) -> bool:
    """Return whether another version would displace the newest one that can still be read or undeleted."""
    metadata = _read(client, location.path("metadata"))
    # The higher limit applies, and 0 means that none is set.
    limit = max(each.get("max_versions") or 0 for each in (metadata, _read(client, f"{location.mount}/config")))
    versions = [int(number) for number, each in (metadata.get("versions") or {}).items() if not each.get("destroyed")]
    return bool(versions) and max(versions) + (limit or _DEFAULT_MAX_VERSIONS) <= metadata["current_version"] + 1


def _read(client: Client, path: str) -> dict[str, Any]:
    return (client.read(path, preflight=True) or {}).get("data") or {}


def _write_version(client: Client, path: str, data: dict[str, Any]) -> None:
    """Write ``data`` as a new KV v2 version. After a 400, retry with check-and-set on the current version."""
    try:
        client.write(path, {"data": data})
    except APIError as error:
        if error.status != 400:
            raise
        # A secret with cas_required accepts only writes that name its current version.
        version = (_read(client, path).get("metadata") or {}).get("version") or 0
        client.write(path, {"data": data, "options": {"cas": version}})
