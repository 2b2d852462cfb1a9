"""``kv patch`` and ``kv rollback``: create new versions from older ones."""

from __future__ import annotations

import sys
from typing import Any

from ..command import ONE, Arity, Command
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, response_data
from ..invocation import Invocation
from .kv import print_write_response
from .kv_generate import GENERATE, fields_to_write
from .kv_machine import MACHINE, as_machine
from .kv_mount import MOUNT, KvLocation, locate, split_data_and_metadata
from .kv_warnings import has_risky_name, read_after_write, warn_about_changes


def patch(run: Invocation) -> int:
    """Run ``kv patch``: set or remove some fields of a KV version 2 secret, and keep the others. ``-method`` selects
    HTTP PATCH or read-modify-write.
    """
    data = fields_to_write(run)
    location = locate(run)
    if location.version != 2:
        raise CommandError("K/V engine mount must be version 2 for patch support")
    path = location.path("data")
    match run.flags.get_string("method"):
        case "rw":
            secret = _read_modify_write(run, path, data)
        case "patch":
            with run.on_error(f"Error writing data to {path}"):
                secret = run.echoing_client.patch(path, {"data": data, "options": _cas_option(run)})
        case "":
            secret = _patch_or_rewrite(run, path, data)
        case other:
            raise CommandError(f"Unsupported method provided to -method flag: {other}")
    code = print_write_response(run, secret, path, location)
    previous = read_after_write(run, location, secret) if has_risky_name(data) else {}
    warn_about_changes(previous, _patched(previous, data))
    return code


def _patched(current: dict[str, Any], data: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in (current | data).items() if value is not None or key not in data}


def _cas_option(run: Invocation) -> dict[str, int]:
    """Return the check-and-set option. As in Vault, ``-cas=0`` is ignored, since a patch needs an existing secret."""
    return {"cas": run.flags.get_int("cas")} if run.flags.get_int("cas") > 0 else {}


def _patch_or_rewrite(run: Invocation, path: str, data: dict[str, Any]) -> Secret | None:
    """Patch the secret. If the token has no permission for that, or the server does not support it, read and write
    instead."""
    with run.on_error(f"Error writing data to {path}"):
        try:
            return run.echoing_client.patch(path, {"data": data, "options": _cas_option(run)})
        except APIError as e:
            if e.status == 404 and not run.hint and sys.stderr.isatty():  # Scripts get the same output as from Vault.
                run.hint = 'A patch needs an existing secret. Check the path, or create it with "caveau kv put".'
            if e.status not in (403, 405):
                raise
    return _read_modify_write(run, path, data)


def _read_modify_write(run: Invocation, path: str, data: dict[str, Any]) -> Secret | None:
    """Read the current version, change it, and write it back. This fails if someone else writes in between."""
    current, version = _read_live_version(run, path, preflight=True)
    merged = _patched(current, data)
    with run.on_error(f"Error writing data to {path}"):
        return run.echoing_client.write(path, {"data": merged, "options": _cas_option(run) or {"cas": version}})


def rollback(run: Invocation) -> int:
    """Write the data of the version in ``-version`` as a new version of the secret, with check-and-set."""
    if not run.flags.is_set("version"):
        raise CommandError("Version flag must be specified", 1)
    if run.flags.get_int("version") <= 0:
        raise CommandError(f'Invalid value "{run.flags.get_int("version")}" for the version flag', 1)
    location = locate(run)
    if location.version != 2:
        raise CommandError("K/V engine mount must be version 2 for rollback support")
    path = location.path("data")
    latest_version = _latest_version_number(run, location, path)
    data, _ = _read_live_version(run, path, run.flags.get_int("version"))
    with run.on_error(f"Error writing data to {path}"):
        secret = run.echoing_client.write(path, {"data": data, "options": {"cas": latest_version}})
    return run.print_secret(secret) if secret else run.print_success(f"Data written to: {path}")


def _latest_version_number(run: Invocation, location: KvLocation, path: str) -> int:
    """Return the number of the latest version, even if that version is deleted."""
    return _version_number(_read_version(run, path)[1], path)


def _read_live_version(
    run: Invocation, path: str, version: int = 0, preflight: bool = False
) -> tuple[dict[str, Any], int]:
    """Return the data and the number of a version (0 means the latest). Raises CommandError if it has no data."""
    data, metadata = _read_version(run, path, version, preflight)
    number = _version_number(metadata, path)
    if data is None:
        # checked only without data, since a live version may be scheduled for deletion
        if version and metadata.get("deletion_time"):
            raise CommandError("Cannot roll back to a version that has been deleted")
        if version and metadata.get("destroyed"):
            raise CommandError("Cannot roll back to a version that has been destroyed")
        raise CommandError(f"No data found at {path}")
    return data, number


def _read_version(
    run: Invocation, path: str, version: int = 0, preflight: bool = False
) -> tuple[dict[str, Any] | None, dict[str, Any]]:
    """Read a version (0 means the latest), and return its data (None if deleted) and its metadata."""
    with run.on_error(f"Error doing pre-read at {path}"):
        secret = run.client.read(path, {"version": version} if version else None, preflight=preflight)
        response_data(secret)  # It rejects a response that -wrap-ttl has wrapped.
    return split_data_and_metadata(secret, path)


def _version_number(metadata: dict[str, Any], path: str) -> int:
    """Return the version number in ``metadata``. Raises CommandError if there is none."""
    number = metadata.get("version")
    if not isinstance(number, int):
        raise CommandError(f"No value found at {path}")
    return number


PATCH = Command(
    "patch",
    as_machine(patch),
    "Updates the specified fields of a secret. Other fields are unchanged. If your token lacks the "
    "patch\ncapability, the command reads and rewrites the secret instead.\n\n"
    "    $ caveau kv patch -mount=secret db/prod password=-\n"
    "    $ caveau kv patch -generate=password secret/db/prod",
    usage="[options] KEY [DATA]",
    arity=Arity(1, None, ">1"),
    formats=True,
    field=True,
    flags=(
        Flag("cas", "int", "Check-and-set: update the secret only if its current version matches this number."),
        GENERATE,
        MACHINE,
        MOUNT,
        Flag(
            "method",
            "string",
            'Update method: "patch" (HTTP PATCH) or "rw" (read, then write). The default is patch, with a '
            "fallback to rw if your token lacks the patch capability.",
        ),
        Flag("remove-data", "strings", "Name of a field to remove from the secret. May be repeated."),
    ),
)

ROLLBACK = Command(
    "rollback", rollback,
    "Creates a new version of a secret with the data of an earlier version.\n\n"
    "    $ caveau kv rollback -mount=secret -version=2 db/prod",
    usage="[options] KEY", arity=ONE, formats=True,
    flags=(MOUNT, Flag("version", "int", "The version to restore.")),
)  # fmt: skip
