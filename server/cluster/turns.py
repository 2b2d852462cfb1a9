"""High availability with a shared store that only the server holding its lock can use."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...framework import Response
from ...framework.errors import Unavailable
from ...framework.storage import ExclusiveStore
from .role import LocalServer, Role

if TYPE_CHECKING:
    from ...framework.clock import Clock
    from ..config import ServerConfig
    from ..http.http_request import HttpRequest
    from ..requests.request import Incoming


class _Server(LocalServer, Protocol):
    config: ServerConfig
    clock: Clock

    def is_about_this_node(self, incoming: Incoming) -> bool: ...

    def is_public_status(self, incoming: Incoming) -> bool: ...


class Turns(Role):
    """The role of a server that waits for the store's lock. As a standby, it only reports its status and redirects to
    the active server.
    """

    reads_here = False
    _server: _Server

    def __init__(self, server: _Server, store: ExclusiveStore) -> None:
        super().__init__(server)
        self._store = store
        self.since = 0.0  # Unix time at which it became active; 0 while it waits

    @property
    def follows(self) -> bool:
        return not self.since

    async def begin(self) -> None:
        """Become active once the store is open, and publish this server's API address. Raises StoreError."""
        await self._store.announce(self._server.config.api_addr)
        self.since = self._server.clock.time()

    async def handle(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool = False) -> Response:
        server = self._server
        if self.since:
            return await server.handle(incoming)
        if server.is_about_this_node(incoming):
            if server.is_public_status(incoming):
                return await server.handle(incoming)
            raise Unavailable("this server waits for the store, which another one has: unseal it when it is active")
        if not (address := await self.leader_address()):
            raise Unavailable("this server waits for the store, and does not know the address of the active one")
        return Response(status=307, body=b"", headers={"Location": address.rstrip("/") + request.raw_path})

    async def leader_address(self) -> str:
        """Return the active server's API address, or "" if it is unknown or is the stale address of this standby."""
        own_address = self._server.config.api_addr
        if self.since:
            return own_address
        address = await self._store.leader_address()
        return "" if address == own_address else address
