"""Copies key-value secrets, of both versions of the engine."""

from __future__ import annotations

from collections.abc import AsyncIterator, Container
from typing import Any

from ..http_api import HttpApi
from .servers import Data, NotCopied, ServerPair, differs

_DEFAULT_METADATA: Data = {
    "custom_metadata": None, "max_versions": 0, "cas_required": False, "delete_version_after": "0s",
    "metadata_cas_required": False,
}  # fmt: skip
"""The default metadata of a secret that was created by writing its data."""
_NO_AUTO_DELETE = {"delete_version_after": "0s"}


async def copy_kv(servers: ServerPair, mount: str, version: str) -> None:
    """Copy all secrets of a KV mount. For KV v2, also copy the mount's configuration, versions and metadata."""
    existing: set[str] = set()
    if version != "2":
        await servers.copy_each(
            lambda path: _copy_v1_secret(servers, path, existing), _walk_secrets(servers, mount, existing)
        )
        return
    # delete_version_after comes last: it would also apply to versions that were written before it was set
    config = await servers.read_source(f"{mount}/config")
    await servers.new.write(f"{mount}/config", config | _NO_AUTO_DELETE)
    secrets = _walk_secrets(servers, f"{mount}/metadata", existing)
    await servers.copy_each(lambda path: _copy_versions(servers, mount, path, existing), secrets)
    await servers.new.write(f"{mount}/config", config)
    await servers.verify(f"{mount}/config", config, await servers.read_target(f"{mount}/config"))


async def _walk_secrets(servers: ServerPair, folder: str, existing: set[str]) -> AsyncIterator[str]:
    """Yield the paths of all secrets below ``folder`` on the old server.

    Each folder's listing on the new server is first added to ``existing``, so that missing secrets need no lookup.
    """
    target_folder = servers.ids.translate(folder)
    if names := await servers.list_source(folder):
        existing.update(f"{target_folder}/{name}" for name in await servers.new.list(target_folder))
    for name in names:
        if name.endswith("/"):
            async for path in _walk_secrets(servers, f"{folder}/{name[:-1]}", existing):
                yield path
        else:
            yield f"{folder}/{name}"


async def _copy_v1_secret(servers: ServerPair, path: str, existing: Container[str]) -> None:
    """Copy a KV v1 secret, unless the new server already has the same data."""
    data, target_path = await servers.old.read(path) or {}, servers.ids.translate(path)
    if target_path not in existing or data != await servers.new.read(target_path):
        await servers.send(target_path, data)


async def _copy_versions(servers: ServerPair, mount: str, path: str, existing: Container[str]) -> None:
    """Copy the missing versions and the metadata of a KV v2 secret, preserving version numbers.

    Deleted versions are written empty and destroyed. Raises NotCopied if the new server has a diverging history.
    """
    target_path = servers.ids.translate(path)
    name, target_name = (full_path.removeprefix(f"{mount}/metadata/") for full_path in (path, target_path))
    old, new = (
        await servers.read_source(path),
        await servers.read_target(target_path) if target_path in existing else {},
    )
    if not old:
        return  # deleted since it was listed
    copied, latest = new.get("current_version", 0), old["current_version"]
    if copied > latest or (copied and await _was_recreated(servers, mount, name, str(copied), old, new)):
        raise NotCopied("it has different versions on the new server. Delete it there, and copy again")
    settings = {key: old.get(key) for key in _DEFAULT_METADATA}
    if copied < latest:
        new = await _sync_metadata(servers, target_path, settings | _NO_AUTO_DELETE, new)
    for version in range(copied + 1, latest + 1):
        data = await _read_version(servers.old, mount, name, version)
        body = {"options": {"cas": version - 1}, "data": {} if data is None else data}
        await servers.send(f"{mount}/data/{target_name}", body)
        if data is None:  # a deleted version still uses up its number
            await servers.new.write(f"{mount}/destroy/{target_name}", {"versions": [version]})
    await _sync_metadata(servers, target_path, settings, new, exists=bool(new or latest))


async def _sync_metadata(servers: ServerPair, path: str, settings: Data, current: Data, *, exists: bool = True) -> Data:
    """Write a secret's metadata ``settings`` unless its ``current`` metadata matches, and return the new metadata."""
    if exists and not differs(settings, _DEFAULT_METADATA | current):
        return current
    metadata_version = current.get("current_metadata_version", 0)
    await servers.write_verified(path, settings, write_only={"metadata_cas": metadata_version})
    return current | settings | {"current_metadata_version": metadata_version + 1}


async def _was_recreated(servers: ServerPair, mount: str, name: str, version: str, old: Data, new: Data) -> bool:
    """Return whether the secret was deleted and recreated on the old server after ``version`` was copied."""
    times = [(metadata.get("versions") or {}).get(version, {}).get("created_time", "") for metadata in (old, new)]
    if times[0] <= times[1]:
        return False
    data = await _read_version(servers.old, mount, name, version)
    return data is not None and data != await _read_version(servers.new, mount, servers.ids.translate(name), version)


async def _read_version(server: HttpApi, mount: str, name: str, version: int | str) -> Any:
    """Return the data of a KV v2 version, or None if it is deleted."""
    return (await server.read(f"{mount}/data/{name}", {"version": version}) or {}).get("data")
