"""Copies a single mount."""

import asyncio

from caveau.cli.http.async_api import HttpApi
from caveau.cli.http.client import Client
from caveau.copying.mounts import copy_mount
from caveau.copying.servers import Mount, ServerPair


def copy_one_mount(old: Client, new: Client, path: str) -> ServerPair:
    """Copy the mount at ``path``, which is named after its type and has the ID 1 in the storage of ``old``."""
    apis = [HttpApi(client) for client in (old, new)]
    servers = ServerPair(*apis)
    try:
        asyncio.run(copy_mount(servers, Mount(path, path, "1")))
    finally:
        for api in apis:
            api.close()
    return servers
