"""Find the mount of a key-value path, and the version of the engine there."""

from __future__ import annotations

import shlex
import sys
from typing import Any, NamedTuple

from .. import terminal
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, Client, ClientError, normalize_path, response_data
from ..invocation import Invocation
from .data import path_argument

MOUNT = Flag(
    "mount",
    "string",
    "Path of the KV mount. If set, the secret's path is relative to the mount. Otherwise, the secret's "
    "path must start with the mount path.",
)
VERSIONS = Flag("versions", "strings", "Version numbers, separated by commas.")


class KvLocation(NamedTuple):
    """The location of a KV secret: its mount (without surrounding slashes), its key, and the engine version."""

    mount: str
    key: str
    version: int

    @property
    def name(self) -> str:
        """The path that users type, without ``data/``."""
        return "/".join(filter(None, (self.mount, self.key)))

    def path(self, part: str) -> str:
        """Return the API path. For KV v2, ``part`` (``data``, ``metadata``, ...) is inserted after the mount."""
        middle = part if self.version == 2 else ""
        return "/".join(filter(None, (self.mount, middle, self.key)))


def locate(run: Invocation, *, exact: bool = False, position: int = 0) -> KvLocation:
    """Resolve the argument at ``position`` to a mount and a key by querying the server. Raises CommandError.

    Surrounding spaces are removed unless ``exact`` is set, because "app " and "app" can be different secrets.
    """
    argument = run.args[position] if run.args else ""
    text = normalize_path(argument if exact else argument.strip()).lstrip("/")  # ".." cannot leave the mount
    mount = path_argument(run.flags.get_string("mount"))
    try:
        mount_path, version = lookup_mount(run.client, mount or text)
    except ClientError as e:
        hint = ""
        if run.client.settings.dry_run_format:
            hint = ("\n\nThe KV version must be known to print this request. Use a token that can read "
                    f"{mount or text}.")  # fmt: skip
        elif isinstance(e, APIError) and e.status == 403 and sys.stdout.isatty():
            hint = _usable_mounts_hint(run.client)
        raise CommandError(f"{e}{hint}") from e
    location = (
        KvLocation(mount, text, version)
        if mount
        else KvLocation(mount_path, text.removeprefix(mount_path).strip("/"), version)
    )
    run.hint = _api_path_hint(location)
    return location


def _api_path_hint(location: KvLocation) -> str:
    """Return a hint if a KV v2 key starts with ``data/`` or ``metadata/`` like an API path, and otherwise ""."""
    part, _, key = location.key.partition("/")
    if location.version == 1 or part not in ("data", "metadata"):
        return ""
    suggestion = "/".join(filter(None, (location.mount, key)))
    api_path = f"{location.mount}/{location.key}"
    return f"caveau kv adds data/ and metadata/ automatically. For the API path {api_path}, use {suggestion}"


def is_mistaken_api_path(run: Invocation, location: KvLocation) -> bool:
    """Return whether the user seems to have passed an API path by mistake, and no secret exists at that key."""
    try:
        return bool(run.hint) and run.client.read(location.path("metadata"), preflight=True) is None
    except ClientError:  # the token may lack permission to read the metadata
        return False


def warn_about_mistaken_deletion(run: Invocation, location: KvLocation) -> None:
    """As in Vault, deleting a missing secret succeeds, which hides these mistakes."""
    if is_mistaken_api_path(run, location):
        terminal.warn(f"{run.hint}\n")
    elif run.args[0].endswith("/"):
        terminal.warn("This deletes only a secret with the folder's name, and none of the secrets in the folder.\n")


def folder_hint(run: Invocation, location: KvLocation) -> str:
    """Return a hint if the path, which has no secret, is a folder. A script sends no request for this."""
    try:
        is_folder = not location.key or run.args[0].endswith("/")
        if is_folder or (sys.stderr.isatty() and run.client.list_keys(location.path("metadata"))):
            return f"To list the secrets in a folder, run: {kv_command(run, 'list', location.name)}"
    except ClientError:  # the token may lack permission to list
        pass
    return ""


def kv_command(run: Invocation, subcommand: str, *arguments: str) -> str:
    """Return a command line to suggest, for the same server and namespace. Its paths must include the mount."""
    names = "address", "namespace", "ca-cert"
    flags = [f"-{name}={run.flags.get_string(name)}" for name in names if run.flags.is_set(name)]
    return shlex.join(["caveau", "kv", subcommand, *flags, *arguments])


def _usable_mounts_hint(client: Client) -> str:
    """Return a hint that lists the KV mounts that the token can use, in case the mount was mistyped, or ""."""
    try:
        engines = client.request_data("GET", "sys/internal/ui/mounts").get("secret") or {}
    except ClientError:
        return ""
    mounts = ", ".join(sorted(path for path, entry in engines.items() if entry.get("type") in ("kv", "generic")))
    return f"\n\nCheck that an engine is mounted at this path. Available mounts: {mounts}" if mounts else ""


def split_data_and_metadata(secret: Secret | None, path: str) -> tuple[dict[str, Any] | None, dict[str, Any]]:
    """Split a KV v2 response into its data (None if deleted) and its metadata (empty if the version does not exist)."""
    body = (secret or {}).get("data") or {}
    data, metadata = body.get("data"), body.get("metadata") or {}
    if not isinstance(data, dict | None) or not isinstance(metadata, dict):
        raise CommandError(f"The response for {path} is not from a KV secrets engine")
    return data, metadata


def read_fields(
    run: Invocation, location: KvLocation, version: int = 0, *, preflight: bool = False
) -> tuple[dict[str, Any] | None, dict[str, Any]]:
    """Return the data of a secret (None if it is missing or deleted) and the metadata of that version, if any."""
    path = location.path("data")
    query = {"version": version} if version and location.version == 2 else None
    with run.on_error(f"Error reading {path}"):
        secret = run.client.read(path, query, preflight=preflight)
        response_data(secret)  # It rejects a response that -wrap-ttl has wrapped.
    if secret is None:
        return None, {}
    return split_data_and_metadata(secret, path) if location.version == 2 else (secret.get("data"), {})


def parse_versions(run: Invocation) -> list[str]:
    """Return the version numbers in ``-versions``.

    Raises CommandError if the flag is set but empty, because the command would otherwise act on the latest version.
    """
    numbers = [part for value in run.flags.get_strings("versions") for part in map(str.strip, value.split(",")) if part]
    if run.flags.is_set("versions") and not numbers:
        raise CommandError("No version number provided", 1)
    return numbers


def lookup_mount(client: Client, path: str) -> tuple[str, int]:
    """Return the mount that contains ``path``, and its KV version. Old servers without this endpoint yield ("", 1)."""
    return lookup_typed_mount(client, path)[:2]


def lookup_typed_mount(client: Client, path: str) -> tuple[str, int, str]:
    """Like ``lookup_mount``, but also return the type of the engine.

    The lookup omits the client's wrap TTL, which is meant for the main request.
    """
    headers = {name: value for name, value in client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
    try:
        secret = client.with_settings(headers=headers).read_strict(f"sys/internal/ui/mounts/{path}")
    except APIError as e:
        if e.status == 404:
            return "", 1, ""
        raise
    data = (secret or {}).get("data") or {}
    options = data.get("options")
    versioned = isinstance(options, dict) and options.get("version") == "2"
    return str(data.get("path") or "").strip("/"), 2 if versioned else 1, str(data.get("type") or "")
