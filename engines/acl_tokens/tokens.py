"""The token and role routes that the Consul and Nomad engines share."""

from abc import abstractmethod
from secrets import randbelow

from ...common.errors import InvalidRequest
from ...framework import Request, Response, read
from ...framework.settings import Settings
from ..failures import notify_on_failure
from ..stored_roles import RoleName, RoleRoutes
from .access import Access, AccessRoutes


class TokenRoutes[A: Access, R: Settings](AccessRoutes[A], RoleRoutes[R]):
    """Base class of the Consul and Nomad engines."""

    @read("creds/{name}", writes=True, external=True)
    async def create_token(self, req: Request, p: RoleName) -> Response:
        """Generate a token for a role. The token is deleted when its lease expires or is revoked."""
        event = f"{self.event_family}/creds-create"
        with notify_on_failure(self.system, [event], req.path, {"name": p.name}):
            role = await self.system.transact(lambda view: self.role(view, p.name))
            if role is None:
                raise InvalidRequest(f'role "{p.name}" not found')
            response = await self.issue_token(req, p.name, role)
        req.notify(event, lambda: {"name": p.name})
        return response

    @abstractmethod
    async def issue_token(self, req: Request, name: str, role: R) -> Response:
        """Create a token for the role ``name``, and return it with its lease."""

    def token_name(self, template: str, role: str, req: Request) -> str:
        """Return a unique token name. ``template`` is formatted with the role, the client's display name and the
        time.
        """
        nanoseconds = int(self.clock.time() * 1000) * 10**6 + randbelow(10**6)
        return template.format(role, req.client.display_name if req.client else "", nanoseconds)
