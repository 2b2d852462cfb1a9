"""How secrets engines store their roles, and the routes that are the same in all of them."""

from typing import Annotated, Any, ClassVar, cast

from ..common.errors import InvalidRequest, existing
from ..framework import Engine, Field, Params, Request, delete, list_, read
from ..framework.listing import list_response
from ..framework.params import PageParams
from ..framework.settings import Settings
from ..framework.storage import ReadView

ROLE_PREFIX = "role/"


class RoleName(Params):
    name: Annotated[str, Field("Name of the role.")]


class StoredRoles[R: Settings](Engine):
    """Base class of engines that store roles.

    ``role_record`` is the class of the roles, and ``event_family`` is the prefix of event types, such as ``aws``.
    """

    role_record: ClassVar[type[Settings]]
    event_family: ClassVar[str]

    async def role(self, storage: ReadView, name: str) -> R | None:
        """Return the role ``name``, or None if it does not exist."""
        raw = await storage.get(ROLE_PREFIX + name)
        return None if raw is None else cast("R", self.role_record.load(raw))

    async def role_to_renew(self, storage: ReadView, name: str) -> R:
        """Return the role of a lease that is being renewed. Raises InvalidRequest if the role was deleted."""
        role = await self.role(storage, name)
        if role is None:
            raise InvalidRequest(f"the role {name!r} no longer exists")
        return role

    async def role_exists(self, req: Request, p: RoleName) -> bool:
        return await req.storage.get(ROLE_PREFIX + p.name) is not None

    def store_role(self, req: Request, name: str, role: R) -> None:
        """Store a role that a request creates or updates. Its route must have ``exists="role_exists"``."""
        req.storage.put(ROLE_PREFIX + name, role.dump())
        req.notify(f"{self.event_family}/role-{req.op}", lambda: {"name": name})


class RoleRoutes[R: Settings](StoredRoles[R]):
    @list_("roles")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, ROLE_PREFIX, p)

    @read("roles/{name:account}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a role."""
        return existing(await self.role(req.storage, p.name)).wire()

    @delete("roles/{name:account}", loses="nothing")
    async def delete_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Credentials that it has issued remain valid until their leases expire or are revoked."""
        if await self.role_exists(req, p):
            req.storage.delete(ROLE_PREFIX + p.name)
            req.notify(f"{self.event_family}/role-delete", lambda: {"name": p.name})
