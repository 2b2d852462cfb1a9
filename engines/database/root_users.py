"""Root credential rotation for connections: the ``rotate-root`` route and its recovery."""

from __future__ import annotations

from ...framework import Intent, Request, recover, update
from ..failures import telling_failure
from .connections import ConnectionName, ConnectionRoutes, rotation


class RootUserRoutes(ConnectionRoutes):
    @update("rotate-root/{name}", external=True)
    async def rotate_root(self, req: Request, p: ConnectionName) -> None:
        """Rotate the password of the connection's root user. The new password is never returned."""
        event = rotation(p.name)
        with telling_failure(self.system, event.types, event.path, event.details):
            # Raises if the connection does not exist.
            await self.system.transact(lambda view: self.stored(view, p.name))
        await self.root.change(p.name)

    @recover("root")
    async def settle_root(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation of the root password."""
        await self.root.settle(intent)
