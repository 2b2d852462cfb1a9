"""Copies the plugin catalog. The programs themselves must be in the plugin directory of the new server."""

from __future__ import annotations

from .servers import Servers

_FIELDS = ("command", "args", "sha256", "version")  # nobody can read the environment of a program


async def copy_plugins(servers: Servers) -> None:
    for each in (await servers.old.read("sys/plugins/catalog") or {}).get("detailed") or ():
        if not each.get("sha256"):
            continue  # it is part of the server
        path, version = f"sys/plugins/catalog/{each['type']}/{each['name']}", each.get("version")
        with servers.noting(f"{path} {version or ''}".strip()):
            shown = await servers.old.read(path, {"version": version} if version else None) or {}
            await servers.send(path, {name: shown[name] for name in _FIELDS if shown.get(name)})
