"""Copies a single mount."""

from __future__ import annotations

import asyncio

from caveau.cli.client import Client
from caveau.cli.copying.mounts import copy_mount
from caveau.cli.copying.servers import Mount, ServerPair
from caveau.cli.http_api import HttpApi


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
