"""The root users of connections: their passwords are changed by ``rotate-root`` and on schedule."""

from __future__ import annotations

from ...framework import Intent, Request, recover, update
from ..failures import telling_failure
from .connections import ConnectionName, ConnectionRoutes, rotation


class RootUserRoutes(ConnectionRoutes):
    @update("rotate-root/{name}", external=True)
    async def rotate_root(self, req: Request, p: ConnectionName) -> None:
        """Give the root user a new password, which only the server knows."""
        event = rotation(p.name)
        with telling_failure(self.system, event.types, event.path, event.details):
            await self.system.transact(lambda view: self.stored(view, p.name))  # there must be one
        await self.root.change(p.name)

    @recover("root")
    async def settle_root(self, req: Request, intent: Intent) -> None:
        """Complete a change of the root password that was interrupted."""
        await self.root.settle(intent)
