"""Copies key-value secrets, of both versions of the engine."""

from collections.abc import AsyncIterator, Container, Iterable
from typing import Any

from ..cli.http.async_api import HttpApi
from .servers import Data, NotCopied, ServerPair, differs

_DEFAULT_METADATA: Data = {
    "custom_metadata": None, "max_versions": 0, "cas_required": False, "delete_version_after": "0s",
    "metadata_cas_required": False,
}  # fmt: skip
"""The default metadata of a secret that was created by writing its data."""
_NO_AUTO_DELETE = {"delete_version_after": "0s"}
_DEFAULT_MAX_VERSIONS = 10
_REMEDY = "Delete it there, and copy again"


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
    await servers.copy_each(lambda path: _copy_versions(servers, mount, config, path, existing), secrets)
    await servers.new.write(f"{mount}/config", config)
    await servers.verify(f"{mount}/config", config, await servers.read_target(f"{mount}/config"))


async def _walk_secrets(servers: ServerPair, folder: str, existing: set[str]) -> AsyncIterator[str]:
    """Yield the paths of all secrets below ``folder`` on the old server.

    Each folder's listing on the new server is first added to ``existing``, so that missing secrets need no lookup.
    """
    target_folder = servers.ids.translate(folder)
    names, target_names = await servers.list_source(folder), await servers.new.list(target_folder)
    existing.update(f"{target_folder}/{name}" for name in target_names)
    for name in target_names.keys() - map(servers.ids.translate, names):
        servers.report_leftover(f"{target_folder}/{name}")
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


async def _copy_versions(servers: ServerPair, mount: str, config: Data, path: str, existing: Container[str]) -> None:
    """Copy the missing versions and the metadata of a KV v2 secret, preserving version numbers.

    Deleted versions are written empty and destroyed. Raises NotCopied if the new server has a diverging history, and
    reports the versions that can be read on only one server.
    """
    target_path = servers.ids.translate(path)
    name, target_name = (full_path.removeprefix(f"{mount}/metadata/") for full_path in (path, target_path))
    old = await servers.read_source(path)
    new = await servers.read_target(target_path) if target_path in existing else {}
    if not old:
        return  # deleted since it was listed
    copied, latest = new.get("current_version", 0), old["current_version"]
    if copied > latest:
        raise NotCopied(f"it has different versions on the new server. {_REMEDY}")
    shared, only_old, only_new = await _compare_versions(servers, mount, name, old, new)
    settings = {key: old.get(key) for key in _DEFAULT_METADATA}
    if copied < latest:
        room = _room_for_history(old, new, config, is_related=bool(shared))
        new = await _sync_metadata(servers, target_path, settings | _NO_AUTO_DELETE | room, new)
    for version in range(copied + 1, latest + 1):
        data = await _read_version(servers.old, mount, name, version)
        body = {"options": {"cas": version - 1}, "data": {} if data is None else data}
        await servers.send(f"{mount}/data/{target_name}", body)
        if data is None:  # a deleted version still uses up its number
            await servers.new.write(f"{mount}/destroy/{target_name}", {"versions": [version]})
    await _sync_metadata(servers, target_path, settings, new, exists=bool(new or latest))
    if only_old:
        servers.report(path, f"the new server lacks these versions: {_join(only_old)}. {_REMEDY}")
    # The new versions may have displaced the same old ones as on the old server.
    only_new = [each for each in only_new if await _read_version(servers.new, mount, target_name, each) is not None]
    if deleted := [each for each in only_new if str(each) in old["versions"]]:
        servers.report(
            path, f"these versions are deleted only on the old server: {_join(deleted)}. Delete them on the new one"
        )
    if unknown := [each for each in only_new if each not in deleted]:
        servers.warnings.append(
            f"{servers.namespace + target_path!r} now has the old server's data. These earlier versions are only on "
            f"the new server, where a write can displace them: {_join(unknown)}."
        )


def _join(versions: Iterable[int]) -> str:
    return ", ".join(map(str, versions))


async def _compare_versions(
    servers: ServerPair, mount: str, name: str, old: Data, new: Data
) -> tuple[list[int], list[int], list[int]]:
    """Compare the data of the versions that were copied before, given the ``old`` and the ``new`` metadata.

    Returns the versions that can be read on both servers, only on the old one, and only on the new one. Raises
    NotCopied if a version has different data.
    """
    shared, only_old, only_new = [], [], []
    for version in sorted({int(number) for metadata in (old, new) for number in metadata.get("versions") or ()}):
        if version > new.get("current_version", 0):
            break
        old_data = await _read_version(servers.old, mount, name, version)
        new_data = await _read_version(servers.new, mount, servers.ids.translate(name), version)
        if old_data is not None and new_data is None:
            only_old.append(version)
        elif old_data is None and new_data is not None:
            only_new.append(version)
        elif old_data != new_data:
            raise NotCopied(f"it has different versions on the new server. {_REMEDY}")
        elif old_data is not None:
            shared.append(version)
    return shared, only_old, only_new


def _room_for_history(old: Data, new: Data, config: Data, *, is_related: bool) -> Data:
    """Return the setting that keeps the ``old`` versions during the copy, and the ``new`` ones that may be unrelated.

    A lowered limit applies only at the next write.
    """
    own = [int(number) for number, version in (new.get("versions") or {}).items() if not version["destroyed"]]
    # Without a shared version, an outdated copy looks like the new server's own secret, so nothing is displaced.
    kept = own if own and (not is_related or _was_kept(min(own), old, new, config)) else []
    oldest = min((*map(int, old.get("versions") or ()), *kept), default=old["current_version"])
    count = old["current_version"] - oldest + 1
    return {"max_versions": count} if count > _version_limit(old, config) else {}


def _was_kept(version: int, old: Data, new: Data, config: Data) -> bool:
    """Return whether an earlier run has raised the limit in order to keep this version on the new server."""
    limit = _version_limit(new, config)
    last_fitting = version + limit - 1
    # An interrupted run has left the limit raised, up to a version that it has not written.
    is_raised = limit > _version_limit(old, config)
    was_interrupted = is_raised and new["current_version"] < last_fitting <= old["current_version"]
    return bool(was_interrupted or new["current_version"] > last_fitting)


def _version_limit(metadata: Data, config: Data) -> int:
    return max(metadata.get("max_versions") or 0, config.get("max_versions") or 0) or _DEFAULT_MAX_VERSIONS


async def _sync_metadata(servers: ServerPair, path: str, settings: Data, current: Data, *, exists: bool = True) -> Data:
    """Write a secret's metadata ``settings`` unless its ``current`` metadata matches, and return the new metadata."""
    if exists and not differs(settings, _DEFAULT_METADATA | current):
        return current
    metadata_version = current.get("current_metadata_version", 0)
    await servers.write_verified(path, settings, write_only={"metadata_cas": metadata_version})
    return current | settings | {"current_metadata_version": metadata_version + 1}


async def _read_version(server: HttpApi, mount: str, name: str, version: int) -> Any:
    """Return the data of a KV v2 version, or None if it is deleted."""
    return (await server.read(f"{mount}/data/{name}", {"version": version}) or {}).get("data")
