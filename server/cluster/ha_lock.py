"""High availability with an ``ExclusiveStore``: a third-party store that only the server holding its lock can use.

The built-in stores form clusters with unsealed standbys instead (see ``leadership``).
"""

from typing import TYPE_CHECKING, override

from ...common.errors import Unavailable
from ...framework import Response
from ...framework.storage import ExclusiveStore
from .role import LocalServer, Role, redirect_to_active

if TYPE_CHECKING:
    from ...common.clock import Clock
    from ..access.requests.request import LogicalRequest
    from ..http.http_request import HttpRequest


class HaLock(Role):
    """The role of a server that waits for the store's lock. As a standby, it only reports its status and redirects to
    the active server.
    """

    standby_reads = False

    def __init__(self, server: LocalServer, store: ExclusiveStore, clock: Clock) -> None:
        super().__init__(server)
        self._store, self._clock = store, clock
        self.active_since = 0.0  # Unix time at which it became active; 0 while it waits

    @property
    @override
    def is_standby(self) -> bool:
        return not self.active_since

    async def become_active(self) -> None:
        """Become active once the store is open, and publish this server's API address. Raises StoreError."""
        await self._store.announce(self._server.current.config.api_addr)
        self.active_since = self._clock.time()

    @override
    async def handle(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Handle the request if this server holds the lock or it is a public status request. Otherwise, redirect to the
        active server with a 307.

        Raises Unavailable on a standby if the request is specific to this node, or the active server's address is
        unknown.
        """
        server = self._server
        if self.active_since:
            return await server.handle(logical_request)
        if server.node_local_route(logical_request):
            if server.is_public_status(logical_request):
                return await server.handle(logical_request)
            raise Unavailable(
                "this server is waiting for the HA lock, which another server holds: "
                "unseal this server after it has acquired the lock"
            )
        if not (address := await self.leader_address()):
            raise Unavailable(
                "this server is waiting for the HA lock and does not know the address of the active server"
            )
        return redirect_to_active(address, request, logical_request)

    async def leader_address(self) -> str:
        """Return the active server's API address, or "" if it is unknown or is the stale address of this standby."""
        own_address = self._server.current.config.api_addr
        if self.active_since:
            return own_address
        address = await self._store.leader_address()
        return "" if address == own_address else address
