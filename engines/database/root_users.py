"""Root credential rotation for connections: the ``rotate-root`` route and its recovery."""

from ...framework import Intent, Request, recover, update
from ..failures import notify_on_failure
from .connection_routes import ConnectionName, ConnectionRoutes, root_rotation_event


class RootUserRoutes(ConnectionRoutes):
    @update("rotate-root/{name}", external=True)
    async def rotate_root(self, req: Request, p: ConnectionName) -> None:
        """Rotate the password of the connection's root user. The new password is never returned."""
        event = root_rotation_event(p.name)
        with notify_on_failure(self.system, event.types, event.path, event.details):
            # Raises if the connection does not exist.
            await self.system.transact(lambda view: self.load_connection(view, p.name))
        await self.root.rotate(p.name)

    @recover("root")
    async def recover_root_rotation(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation of the root password."""
        await self.root.recover_rotation(intent)
