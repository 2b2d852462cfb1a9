"""Copies the plugin catalog. The plugin binaries must already be in the plugin directory of the new server."""

from .servers import ServerPair

_FIELDS = ("command", "args", "sha256", "version")  # a plugin's environment cannot be read


async def copy_plugins(servers: ServerPair) -> None:
    """Register the old server's external plugins in the catalog of the new server."""
    for plugin in (await servers.old.read("sys/plugins/catalog") or {}).get("detailed") or ():
        if not plugin.get("sha256"):
            continue  # a built-in plugin
        path, version = f"sys/plugins/catalog/{plugin['type']}/{plugin['name']}", plugin.get("version")
        with servers.record_errors(f"{path} {version or ''}".strip()):
            entry = await servers.old.read(path, {"version": version} if version else None) or {}
            await servers.send(path, {name: entry[name] for name in _FIELDS if entry.get(name)})
