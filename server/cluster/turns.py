"""The role of a server that takes turns with others: only one of them can use their store at a time."""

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
    """While another server has the store, this one only tells its status and the address of the active one."""

    reads_here = False
    _server: _Server

    def __init__(self, server: _Server, store: ExclusiveStore) -> None:
        super().__init__(server)
        self._store = store
        self.since = 0.0  # when it became active, in seconds since the epoch

    @property
    def follows(self) -> bool:
        return not self.since

    async def begin(self) -> None:
        """Answer requests, since the store is open now. Raises StoreError."""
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
        """The API address of the active server. Empty if it is unknown, or that of this server, which waits."""
        own = self._server.config.api_addr
        if self.since:
            return own
        address = await self._store.leader_address()
        return "" if address == own else address
