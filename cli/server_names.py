"""Fetches the mounts, secret paths and policy names that shell completion offers."""

from __future__ import annotations

from typing import Literal

from .client import Client, ClientError
from .client_settings import Settings
from .commands.kv_mount import KvLocation, lookup_mount
from .errors import SetupError
from .flags import Flags

Kind = Literal["policy", "kv-mount", "kv-path", "api-path"]

_TIMEOUT_SECONDS = 3.0  # The shell accepts no input while it waits.


def matching_names(kind: Kind, prefix: str, flags: Flags, mount: str = "") -> list[str]:
    """Return the names that start with ``prefix``, or none after any error. Paths are relative to ``mount``, if set."""
    try:
        settings = Settings.from_flags(flags)
    except SetupError:
        return []
    # Response wrapping, MFA codes and dry runs are meant for the command itself.
    client = Client(settings).with_settings(
        headers=settings.proxy_headers, timeout=_TIMEOUT_SECONDS, retries=0, dry_run_format=""
    )
    base = f"{mount.strip('/')}/" if mount else ""

    def fetch(start: str) -> list[str]:
        try:
            return [name for name in _candidates(client, kind, start) if name.startswith(start)]
        except ClientError:
            return []

    names = fetch(base + prefix)
    if len(names) == 1 and names[0].endswith("/"):
        names += fetch(names[0])  # After a single match, the shell would end the word with a space.
    return [name.removeprefix(base) for name in names]


def _candidates(client: Client, kind: Kind, prefix: str) -> list[str]:
    """Return the policies, the mounts, or the entries of the folder in which ``prefix`` ends. Raises ClientError."""
    if kind == "policy":
        return client.list_keys("sys/policies/acl")
    engines = client.request_data("GET", "sys/internal/ui/mounts").get("secret") or {}
    mounts = [path for path, entry in engines.items() if kind == "api-path" or entry.get("type") in ("kv", "generic")]
    if kind == "kv-mount":
        return [path.rstrip("/") for path in mounts]
    folder = prefix[: prefix.rfind("/") + 1]
    if not folder or any(path.startswith(prefix) and path != prefix for path in mounts):
        return mounts
    mount, version = lookup_mount(client, folder)
    key = folder.removeprefix(f"{mount}/")
    if kind == "api-path" and version == 2:
        if not key:
            return [f"{folder}data/", f"{folder}metadata/"]
        key = key.partition("/")[2]
    return [folder + name for name in client.list_keys(KvLocation(mount, key, version).path("metadata"))]
