"""The role of a standalone server whose storage lock depends on a connection, as with PostgreSQL."""

from typing import TYPE_CHECKING, Protocol, override, runtime_checkable

from ...framework import Response
from .role import LocalServer, Role

if TYPE_CHECKING:
    from ..access.requests.request import LogicalRequest
    from ..http.http_request import HttpRequest


@runtime_checkable
class ReconnectingStore(Protocol):
    """A store that loses its lock with its connection, and then tries to acquire it again."""

    async def wait_until_locked(self) -> None:
        """Wait, for a limited time, until this server holds the lock. Raises StoreError."""


class LockHolder(Role):
    """Handles requests only while it holds the lock. Without it, another server may have revoked a cached token."""

    is_sole_writer = False  # makes worker processes call ``is_current`` before they use their caches

    def __init__(self, server: LocalServer, store: ReconnectingStore) -> None:
        super().__init__(server)
        self._store = store

    @override
    async def is_current(self) -> bool:
        await self._store.wait_until_locked()
        return True

    @override
    async def handle(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        route = self._server.node_local_route(logical_request)
        if route is None or route.auth:
            await self._store.wait_until_locked()
        return await self._server.handle(logical_request)
