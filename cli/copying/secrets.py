"""Copies key-value secrets, of both versions of the engine."""

from __future__ import annotations

from collections.abc import AsyncIterator, Container
from typing import Any

from ..http_api import HttpApi
from .servers import Data, NotCopied, Servers, differs

_NO_SETTINGS: Data = {
    "custom_metadata": None, "max_versions": 0, "cas_required": False, "delete_version_after": "0s",
    "metadata_cas_required": False,
}  # fmt: skip
"""The settings of a secret that was created by writing its data."""
_KEEP = {"delete_version_after": "0s"}


async def copy_kv(servers: Servers, mount: str, version: str) -> None:
    present: set[str] = set()
    if version != "2":
        await servers.each(lambda path: _copy_value(servers, path, present), _secrets(servers, mount, present))
        return
    # delete_version_after comes last: it would also apply to versions that were written before it was set
    config = await servers.get(f"{mount}/config")
    await servers.new.write(f"{mount}/config", config | _KEEP)
    secrets = _secrets(servers, f"{mount}/metadata", present)
    await servers.each(lambda path: _copy_versions(servers, mount, path, present), secrets)
    await servers.new.write(f"{mount}/config", config)
    await servers.verify(f"{mount}/config", config, await servers.present(f"{mount}/config"))


async def _secrets(servers: Servers, folder: str, present: set[str]) -> AsyncIterator[str]:
    """The paths of all secrets below a folder. Those that the new server has too are first added to ``present``, with
    their paths there. So the others need not be looked up one by one."""
    there = servers.ids.renamed(folder)
    if found := await servers.names(folder):
        present.update(f"{there}/{name}" for name in await servers.new.list(there))
    for name in found:
        if name.endswith("/"):
            async for path in _secrets(servers, f"{folder}/{name[:-1]}", present):
                yield path
        else:
            yield f"{folder}/{name}"


async def _copy_value(servers: Servers, path: str, present: Container[str]) -> None:
    data, there = await servers.old.read(path) or {}, servers.ids.renamed(path)
    if there not in present or data != await servers.new.read(there):
        await servers.send(there, data)


async def _copy_versions(servers: Servers, mount: str, path: str, present: Container[str]) -> None:
    there = servers.ids.renamed(path)
    name, to = (each.removeprefix(f"{mount}/metadata/") for each in (path, there))
    old, new = await servers.get(path), await servers.present(there) if there in present else {}
    if not old:
        return  # it was deleted a moment ago
    copied, latest = new.get("current_version", 0), old["current_version"]
    if copied > latest or (copied and await _replaced(servers, mount, name, str(copied), old, new)):
        raise NotCopied("it has other versions on the new server. Delete it there, and copy again")
    settings = {key: old.get(key) for key in _NO_SETTINGS}
    if copied < latest:
        new = await _set(servers, there, settings | _KEEP, new)
    for version in range(copied + 1, latest + 1):
        data = await _content(servers.old, mount, name, version)
        body = {"options": {"cas": version - 1}, "data": {} if data is None else data}
        await servers.send(f"{mount}/data/{to}", body)
        if data is None:  # it was deleted, but the next version keeps its number
            await servers.new.write(f"{mount}/destroy/{to}", {"versions": [version]})
    await _set(servers, there, settings, new, exists=bool(new or latest))


async def _set(servers: Servers, path: str, settings: Data, present: Data, *, exists: bool = True) -> Data:
    """Change the settings of a secret on the new server, where it is ``present``. Returns what it is then."""
    if exists and not differs(settings, _NO_SETTINGS | present):
        return present
    number = present.get("current_metadata_version", 0)
    await servers.put(path, settings, hidden={"metadata_cas": number})
    return present | settings | {"current_metadata_version": number + 1}


async def _replaced(servers: Servers, mount: str, name: str, version: str, old: Data, new: Data) -> bool:
    """Whether the secret was deleted and written again on the old server after it was copied."""
    times = [(each.get("versions") or {}).get(version, {}).get("created_time", "") for each in (old, new)]
    if times[0] <= times[1]:
        return False
    data = await _content(servers.old, mount, name, version)
    return data is not None and data != await _content(servers.new, mount, servers.ids.renamed(name), version)


async def _content(server: HttpApi, mount: str, name: str, version: int | str) -> Any:
    """The data of a version; None if it is deleted."""
    return (await server.read(f"{mount}/data/{name}", {"version": version}) or {}).get("data")
