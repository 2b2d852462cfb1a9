"""``kv``: both versions of the key-value engine."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Any

from .. import envelope, terminal, values
from ..command import ONE, Arity, Command, Group, Lazy
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import ClientError, response_data
from ..invocation import Invocation
from .data import path_argument, print_keys
from .kv_generate import GENERATE, fields_to_write
from .kv_machine import MACHINE, as_machine
from .kv_mount import (
    MOUNT,
    VERSIONS,
    KvLocation,
    folder_hint,
    locate,
    parse_versions,
    split_data_and_metadata,
    warn_about_mistaken_deletion,
)
from .kv_projects import warn_after_deletion, warn_after_move
from .kv_warnings import can_warn, read_after_write, read_before_write, warn_about_changes

CAS = Flag(
    "cas",
    "int",
    "Check-and-set: write only if the secret's current version matches this number. With 0, write only "
    "if the secret does not exist.",
    default=-1,
)


def get(run: Invocation) -> int:
    """Run ``kv get``: print a secret, or one field of it. For KV version 2, also print its metadata and honour
    ``-version``.
    """
    location = locate(run, exact=True)
    version = run.flags.get_int("version")
    query = {"version": version} if version and location.version == 2 else None
    path = location.path("data")
    with run.on_error(f"Error reading {path}"):
        secret = run.echoing_client.read(path, query)
    if secret is None:
        run.hint = run.hint or folder_hint(run, location)
        raise CommandError(f"No value found at {path}")
    if not location.key and sys.stderr.isatty():  # For a mount, the server returns only a warning.
        terminal.warn(f"{folder_hint(run, location)}\n")
    field = run.flags.get_string("field")
    if secret.get("wrap_info"):
        return run.print_secret(secret, field)
    data, metadata = split_data_and_metadata(secret, path) if location.version == 2 else (secret.get("data") or {}, {})
    if field and location.version == 2:
        if data is None:
            raise CommandError(f"No data found at {path}")
        return run.print_field({"data": data, **data}.get(field), field, "map", data)
    if field:
        return run.print_secret(secret, field)
    if not run.is_table:
        return run.print_secret(secret)
    run.print_warnings(secret)
    if location.version == 2:
        print_section("Secret Path", path)
        if metadata:
            print_titled_table(run, "Metadata", metadata)
            print()
    if data:
        print_titled_table(run, "Data", data)
    return 0


def put(run: Invocation) -> int:
    """Write a KV secret, and warn about keys of the previous version that the new one lacks."""
    data = fields_to_write(run)
    location = locate(run)
    path = location.path("data")
    previous = read_before_write(run, location)
    body: dict[str, Any] = data
    if location.version == 2:
        body = {"data": data, "options": cas_option(run)}
    with run.on_error(f"Error writing data to {path}"):
        secret = run.echoing_client.write(path, body)
    code = print_write_response(run, secret, path, location)
    if run.hint and ((secret or {}).get("data") or {}).get("version") == 1:
        terminal.warn(f"\n{run.hint}")
    previous |= read_after_write(run, location, secret)
    if dropped := sorted(previous.keys() - data.keys()):
        terminal.warn(
            f"\nThe new version no longer has: {', '.join(dropped)}. The old version still has them. "
            'To change only some keys, use "caveau kv patch".'
        )
    warn_about_changes(previous, data)
    return code


def cas_option(run: Invocation) -> dict[str, int]:
    """Return the check-and-set option for a KV v2 write, or an empty dict if ``-cas`` is not set."""
    return {"cas": run.flags.get_int("cas")} if run.flags.get_int("cas") > -1 else {}


def print_write_response(run: Invocation, secret: Secret | None, path: str, location: KvLocation) -> int:
    """Print the response to a KV write, and return the exit code."""
    if secret is None:
        return run.print_success(f"Data written to: {path}")
    field = run.flags.get_string("field")
    if field or not run.is_table or secret.get("wrap_info"):
        return run.print_secret(secret, field)
    run.print_warnings(secret)
    print_section("Secret Path", path)
    return print_titled_table(run, "Metadata", secret.get("data") or {})


def delete(run: Invocation) -> int:
    """Run ``kv delete``: delete a secret. For KV version 2, this soft-deletes the latest version, or those in
    ``-versions``.
    """
    location, version_numbers = locate(run), parse_versions(run)
    path = location.path("data")
    if version_numbers and location.version == 1:
        raise CommandError("Deleting versions is not supported on KV Version 1", 1)
    warn_about_mistaken_deletion(run, location)
    with run.on_error(f"Error deleting {path}"):
        secret = (
            run.echoing_client.write(location.path("delete"), {"versions": version_numbers})
            if version_numbers
            else run.echoing_client.delete(path)
        )
    if secret is None:
        if not version_numbers and can_warn(run):
            warn_after_deletion(run, location.name)
        return run.print_success(f"Data deleted (if it existed) at: {path}")
    return run.print_secret(secret, run.flags.get_string("field"))


def undelete(run: Invocation) -> int:
    return _apply_to_versions(run, "undelete")


def _require_undeleted(run: Invocation, location: KvLocation, numbers: list[str]) -> None:
    """As in Vault, the server ignores a version that is missing or destroyed. Raises CommandError."""
    try:
        versions = response_data(run.client.read(location.path("metadata"))).get("versions") or {}
    except ClientError:  # the token may lack permission to read the metadata
        return
    if lost := [number for number in numbers if versions.get(number.lstrip("0"), {"destroyed": True})["destroyed"]]:
        raise CommandError(f"These versions are missing or destroyed, and were not undeleted: {', '.join(lost)}")


def destroy(run: Invocation) -> int:
    return _apply_to_versions(run, "destroy")


def _apply_to_versions(run: Invocation, action: str) -> int:
    """Undelete or destroy (``action``) the versions in ``-versions``. Raises CommandError on a KV v1 mount."""
    version_numbers = parse_versions(run)
    if not version_numbers:
        raise CommandError(f'No versions provided, use the "-versions" flag to specify the version to {action}.', 1)
    location = locate(run)
    if location.version == 1:
        raise CommandError(f"{action.title()} not supported on KV Version 1", 1)
    path = location.path(action)
    with run.on_error(f"Error writing data to {path}"):
        secret = run.echoing_client.write(path, {"versions": version_numbers})
    if action == "undelete" and can_warn(run):
        _require_undeleted(run, location, version_numbers)
    return run.print_secret(secret) if secret else run.print_success(f"Data written to: {path}")


def list_(run: Invocation) -> int:
    return _list(run, scan=False)


def scan(run: Invocation) -> int:
    return _list(run, scan=True)


def _list(run: Invocation, scan: bool) -> int:
    """Print the keys in a KV folder, recursively if ``scan`` is set, and return the exit code."""
    if not run.args and not run.flags.get_string("mount"):
        raise CommandError("Not enough arguments (expected 1, got 0)", 1)
    path = locate(run).path("metadata")
    with run.on_error(f"Error {'scanning' if scan else 'listing'} {path}"):
        secret = run.echoing_client.list(path, scan=scan)
    return print_keys(run, secret, path)


def copy(run: Invocation) -> int:
    return _copy_or_move(run, "copy", "Copied")


def move(run: Invocation) -> int:
    return _copy_or_move(run, "move", "Moved")


def _copy_or_move(run: Invocation, action: str, past_tense: str) -> int:
    """Copy or move (``action``) a secret or folder on the server. ``past_tense`` is the verb of the success message."""
    mount = path_argument(run.flags.get_string("mount"))
    source, target = ("/".join(filter(None, (mount, path.strip().lstrip("/")))) for path in run.args)
    with run.on_error(f"Error {action.removesuffix('e')}ing {source} to {target}"):
        client = run.client if run.is_table else run.echoing_client
        secret = client.write(f"sys/{action}", {"from": source, "to": target}, "POST") or {}
    if action == "move" and secret.get("data"):
        warn_after_move(run, source)
    if not run.is_table:
        return run.print_secret(secret)
    run.print_warnings(secret)
    count = (secret.get("data") or {}).get("secrets")
    return run.print_success(f"{past_tense} {source} to {target} ({count} {'secret' if count == 1 else 'secrets'})")


def restore(run: Invocation) -> int:
    """Restore a KV v2 secret that was deleted together with its metadata."""
    location = locate(run)
    if location.version == 1:
        raise CommandError("KV version 1 does not retain deleted secrets", 1)
    with run.on_error(f"Error restoring {location.path('data')}"):
        run.client.write(location.path("restore"), {}, "POST")
    return run.print_success(f"Restored: {location.path('data')}")


def enable_versioning(run: Invocation) -> int:
    """Run ``kv enable-versioning``: upgrade a KV mount to version 2 by tuning it."""
    mount = path_argument(run.args[0]) + "/"
    body = {"options": {"version": "2"}, "default_lease_ttl": "", "max_lease_ttl": "", "force_no_cache": False}
    with run.on_error(f"Error tuning secrets engine {mount}"):
        run.client.write(f"sys/mounts/{mount}tune", body, "POST")
    return run.echo(f"Success! Tuned the secrets engine at: {mount}")


def print_section(title: str, text: str) -> None:
    """Print a title above one line."""
    print(f"{_format_heading(title, len(text))}\n{text}\n")


def print_titled_table(run: Invocation, title: str, data: dict[str, Any], order: Sequence[str] | None = None) -> int:
    """Print a title above a Key/Value table. ``order`` lists the keys to show; the default is all, sorted."""
    print(_format_heading(title, max(map(len, data), default=0) + len("    Value")))
    return (
        run.print_table(envelope.data_rows(data))
        if order is None
        else run.print_table([(k, values.to_text(data[k])) for k in order])
    )


def _format_heading(title: str, width: int) -> str:
    """Center ``title`` between runs of "=" so that the heading is about ``width`` characters wide."""
    signs = width - len(title) - 2
    signs = 4 if signs <= 0 else signs + signs % 2
    return f"{'=' * (signs // 2)} {title} {'=' * (signs // 2)}"


KV = Group(
    "kv",
    "Manages secrets in the KV secrets engine, version 1 or 2. Specify the mount path with -mount, or as "
    "the first\n"
    "part of the secret's path.\n\n"
    "    $ caveau kv put -mount=secret db/prod password=-\n"
    "    $ caveau kv get -mount=secret db/prod",
    (
        Command(
            "copy",
            copy,
            "Copies a secret or a folder, including all versions and metadata. The destination can be in "
            "another mount.\n"
            "Requires read permission on the source secrets.\n\n"
            "    $ caveau kv copy secret/web secret/web-test",
            summary="Copy a secret or a folder",
            usage="[options] SOURCE DESTINATION",
            arity=Arity(2, 2),
            flags=(MOUNT,),
            formats=True,
        ),
        Command(
            "delete",
            delete,
            "Deletes the latest version of a secret, or the versions listed in -versions. In KV version "
            "2, you can restore\n"
            'deleted versions with "caveau kv undelete".\n\n'
            "    $ caveau kv delete -mount=secret -versions=3,4 db/prod",
            summary="Delete versions of a secret",
            usage="[options] PATH",
            arity=ONE,
            flags=(MOUNT, VERSIONS),
            formats=True,
            field=True,
        ),
        Command(
            "destroy",
            destroy,
            "Permanently deletes the data of the specified versions of a secret.\n\n"
            "    $ caveau kv destroy -mount=secret -versions=3 db/prod",
            summary="Permanently delete versions of a secret",
            usage="[options] KEY",
            arity=ONE,
            flags=(MOUNT, VERSIONS),
            formats=True,
        ),
        Lazy("diff", "Compare two versions or two secrets", ".commands.kv_history:DIFF"),
        Lazy("edit", "Edit a secret in your editor", ".commands.kv_edit:EDIT"),
        Command(
            "enable-versioning",
            enable_versioning,
            "Upgrades a KV version 1 mount to KV version 2, which keeps a history of each secret.\n\n"
            "    $ caveau kv enable-versioning secret",
            summary="Enable versioning for a KV mount",
            usage="[options] KEY",
            arity=ONE,
            formats=True,
        ),
        Lazy("export", "Print a secret as a .env file", ".commands.kv_dotenv:EXPORT"),
        Command(
            "get",
            get,
            "Shows a secret. The exit code is 2 if the secret does not exist.\n\n"
            "    $ caveau kv get -mount=secret -field=password db/prod",
            summary="Show a secret",
            usage="[options] KEY",
            arity=ONE,
            formats=True,
            field=True,
            flags=(MOUNT, Flag("version", "int", "Version of the secret to show. The default is the latest version.")),
        ),
        Lazy("history", "Show who changed which fields of a secret", ".commands.kv_history:HISTORY"),
        Lazy("import", "Store a .env file in a secret", ".commands.kv_dotenv:IMPORT"),
        Command(
            "list",
            list_,
            "Lists the secrets and folders under a path. A name that ends with / is a folder.\n\n"
            "    $ caveau kv list -mount=secret db",
            summary="List secrets and folders",
            usage="[options] PATH",
            arity=Arity(0, 1, "1"),
            flags=(MOUNT,),
            formats=True,
        ),
        Lazy("metadata", "Manage the metadata of a secret", ".commands.kv_metadata:METADATA"),
        Command(
            "move",
            move,
            "Moves or renames a secret or a folder, including all versions and metadata. The destination "
            "can be in\n"
            "another mount. Requires read permission on the source secrets. Grants follow only if you may\n"
            "change them, and a warning says who loses access.\n\n"
            "    $ caveau kv move secret/web secret/shop/web",
            summary="Move or rename a secret or a folder",
            usage="[options] SOURCE DESTINATION",
            arity=Arity(2, 2),
            flags=(MOUNT,),
            formats=True,
        ),
        Lazy("patch", "Update some fields of a secret", ".commands.kv_patch:PATCH"),
        Command(
            "put",
            as_machine(put),
            "Writes a secret. The new version contains only the fields that you specify. To keep the "
            "existing fields, use\n"
            '"caveau kv patch".\n\n'
            "    $ caveau kv put -mount=secret db/prod user=app password=-\n"
            "    $ caveau kv put -generate=password secret/db/prod user=app\n\n"
            "On a terminal, put, patch and import warn if you have changed a value such as a database password. For\n"
            "that, they read the previous version after the write, which is audited and counts against a token's use\n"
            "limit. With max_versions=1, that version is gone, so there is no warning. On KV version 1, import does\n"
            "not warn, and put reads before it writes, so a token with only one use fails. To send no extra request,\n"
            'redirect the output, for example with "| cat".',
            summary="Write a secret",
            usage="[options] KEY [DATA]",
            arity=Arity(1, None, ">1"),
            flags=(CAS, GENERATE, MACHINE, MOUNT),
            formats=True,
            field=True,
        ),
        Command(
            "restore",
            restore,
            "Restores a secret after 'kv metadata delete'. The server's keep_deleted_for setting\n"
            "determines how long a deleted secret is retained.\n\n"
            "    $ caveau kv restore -mount=secret db/prod\n\n"
            "If several secrets have been deleted at one path, this restores the last of them. To get the one before\n"
            'it, move the restored secret away with "caveau kv move", and restore again. Raft storage restores at\n'
            'most 60 MiB of versions. For a larger secret, first destroy some versions with "caveau kv destroy".',
            summary="Restore a deleted secret",
            usage="[options] KEY",
            arity=ONE,
            flags=(MOUNT,),
            formats=True,
        ),
        Lazy("rollback", "Restore an old version of a secret", ".commands.kv_patch:ROLLBACK"),
        Command(
            "scan",
            scan,
            "Lists the secrets under a path recursively.\n\n    $ caveau kv scan -mount=secret",
            summary="List secrets recursively",
            usage="[options] PATH",
            arity=Arity(0, 1, "1"),
            flags=(MOUNT,),
            formats=True,
        ),
        Command(
            "undelete",
            undelete,
            "Restores deleted versions of a secret.\n\n    $ caveau kv undelete -mount=secret -versions=3 db/prod",
            summary="Restore deleted versions of a secret",
            usage="[options] KEY",
            arity=ONE,
            flags=(MOUNT, VERSIONS),
            formats=True,
        ),
    ),
)
