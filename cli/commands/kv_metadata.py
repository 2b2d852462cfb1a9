"""``kv metadata``: settings, custom metadata and versions of a key."""

from __future__ import annotations

import json
from typing import Any

from ...common import durations
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .kv import print_section, print_titled_table
from .kv_mount import MOUNT, KvLocation, locate, warn_about_mistaken_deletion
from .kv_projects import warn_after_deletion
from .kv_warnings import can_warn

SETTINGS = (
    Flag("cas-required", "*bool", "Require check-and-set (-cas) for every write to the secret."),
    Flag("custom-metadata", "key=value", "Custom metadata of the secret. May be repeated."),
    Flag(
        "delete-version-after",
        "duration",
        "Automatically delete each version of the secret after this duration.",
        default=-1,
    ),
    Flag("max-versions", "int", "Maximum number of versions of the secret to keep.", default=-1),
    MOUNT,
)


def get(run: Invocation) -> int:
    """Run ``kv metadata get``: print the metadata of a KV version 2 secret, followed by that of each version."""
    path = _locate_v2(run).path("metadata")
    with run.on_error(f"Error reading {path}"):
        secret = run.echoing_client.read(path)
    if secret is None:
        raise CommandError(f"No value found at {path}")
    if not run.is_table or secret.get("wrap_info"):
        return run.print_secret(secret)
    data = dict(secret.get("data") or {})
    versions = data.pop("versions", None)
    if not isinstance(versions, dict) or not all(isinstance(version, dict) for version in versions.values()):
        raise CommandError(f"No value found at {path}")
    run.print_warnings(secret)
    print_section("Metadata Path", path)
    print_titled_table(run, "Metadata", data)
    for number in sorted(versions, key=lambda number: (len(number), number)):
        print()
        print_titled_table(
            run, f"Version {number}", {name: _compact_json(value) for name, value in versions[number].items()}
        )
    return 0


def _compact_json(value: Any) -> Any:
    """Encode a dict, such as the author of a version, as compact JSON, as the Vault CLI does. Keep other values."""
    return json.dumps(value, separators=(",", ":"), sort_keys=True) if isinstance(value, dict) else value


def put(run: Invocation) -> int:
    return _write(run, "PUT", _settings_from_flags(run))


def patch(run: Invocation) -> int:
    """Run ``kv metadata patch``: change only the settings given as flags, and remove the keys in
    ``-remove-custom-metadata``.
    """
    settings = _settings_from_flags(run)
    if removed := run.flags.get_strings("remove-custom-metadata"):
        settings["custom_metadata"] = settings.get("custom_metadata", {}) | dict.fromkeys(removed)
    return _write(run, "PATCH", settings)


def delete(run: Invocation) -> int:
    """Run ``kv metadata delete``: delete a secret's metadata and all its versions."""
    location = _locate_v2(run)
    path = location.path("metadata")
    warn_about_mistaken_deletion(run, location)
    with run.on_error(f"Error deleting {path}"):
        secret = run.echoing_client.delete(path)
    if secret is None and can_warn(run):
        warn_after_deletion(run, location.name)
    return run.print_secret(secret) if secret else run.print_success(f"Data deleted (if it existed) at: {path}")


def _locate_v2(run: Invocation) -> KvLocation:
    """Resolve the secret named by the first argument. Raises CommandError if its mount is KV v1."""
    location = locate(run)
    if location.version == 1:
        raise CommandError("Metadata not supported on KV Version 1", 1)
    return location


def _settings_from_flags(run: Invocation) -> dict[str, Any]:
    """Return the metadata settings given as flags. Others are omitted so that they keep their values."""
    settings: dict[str, Any] = {}
    if (required := run.flags.get_optional_bool("cas-required")) is not None:
        settings["cas_required"] = required
    if run.flags.is_set("custom-metadata"):
        settings["custom_metadata"] = run.flags.get_pairs("custom-metadata")
    if (after := run.flags.get_int("delete-version-after")) >= 0:
        settings["delete_version_after"] = durations.format_go(after)
    if (limit := run.flags.get_int("max-versions")) >= 0:
        settings["max_versions"] = limit
    return settings


def _write(run: Invocation, method: str, settings: dict[str, Any]) -> int:
    """Send metadata settings with PUT or PATCH, and print the result."""
    path = _locate_v2(run).path("metadata")
    with run.on_error(f"Error writing data to {path}"):
        secret = (
            run.echoing_client.write(path, settings) if method == "PUT" else run.echoing_client.patch(path, settings)
        )
    return run.print_secret(secret) if secret else run.print_success(f"Data written to: {path}")


METADATA = Group(
    "metadata",
    "Manages the metadata of a KV secret: settings, custom metadata and version history.",
    (
        Command(
            "delete",
            delete,
            "Deletes a secret, including its metadata and all versions. Unless the server is a dev server, or has\n"
            'keep_deleted_for set to 0, "caveau kv restore" can bring it back for a while.\n\n'
            "    $ caveau kv metadata delete -mount=secret db/prod",
            summary="Delete a secret and all its versions",
            usage="[options] PATH",
            arity=ONE,
            flags=(MOUNT,),
        ),
        Command(
            "get",
            get,
            "Shows a secret's settings and version history.\n\n    $ caveau kv metadata get -mount=secret db/prod",
            summary="Show a secret's settings and version history",
            usage="[options] KEY",
            arity=ONE,
            flags=(MOUNT,),
            formats=True,
        ),
        Command(
            "patch",
            patch,
            "Updates the specified settings of a secret. Other settings are unchanged.\n\n"
            "    $ caveau kv metadata patch -mount=secret -custom-metadata=owner=ann db/prod",
            summary="Update some settings of a secret",
            usage="[options] KEY",
            arity=ONE,
            formats=True,
            flags=(
                *SETTINGS,
                Flag(
                    "remove-custom-metadata", "strings", "Name of a custom metadata entry to remove. May be repeated."
                ),
            ),
        ),
        Command(
            "put",
            put,
            "Writes a secret's settings. If the secret does not exist, it is created without data.\n\n"
            "    $ caveau kv metadata put -mount=secret -max-versions=5 db/prod",
            summary="Write a secret's settings",
            usage="[options] KEY",
            arity=ONE,
            flags=SETTINGS,
            formats=True,
        ),
    ),
)
