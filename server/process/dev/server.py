"""The additional startup and shutdown steps of ``server -dev``, including ``-dev-control`` and ``-dev-three-node``."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from ..os_integration import print_line
from .dev import (
    DevKeys,
    DevOptions,
    add_engines,
    clear_unfinished,
    dev_banner,
    open_dev,
    remove_cluster_json,
    write_cluster_json,
)

if TYPE_CHECKING:
    from ...config import ServerConfig
    from ...core import Core
    from ..frontend import Frontend
    from .cluster import DevCluster, DevNode
    from .control import DevControl


class DevServer:
    """The state that only a dev server has. The server process calls the public methods in the order of definition."""

    def __init__(self, options: DevOptions, frontend: Frontend, shutdown_requested: asyncio.Event) -> None:
        self.options = options
        self._frontend, self._shutdown_requested = frontend, shutdown_requested
        self._keys: DevKeys | None = None
        self._cluster: DevCluster | None = None
        self._peers = contextlib.AsyncExitStack()  # stops the other nodes of ``_cluster``
        self._parent: asyncio.ReadTransport | None = None  # standard input

    def remove_leftovers(self) -> None:
        """Remove the files that a killed server has left. Call this after binding the address, which proves that no
        other server is starting there.
        """
        if self.options.persist:
            clear_unfinished(self.options.persist)
        if self.options.cluster_json:
            remove_cluster_json(self.options.cluster_json)

    def add_engines(self, core: Core) -> None:
        add_engines(core, self.options)

    async def open(self, core: Core) -> None:
        """Initialize or unseal the server, and store its root token before clients can use an old one."""
        self._keys = await open_dev(core, self.options)
        if self._keys and self.options.store_token:
            await asyncio.to_thread(self.options.store_token, self._keys.root_token)

    async def complete_setup(
        self, core: Core, start_peer: Callable[[ServerConfig, contextlib.AsyncExitStack], Awaitable[DevNode]]
    ) -> None:
        """Enable ``-dev-control`` and form the ``-dev-three-node`` cluster, if they were requested.

        ``start_peer`` starts another node with the middleware of this one, and adds its shutdown to the exit stack.
        Clients that are already waiting get no response until the setup is complete.
        """
        options, keys, frontend = self.options, self._keys, self._frontend
        control = await self._enable_control(core) if options.control else None
        if keys is None:
            return
        formed = asyncio.Event()
        if options.peers:
            from .cluster import DevCluster, DevNode, hold_requests

            frontend.middleware.append(partial(hold_requests, formed=formed))
            await frontend.serve(core)  # the other nodes join through the API; clients wait in ``hold_requests``
            peers = [await start_peer(config, self._peers) for config in options.peers]
            self._cluster = DevCluster([DevNode(frontend.url, core), *peers])
            await self._cluster.form(keys.unseal_key, options.ca_pem)
        if control is not None:
            control.ready(keys, frontend.url, options.ca_pem, self._cluster)
        formed.set()

    async def _enable_control(self, core: Core) -> DevControl:
        """Enable the ``-dev-control`` endpoints (see ``DevControl``), and exit when the parent process does."""
        from ....storage.inmem import InmemStore
        from .control import DevControl, watch_parent_exit

        control = DevControl(core, core.physical if isinstance(core.physical, InmemStore) else None)
        self._frontend.middleware.append(control.wrap)
        self._parent = await watch_parent_exit(self._shutdown_requested)
        return control

    def announce(self, config: ServerConfig, *, auto_unseal: bool) -> None:
        """Write the ``-dev-cluster-json`` file if it was requested, and print the dev mode banner."""
        options, url = self.options, self._frontend.url
        urls = [node.url for node in self._cluster.nodes] if self._cluster else [url]
        if self._cluster:
            print_line(f"Cluster nodes: {' '.join(urls)}\n")
        if options.cluster_json:
            write_cluster_json(options.cluster_json, urls, options.ca_file, self._keys)
        in_memory = config.storage is None or config.storage.type == "inmem"
        print_line(dev_banner(url, options, self._keys, in_memory=in_memory, auto_unseal=auto_unseal))

    async def stop(self) -> None:
        """Stop watching the parent process, remove the ``-dev-cluster-json`` file, and stop the other nodes."""
        if self._parent is not None:
            self._parent.close()  # with warnings as errors, uvloop would otherwise wait for it forever
        if self.options.cluster_json:
            await asyncio.to_thread(remove_cluster_json, self.options.cluster_json, self._frontend.url)
        await self._peers.aclose()
