"""Writes the secrets from a snapshot back to the server, without destroying a value that exists only there."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ...common.text import printable
from ..client import APIError, Client
from ..errors import CommandError
from ..invocation import Invocation
from .kv_mount import lookup_mount


def write_recovered(run: Invocation, secrets: Iterable[tuple[str, str, dict[str, Any]]]) -> None:
    """Write each secret, given as its KV version, API path and data. Raises CommandError if any was skipped."""
    skipped = []
    for kv_version, path, data in secrets:
        with run.on_error(f"Error writing data to {path}"):
            if not run.flags.get_bool("force") and _may_destroy_value(run.client, kv_version, path, data):
                skipped.append(path)
                continue
            if kv_version == "2":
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


def _may_destroy_value(client: Client, kv_version: str, path: str, data: dict[str, Any]) -> bool:
    try:
        current = _read(client, path)
        if kv_version != "2":
            return bool(current) and current != data
        # A deleted version has no data here, but can be undeleted until it is destroyed.
        has_value = bool(current) and not (current.get("metadata") or {}).get("destroyed")
        return has_value and current.get("data") != data and _keeps_one_version(client, path)
    except APIError as error:
        if error.status != 403:
            raise
        return True


def _keeps_one_version(client: Client, path: str) -> bool:
    mount = lookup_mount(client, path)[0]
    key = path.removeprefix(f"{mount}/data/")
    limits = [_read(client, each).get("max_versions") or 0 for each in (f"{mount}/metadata/{key}", f"{mount}/config")]
    return max(limits) == 1  # The higher limit applies, and 0 means that none is set.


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
