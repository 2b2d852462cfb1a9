"""Find the mount of a key-value path, and the version of the engine there."""

from __future__ import annotations

import sys
from typing import Any, NamedTuple

from ..client import APIError, Client, ClientError, clean
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .data import path_argument

MOUNT = Flag("mount", "string", "The path of the mount. The argument is then the path inside the mount. "
             "Without it, the argument starts with the path of the mount.")  # fmt: skip
VERSIONS = Flag("versions", "strings", "Version numbers, separated by commas.")


class Place(NamedTuple):
    """A key in a mount. ``mount`` has no leading or trailing slash."""

    mount: str
    key: str
    version: int

    def path(self, part: str) -> str:
        """The API path. In version 2, ``part`` (``data``, ``metadata``, ...) is inserted after the mount."""
        middle = part if self.version == 2 else ""
        return "/".join(filter(None, (self.mount, middle, self.key)))


def locate(run: Invocation, *, exact: bool = False) -> Place:
    """Ask the server which mount the first argument belongs to. Raises CommandError.

    Surrounding spaces are removed, unless ``exact`` is set: "app " can be another secret than "app".
    """
    argument = run.args[0] if run.args else ""
    text = clean(argument if exact else argument.strip()).lstrip("/")  # ".." cannot leave the mount
    mount = path_argument(run.flags.text("mount"))
    try:
        found, version = mount_of(run.client, mount or text)
    except ClientError as e:
        hint = ""
        if run.client.settings.show:
            hint = ("\n\nTo print this request, the engine's version must be known. Use a token that may read "
                    f"{mount or text}.")  # fmt: skip
        elif isinstance(e, APIError) and e.status == 403 and sys.stdout.isatty():
            hint = _usable(run.client)
        raise CommandError(f"{e}{hint}") from e
    place = Place(mount, text, version) if mount else Place(found, text.removeprefix(found).strip("/"), version)
    run.hint = _of_api(place)
    return place


def _of_api(place: Place) -> str:
    """What to say about a path that seems to be one of the API."""
    part, _, key = place.key.partition("/")
    if place.version == 1 or part not in ("data", "metadata"):
        return ""
    right = "/".join(filter(None, (place.mount, key)))
    return f"caveau kv adds data/ and metadata/ itself. For {place.mount}/{place.key} of the API, give it {right}"


def is_missing(run: Invocation, place: Place) -> bool:
    """Return whether a path seems to be one of the API, and there is no such key."""
    try:
        return bool(run.hint) and run.client.read(place.path("metadata"), preflight=True) is None
    except ClientError:  # the token may not look
        return False


def _usable(client: Client) -> str:
    """For a person who may have mistyped the mount: name those that the token can use."""
    try:
        found = client.answer("GET", "sys/internal/ui/mounts").get("secret") or {}
    except ClientError:
        return ""
    mounts = ", ".join(sorted(path for path, entry in found.items() if entry.get("type") in ("kv", "generic")))
    return f"\n\nIs there an engine at this path? You can use: {mounts}" if mounts else ""


def halves(secret: Secret | None, path: str) -> tuple[dict[str, Any] | None, dict[str, Any]]:
    """The data of a version (None if it is deleted) and its metadata (empty if there is no such version)."""
    found = (secret or {}).get("data") or {}
    data, metadata = found.get("data"), found.get("metadata") or {}
    if not isinstance(data, dict | None) or not isinstance(metadata, dict):
        raise CommandError(f"The answer for {path} is not from a key-value engine")
    return data, metadata


def versions(run: Invocation) -> list[str]:
    """The values of the ``-versions`` flag. Raises CommandError if the flag is empty, because the latest version would
    be used instead."""
    found = [part for given in run.flags.texts("versions") for part in map(str.strip, given.split(",")) if part]
    if run.flags.given("versions") and not found:
        raise CommandError("No version number provided", 1)
    return found


def mount_of(client: Client, path: str) -> tuple[str, int]:
    """The mount that contains ``path``, and its version. Old servers without this endpoint have version 1.

    The client's wrap TTL is removed, because it belongs to the request that follows.
    """
    plain = {name: value for name, value in client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
    try:
        secret = client.with_(headers=plain).read_strict(f"sys/internal/ui/mounts/{path}")
    except APIError as e:
        if e.status == 404:
            return "", 1
        raise
    data = (secret or {}).get("data") or {}
    options = data.get("options")
    versioned = isinstance(options, dict) and options.get("version") == "2"
    return str(data.get("path") or "").strip("/"), 2 if versioned else 1
