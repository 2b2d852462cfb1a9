"""Fetches the paths and names that shell completion offers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Literal

from .commands.kv_mount import KvLocation, lookup_mount
from .errors import CommandError, SetupError
from .flags import Flags
from .http.client import Client, ClientError
from .http.settings import Settings
from .identity_names import is_machine, list_summaries

Kind = Literal["policy", "kv-mount", "kv-path", "api-path", "user", "group", "machine", "app"]

_LIST_PATHS = {"policy": "sys/policies/acl", "group": "identity/group/name", "app": "identity/oidc/client"}
_TIMEOUT_SECONDS = 3.0  # The shell accepts no input while it waits.


def matching_names(kind: Kind, prefix: str, flags: Flags, mount: str = "", machine: str | None = None) -> list[str]:
    """Return the names that start with ``prefix``, or none after any error. Paths are relative to ``mount``, if set.

    ``machine`` is the machine to log in as. With "", it is the one that this user has joined as, if any.
    """
    try:
        with _logged_in(flags, machine) as client:
            return _matching_names(client, kind, prefix, mount)
    except (SetupError, CommandError, ClientError):
        return []


@contextmanager
def _logged_in(flags: Flags, machine: str | None) -> Iterator[Client]:
    from .machines.credentials import default_machine, joined_machines, load_credential

    if machine is None or not (machine or joined_machines()):
        settings = Settings.from_flags(flags)
        # Response wrapping, MFA codes and dry runs are meant for the command itself.
        yield Client(settings).with_settings(
            headers=settings.proxy_headers, timeout=_TIMEOUT_SECONDS, retries=0, dry_run_format=""
        )
        return
    credential = load_credential(machine or default_machine())
    client = credential.client(_TIMEOUT_SECONDS)
    client = client.with_settings(token=credential.log_in(client)["client_token"])
    try:
        yield client
    finally:
        with suppress(ClientError):
            client.write("auth/token/revoke-self")


def _matching_names(client: Client, kind: Kind, prefix: str, mount: str) -> list[str]:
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
    """Return the names of a kind, or the entries of the folder in which ``prefix`` ends. Raises ClientError."""
    if kind in _LIST_PATHS:
        return client.list_keys(_LIST_PATHS[kind])
    if kind == "user":
        return [entity["name"] for entity in list_summaries(client, "entity").values() if not is_machine(entity)]
    if kind == "machine":
        return [machine["name"] for machine in client.request_data("GET", "identity/machine").get("machines", ())]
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
