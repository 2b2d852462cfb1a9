"""Finds the role and the entity of a machine, for the routes below ``identity/machine``."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Annotated, Any, Final, NamedTuple

from ....common.errors import NotFound, PermissionDenied, existing
from ....framework import Field, Params
from ....framework.wire import LOWER_NAME
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount, Router
from ...mounts.route_groups import RouteGroup
from ..store.records import Entity
from ..store.store import IdentityStore
from . import service_accounts
from .join_codes import ServerCa
from .service_accounts import marked_account

_AUTH_TYPES: Final = {"approle": "AppRole", "kubernetes": "Kubernetes"}  # Each type is also the default path.


class MachineParams(Params):
    name: Annotated[str, Field("Name of the machine, which is the name of its AppRole.", LOWER_NAME)] = ""
    mount: Annotated[str, Field("Path of the auth method. A service account defaults to kubernetes.")] = "approle"

    @property
    def chosen_mount(self) -> str:
        return self.mount if "mount" in self.given else ""


class Machine(NamedTuple):
    """``role`` is the response to a read of the role. Other tools create no ``entity`` before the first login.

    ``role_id`` is the name of the alias, so for Kubernetes it is the service account.
    """

    mount: Mount
    name: str
    role: dict[str, Any]
    role_id: str
    entity: Entity | None

    @property
    def role_path(self) -> str:
        return f"{self.mount.point}role/{self.name}"

    @property
    def service_account(self) -> str:
        return self.role_id if self.mount.entry.type == "kubernetes" else ""

    @property
    def has_unique_names(self) -> bool:
        alias = self.entity.alias_on(self.mount.entry.accessor, self.role_id) if self.entity else None
        return alias is not None and service_accounts.has_unique_names(alias.custom_metadata)

    @property
    def alias_id(self) -> str:
        """Raises NotFound if there is no entity."""
        return existing(existing(self.entity).alias_on(self.mount.entry.accessor, self.role_id)).id


class MachineGroup(RouteGroup):
    router: Router
    identity: IdentityStore
    public_url: Callable[[], str]
    api_addr: Callable[[], str]
    server_ca: Callable[[], Awaitable[ServerCa]]

    def _mounts(self) -> list[Mount]:
        """A secrets engine can have the same type. So can an external plugin, which cannot join a transaction."""
        built_in = (mount for mount in self.router if mount.entry.table == "auth" and not mount.entry.registered)
        return [mount for mount in built_in if mount.entry.type in _AUTH_TYPES]

    def _mount(self, path: str, *types: str) -> Mount:
        point = f"auth/{path.strip('/') or types[0]}/"
        for mount in self._mounts():
            if mount.point == point and mount.entry.type in types:
                return mount
        raise NotFound(f"no {_AUTH_TYPES[types[0]]} auth method is enabled at {point[:128]}")

    async def _named(self, req: CoreRequest, p: MachineParams) -> Machine:
        """Like ``_find``. Without a mount, an AppRole comes before a service account."""
        try:
            return await self._find(req, self._mount(p.chosen_mount, *_AUTH_TYPES), p.name)
        except NotFound:
            if not p.chosen_mount:
                with suppress(NotFound, PermissionDenied):
                    return await self._find(req, self._mount("", "kubernetes"), p.name)
            raise

    async def _find(self, req: CoreRequest, mount: Mount, name: str) -> Machine:
        """Raises NotFound, and PermissionDenied unless the caller may read the role. The caller may still not be
        allowed to see the role ID or the entity."""
        try:
            role = (await Subrequests(req).send("read", f"{mount.point}role/{name}")).data
        except NotFound:
            raise NotFound(f"no machine named {name[:128]} exists at {mount.point}") from None
        entities = self.identity.entities
        if mount.entry.type == "approle":
            role_id = (await mount.call_engine(root_view(req), "read", f"role/{name}/role-id")).data["role_id"]
        elif not (role_id := await marked_account(root_view(req), entities, mount.entry.accessor, name, role)):
            raise NotFound(f"the role {name} at {mount.point} is not a machine")
        entity = await entities.by_alias(root_view(req), mount.entry.accessor, role_id, mount.entry)
        return Machine(mount, name, role, role_id, entity)


async def machine_login(req: CoreRequest, router: Router, identity: IdentityStore) -> tuple[str, str]:
    """Return the IDs of the entity and the alias with which the caller has logged in. Raises PermissionDenied."""
    token = req.caller
    mount = router.get(token.path.removesuffix("login"))
    # An entity of another namespace is not found.
    profile = await identity.profile(identity.view(req), token.entity_id) if token.entity_id else None
    is_approle = mount is not None and mount.entry.type == "approle" and not mount.entry.registered
    if not (mount and is_approle and profile and (alias := profile.aliases.get(mount.entry.accessor))):
        raise PermissionDenied(hint="Only the token of an AppRole login can use this path.")
    return profile.id, alias.id
